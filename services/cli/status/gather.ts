/** Gathers the facts about a cluster. Every member may ask. */

import { natsUpgradeAdvice } from "../../../src/cluster/bus/nats-program.ts";
import { AuthorityClient } from "../../../src/cluster/rpc/client/authority-client.ts";
import { BatonClient } from "../../../src/cluster/rpc/client/baton-client.ts";
import { CallFailed } from "../../../src/cluster/rpc/client/failover.ts";
import { nodesOf } from "../../../src/cluster/rpc/client/node-facts.ts";
import { askStatus } from "../../../src/cluster/rpc/client/status-client.ts";
import { type ControlStatus, groupShards, type ServiceStatus, serviceRoleOf } from "../../../src/core/api/status.ts";
import type { MemberView } from "../../../src/core/api/views.ts";
import type { AccessFacts, Facts } from "../../../src/core/status/facts.ts";
import { parseEndpoint } from "../../../src/runtime/endpoint.ts";
import type { Shell } from "../shell.ts";

/** A new leader lists its nodes only when they have had ten seconds to connect. */
const leaderWaitMs = 15_000;
/** Without a leader, the command answers within three seconds. That includes its own start. */
const electionWaitMs = 1_500;
const accessWaitMs = 10_000;

/** Throws CallFailed if no coordinator answers, or if they refuse the caller. */
export async function gatherFacts({ signal, clock }: Shell, endpoints: readonly string[]): Promise<Facts> {
  const leaderless = new AbortController();
  using _end = { [Symbol.dispose]: () => leaderless.abort() };
  const until = clock.timeout(leaderWaitMs, AbortSignal.any([signal, leaderless.signal]));
  const electionEndMs = clock.monotonicMs() + electionWaitMs;
  using leader = new BatonClient(endpoints, { signal: until });
  const asking = askStatus(endpoints, signal).then((status) => {
    if (status !== undefined && isLeaderless(status))
      void clock.sleep(Math.max(0, electionEndMs - clock.monotonicMs()), until).then(
        () => leaderless.abort(),
        () => undefined,
      );
    return status;
  });
  const [first, nodes, access] = await Promise.all([
    asking,
    unlessSilent(nodesOf(leader), until),
    accessOf(endpoints, clock.timeout(accessWaitMs, until)),
  ]);
  signal.throwIfAborted();
  // A leader was elected meanwhile.
  const status = first?.leader === "" && nodes !== undefined ? await askStatus(endpoints, signal) : first;
  const control = status ?? (await fromLists(nodes && leader, until));
  return {
    nowMs: control.time?.nowMs ?? clock.nowMs(),
    control,
    isPartial: status === undefined,
    nodes,
    access,
    natsUpgradeAdvice,
  };
}

/** The lease of a dead leader lasts for some seconds. */
function isLeaderless({ leader, storeTrouble, services }: ControlStatus): boolean {
  return (
    leader === "" || storeTrouble !== "" || services.some(({ name, state }) => name === leader && state === "dead")
  );
}

/** Undefined if the call ends with the signal, or for want of a coordinator that can answer it. */
export async function unlessSilent<T>(call: Promise<T>, signal: AbortSignal): Promise<T | undefined> {
  try {
    return await call;
  } catch (error) {
    if (signal.aborted) return undefined;
    // A leader with a wrong clock refuses everybody. The status of another coordinator then names that clock.
    if (error instanceof CallFailed && (error.code !== "ACCESS_DENIED" || error.received.cause === "clock"))
      return undefined;
    throw error;
  }
}

async function accessOf(endpoints: readonly string[], signal: AbortSignal): Promise<AccessFacts | undefined> {
  using authority = new AuthorityClient({ endpoints, signal });
  // A cluster that is becoming secure refuses only this call to a caller without a certificate.
  return await authority.credentials().catch(() => undefined);
}

/** What the lists of a coordinator before 0.3.0 show. */
async function fromLists(leader: BatonClient | undefined, signal: AbortSignal): Promise<ControlStatus> {
  const [members = [], shards = []] =
    leader === undefined
      ? []
      : await Promise.all([unlessSilent(leader.listMembers(), signal), unlessSilent(leader.listShards(), signal)]);
  const services = members.flatMap(serviceOf);
  const isUp = (name: string): boolean => !services.some((one) => one.name === name && one.state !== "ready");
  const copies = shards.map(({ primary, standby, state }) => {
    const second = standby === undefined ? [] : [standby];
    return {
      assigned: [primary, ...second],
      serving: [...(state === "serving" ? [primary] : []), ...second.filter(isUp)],
    };
  });
  const unknown = {
    coordinator: "",
    leader: "",
    storeTrouble: "",
    natsServers: [],
    streams: [],
    authorityExpiresAtMs: 0,
  };
  return { ...unknown, services, shards: groupShards(copies) };
}

function serviceOf({ name, roles, address, state }: MemberView): ServiceStatus[] {
  const role = serviceRoleOf(roles);
  if (role === undefined) return [];
  const endpoint = parseEndpoint(address);
  const host = endpoint?.kind === "tcp" ? endpoint.host : "";
  return [{ name, role, address: host, state: state === "dead" || state === "left" ? state : "ready", version: "" }];
}
