/** Waits until a cluster in containers is ready, and says why if it does not become so. */

import type { BatonClient } from "../../cluster/rpc/client/baton-client.ts";
import { CallFailed } from "../../cluster/rpc/client/failover.ts";
import { ports } from "../../core/api/ports.ts";
import { systemClock } from "../../runtime/clock.ts";
import { sleep } from "../../runtime/retry.ts";
import { hostReadyLine } from "./container-specs.ts";
import { allSettled, type Engine } from "./engine.ts";
import type { HostContainer, MachineContainers } from "./machine.ts";
import { dataDirectory } from "./plan.ts";

/** Returns what is not ready yet. */
export type Check = (signal: AbortSignal) => Promise<readonly string[]>;

export interface WaitTerms {
  readonly timeoutMs: number;
  readonly signal: AbortSignal;
}

const pollMs = 100;

/**
 * Asks a port of the host for up to three seconds, and prints the last answer. A command in a container costs much more
 * processor time than a further try within the command.
 */
function askCommand(port: number, path: string): readonly string[] {
  const ask = `baton-health http://127.0.0.1:${port}${path}`;
  const tries = `while ((SECONDS < 3)); do : </dev/tcp/127.0.0.1/${port} && ${ask} && exit; sleep 0.2; done`;
  return ["bash", "-c", `${tries} &>/dev/null; exec ${ask}`];
}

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

export function networkIsSetUp(engine: Engine, host: HostContainer): Check {
  return async () => {
    const output = await engine.logs(host.getId());
    return output.includes(hostReadyLine) ? [] : [`${host.name}: ${output.trim() || "its network is not set up"}`];
  };
}

export function answers(host: HostContainer, port: number, path: string): Check {
  return async () => {
    const { exitCode, stdout, stderr } = await host.exec(askCommand(port, path));
    return exitCode === 0 ? [] : [`${host.name}: ${(stdout || stderr).trim()}`];
  };
}

/** Runs the checks at the same time, and repeats only those that have not passed. */
export function together(checks: readonly Check[]): Check {
  let open = checks;
  return async (signal) => {
    const faults = await allSettled(open.map((check) => check(signal)));
    open = open.filter((_, index) => faults[index]?.length !== 0);
    return faults.flat();
  };
}

/** The check throws if the service does not run, because waiting would not change that. */
export function serviceIsReady(machine: MachineContainers): Check {
  const isReady = answers(machine, ports.admin, machine.service === "nats" ? "/healthz" : "/readyz");
  return async (signal) => {
    const state = await machine.state();
    if (state !== "running")
      throw new Error(`the service of ${machine.name} is ${state}. Its last lines:\n${await machine.lastLines()}`);
    return await isReady(signal);
  };
}

/** An agent is ready before it has its first addresses, and would miss their connections. It saves a state after applying it. */
export function agentHas(instance: MachineContainers, address: string): Check {
  return async () => {
    const saved = await instance.read(`${dataDirectory}/state`).catch(() => "");
    return saved.match(/[\d.]+/g)?.includes(address) ? [] : [`${instance.name} does not have ${address} yet`];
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
