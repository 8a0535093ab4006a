/** Measures short connections at a fixed rate, together with the processes that work for them. The paths take turns. */
import { sleep } from "../../../src/runtime/retry.ts";
import { Actor } from "../../system/kernel/actor.ts";
import type { ShortFlowCalls } from "../../system/tracking/short-flows.script.ts";
import type { Path } from "./loads.ts";
import { processorNsOf } from "./process-time.ts";
import { shuffled } from "./rounds.ts";

interface Turns {
  readonly rounds: number;
  /** Connections in one turn. */
  readonly count: number;
  readonly perSecond: number;
  readonly signal: AbortSignal;
}

const warmUpRounds = 3;
/** Time in which a process handles the events of the last connections. */
const settleMs = 400;

/** For each path, the processor time of one connection in each round. */
export async function measureConnections(
  paths: readonly (Path & { readonly pids: readonly number[] })[],
  { rounds, count, perSecond, signal }: Turns,
): Promise<readonly { readonly totalNs: number[]; readonly processesNs: number[] }[]> {
  const name = paths[0]?.client ?? "";
  await using flows = await Actor.start<ShortFlowCalls>({ name }, "../tracking/short-flows.script.ts");
  await flows.call("pin");
  const times = paths.map((path) => ({ path, totalNs: [] as number[], processesNs: [] as number[] }));
  for (let round = -warmUpRounds; round < rounds; round++)
    for (const { path, totalNs, processesNs } of shuffled(times, Math.random)) {
      const usedNs = (): number => path.pids.reduce((sum, pid) => sum + processorNsOf(pid), 0);
      const beforeNs = usedNs();
      const { processorNs } = await flows.call("burst", path, { protocol: "tcp", count, perSecond });
      await sleep(settleMs, signal);
      const ofProcessesNs = usedNs() - beforeNs;
      if (round < 0) continue;
      totalNs.push((processorNs + ofProcessesNs) / count);
      processesNs.push(ofProcessesNs / count);
    }
  return times;
}
