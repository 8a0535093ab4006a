/** Waits until a cluster in containers is ready, and says why if it does not become so. */

import type { BatonClient } from "../../cluster/rpc/client/baton-client.ts";
import { CallFailed } from "../../cluster/rpc/client/failover.ts";
import { ports } from "../../core/api/ports.ts";
import { systemClock } from "../../runtime/clock.ts";
import { sleep } from "../../runtime/retry.ts";
import type { HostContainer, MachineContainers } from "./machine.ts";

/** Returns what is not ready yet. */
export type Check = (signal: AbortSignal) => Promise<readonly string[]>;

export interface WaitTerms {
  readonly timeoutMs: number;
  readonly signal: AbortSignal;
}

/** Most checks start a process in a container, which takes the processor from the services that are starting. */
const pollMs = 300;

/** Waits for one check after the other. All together have `timeoutMs`. */
export async function untilPassed(checks: readonly Check[], { timeoutMs, signal }: WaitTerms): Promise<void> {
  const bounded = systemClock.timeout(timeoutMs, signal);
  let faults: readonly string[] = [];
  try {
    for (const check of checks) {
      bounded.throwIfAborted();
      for (faults = await check(bounded); faults.length > 0; faults = await check(bounded))
        await sleep(pollMs, bounded);
    }
  } catch (error) {
    signal.throwIfAborted();
    if (!bounded.aborted) throw error;
    throw new Error(
      `the cluster is not ready after ${timeoutMs} ms: ${faults.join("; ") || "the checks took too long"}`,
    );
  }
}

/** `answersAt`: a URL that must answer on the host. */
export function hostIsReady(host: HostContainer, answersAt?: string): Check {
  const command = `test -e /run/host-ready${answersAt === undefined ? "" : ` && baton-health ${answersAt}`}`;
  return async () => {
    const { exitCode, output } = await host.exec(command);
    return exitCode === 0 ? [] : [`${host.name}: ${output.trim() || "its network is not set up"}`];
  };
}

/** The check throws if the service does not run, because waiting would not change that. */
export function serviceIsReady(machine: MachineContainers): Check {
  const url = `http://127.0.0.1:${ports.admin}/${machine.service === "nats" ? "healthz" : "readyz"}`;
  return async () => {
    const state = await machine.state();
    if (state !== "running")
      throw new Error(`the service of ${machine.name} is ${state}. Its last lines:\n${await machine.lastLines()}`);
    const { exitCode, stdout, stderr } = await machine.exec(["baton-health", url]);
    return exitCode === 0 ? [] : [`${machine.name}: ${(stdout || stderr).trim()}`];
  };
}

/** The leader knows all machines and the given addresses, and every shard is served. */
export function leaderSeesAll(
  client: BatonClient,
  machines: readonly MachineContainers[],
  addresses: readonly string[],
): Check {
  return async (signal) => {
    try {
      const options = { signal };
      const present = new Set<string>([
        ...(await client.listMembers(options)).filter(({ state }) => state === "alive").map(({ name }) => name),
        ...(await client.listInstances(options))
          .filter(({ connected, flowsUnknown }) => connected && flowsUnknown !== true)
          .map(({ name }) => name),
        ...(addresses.length === 0 ? [] : await client.listAddresses({}, options)).map(({ address }) => address),
        ...(await client.listGateways(options)).filter((one) => one.connected && one.current).map(({ name }) => name),
      ]);
      const expected = [...machines.filter(({ service }) => service !== "nats").map(({ name }) => name), ...addresses];
      const shards = await client.listShards(options);
      const waiting = shards.filter(({ state, complete }) => state !== "serving" || !complete);
      return [
        ...expected.filter((name) => !present.has(name)).map((name) => `the leader waits for ${name}`),
        ...(shards.length === 0 ? ["no shard is assigned"] : []),
        ...(waiting.length > 0 ? [`${waiting.length} shards are not served completely`] : []),
      ];
    } catch (error) {
      if (error instanceof CallFailed) return [error.message];
      throw error;
    }
  };
}
