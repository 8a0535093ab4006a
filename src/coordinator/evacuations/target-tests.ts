/** Has the targets of a drain or a resume test their ports. The holder makes the control, but only for a test that has failed. */
import { type Port, partsOfPort } from "../../core/flow/port.ts";
import type { Destination, HostPorts } from "../../core/serving/judge.ts";
import {
  differenceOf,
  type FailedTest,
  isTestFailure,
  type TestOutcome,
  testRequestsMax,
} from "../../core/serving/test-connections.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { ClusterState } from "../state/cluster-state.ts";

export type FailedTarget = FailedTest & { readonly instance: string };

interface Side {
  readonly instance: string;
  readonly destination: Destination;
}

export interface TestedPort {
  readonly port: Port;
  readonly target: Side;
  readonly holder: Side;
}

interface Parts {
  readonly cluster: Pick<ClusterState, "nodes">;
  readonly clock: Clock;
}

/** The outcomes of an agent that takes longer are unknown. */
const answerMs = 3_000;

/** What the judge reads about an instance. */
export function portsOf(
  { world }: ClusterState,
  instance: string,
  failed: readonly FailedTarget[],
): HostPorts | undefined {
  const status = world.agents.get(instance)?.status;
  const failedTests = failed.filter((one) => one.instance === instance);
  return failedTests.length === 0 ? status : { ...status, failedTests };
}

export function isFailureAt(failed: FailedTarget, { instance, destination }: Side, port: Port): boolean {
  return failed.instance === instance && failed.address === destination.address && failed.port === port;
}

export async function findFailedTargets(parts: Parts, ports: readonly TestedPort[]): Promise<FailedTarget[]> {
  const ofTcp = ports.filter(({ port }) => partsOfPort(port).protocol === "tcp");
  const outcomes = await askAll(parts, ofTcp, "target");
  const suspects = ofTcp.filter((one) => isTestFailure(outcomes.get(one)));
  const controls = await askAll(parts, suspects, "holder");
  return suspects.flatMap((one) => {
    const { instance, destination } = one.target;
    const found = differenceOf({ ...destination, port: one.port }, outcomes.get(one), controls.get(one));
    return found.map((failed) => ({ ...failed, instance }));
  });
}

async function askAll(
  { cluster, clock }: Parts,
  ports: readonly TestedPort[],
  side: "target" | "holder",
): Promise<ReadonlyMap<TestedPort, TestOutcome | undefined>> {
  const outcomes = new Map<TestedPort, TestOutcome | undefined>();
  const ask = async ([instance, all]: [string, TestedPort[]]): Promise<void> => {
    const { session, hello } = cluster.nodes.get(instance) ?? {};
    if (session?.askTests === undefined || !hello?.features?.includes("tries")) return;
    const requests = all.slice(0, testRequestsMax).map((one) => ({ ...one[side].destination, port: one.port }));
    const { promise, resolve } = Promise.withResolvers<readonly TestOutcome[]>();
    using _limit = clock.after(answerMs, () => resolve([]));
    using _query = session.askTests({ requests, isControl: side === "holder" }, resolve);
    const answers = await promise;
    for (const [index, one] of all.entries()) outcomes.set(one, answers[index]);
  };
  await Promise.all([...Map.groupBy(ports, (one) => one[side].instance)].map(ask));
  return outcomes;
}
