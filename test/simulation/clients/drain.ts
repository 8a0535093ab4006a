/** Plays a drain in a drawn world. A model of the kernel's sets gives the real counter and the real judge their readings. */
import { AttemptCounter } from "../../../src/core/clients/attempt-counter.ts";
import type { AttemptNotes, Attempt as Noted } from "../../../src/core/clients/attempts.ts";
import { BaselineWatch, type PastConnections } from "../../../src/core/clients/baseline.ts";
import { isFailing, judgeClients, outcomeOf } from "../../../src/core/clients/judgement.ts";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import type { Port } from "../../../src/core/flow/port.ts";
import { attemptSets } from "../../../src/host/dataplane/nft/attempt-rules.ts";
import { type Attempt, lastMs, type Result, resultAtNewHost, resultAtOldHost, type World } from "./world.ts";

export const tickMs = 250;
export const ports: readonly Port[] = ["tcp/22", "tcp/80", "udp/53", "udp/514"];
/** A client repeats its SYN for this long. */
const repeatsMs = 4_000;

export interface Ending {
  readonly outcome: string;
  readonly isUndone: boolean;
  readonly movedMs: number;
  readonly tookMs: number;
}

/** Returns the attempts since its last call. */
export function attemptsFrom({ attempts }: World, fromMs: number): (untilMs: number) => Attempt[] {
  let next = attempts.findIndex(({ atMs }) => atMs >= fromMs);
  return (untilMs) => {
    const first = next;
    while ((attempts[next]?.atMs ?? Infinity) < untilMs) next++;
    return attempts.slice(first, next);
  };
}

/** Asks for the outcome at each tick, until it fails or the drain may end. */
export function untilEnded(world: World, movedMs: number, outcomeAt: (nowMs: number) => string): Ending {
  for (let nowMs = movedMs + tickMs; ; nowMs += tickMs) {
    const outcome = outcomeAt(nowMs);
    const [isUndone, tookMs] = [isFailing(outcome), nowMs - movedMs];
    if (isUndone || (outcome !== "pending" && tookMs >= world.drainMs) || nowMs > lastMs)
      return { outcome, isUndone, movedMs, tookMs };
  }
}

class Kernel {
  readonly #answered = new Map<Port, number>();
  readonly #sets: Record<"waiting" | "rejected", (Noted & { untilMs: number })[]> = { waiting: [], rejected: [] };

  notesAfter(attempts: readonly Attempt[], resultOf: (attempt: Attempt) => Result, nowMs: number): AttemptNotes {
    for (const set of ["waiting", "rejected"] as const)
      this.#sets[set] = this.#sets[set].filter(({ untilMs }) => untilMs > nowMs);
    for (const attempt of attempts) {
      const { id, port, sender, atMs, kind } = attempt;
      const result = resultOf(attempt);
      if (result === "answered") this.#answered.set(port, (this.#answered.get(port) ?? 0) + 1);
      if (result === "answered" || result === "abandoned") continue;
      const set = result === "reset" || result === "closed" ? "rejected" : "waiting";
      const untilMs =
        atMs + attemptSets[set].seconds * 1_000 + (result === "dropped" && kind !== "flood" ? repeatsMs : 0);
      if (this.#sets[set].length < attemptSets[set].size)
        this.#sets[set].push({ id, port, sender: sender as IpAddress, untilMs });
    }
    const isOverflowing = Object.values(this.#sets).some(({ length }) => 2 * length >= attemptSets.waiting.size);
    const reachedAgoMs = attempts.length > 0 ? 0 : undefined;
    return { ...this.#sets, open: [], answered: new Map(this.#answered), isOverflowing, reachedAgoMs };
  }
}

function pastOf(world: World, movedMs: number): PastConnections[] {
  const ended = world.attempts
    .filter((attempt) => attempt.atMs < movedMs && resultAtOldHost(world, attempt) === "answered")
    .filter(({ atMs }) => world.hasHistory || atMs >= 0)
    .map(({ sender, port, atMs }) => ({
      ...{ sender: sender as IpAddress, port, count: 1 },
      ...(world.hasHistory && { ended: { agoMs: movedMs - atMs, table: "tracking" as const } }),
    }));
  return [
    ...ended,
    ...world.pool.map((sender) => ({ sender: sender as IpAddress, port: "tcp/80" as const, count: 1 })),
  ];
}

export function playDrain(world: World): Ending {
  const attemptsUntil = attemptsFrom(world, 0);
  const [oldKernel, newKernel] = [new Kernel(), new Kernel()];
  const watch = new BaselineWatch(new AttemptCounter(0));
  let movedMs = 0;
  for (; ; movedMs += tickMs) {
    const notes = oldKernel.notesAfter(attemptsUntil(movedMs), (attempt) => resultAtOldHost(world, attempt), movedMs);
    watch.counter.note(notes, ports, movedMs);
    if (movedMs >= world.readyMs && !watch.report(new Map(), movedMs).isShort) break;
  }
  watch.noteMove(pastOf(world, movedMs), movedMs);
  const counter = new AttemptCounter(movedMs);
  // The agent does not notice that a restarting server has no listener.
  const read = (nowMs: number): void =>
    counter.note(
      newKernel.notesAfter(attemptsUntil(nowMs), (attempt) => resultAtNewHost(world, attempt, movedMs), nowMs),
      ports,
      nowMs,
    );
  read(movedMs);
  return untilEnded(world, movedMs, (nowMs) => {
    read(nowMs);
    return outcomeOf(judgeClients(counter.counts, watch.report(new Map(), nowMs))).outcome;
  });
}
