/** The process of the meter. Its main thread is pinned, and changes between the namespaces. */
import { serveCalls } from "../../system/kernel/actor.ts";
import { type LoadName, loads, type Path, Sockets } from "./loads.ts";
import { shuffled } from "./rounds.ts";
import { enter, pin, threadTimeNs } from "./system-calls.ts";

/** Rounds that are not counted. The compiler and the congestion windows need them. */
const warmUpRounds = 10;
const opened: Sockets[] = [];

function turnNs(sockets: Sockets, load: LoadName): number {
  const { steps, operations, step } = loads[load];
  enter(sockets.path.client);
  // The other paths have displaced this one from the processor's caches.
  step(sockets);
  const startNs = threadTimeNs();
  for (let done = 0; done < steps; done++) step(sockets);
  return (threadTimeNs() - startNs) / (steps * operations);
}

const calls = {
  open(paths: readonly Path[]): void {
    opened.push(...paths.map((path) => new Sockets(path)));
  },

  /** For each path, the time of one operation in each round. */
  measure(load: LoadName, rounds: number): Map<string, number[]> {
    const timesNs = new Map<string, number[]>(opened.map(({ path }) => [path.name, []]));
    for (let round = -warmUpRounds; round < rounds; round++)
      for (const sockets of shuffled(opened, Math.random)) {
        const timeNs = turnNs(sockets, load);
        if (round >= 0) timesNs.get(sockets.path.name)?.push(timeNs);
      }
    return timesNs;
  },
};

export type MeterCalls = typeof calls;

pin();
serveCalls(calls);
