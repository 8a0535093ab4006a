/**
 * Turns repeated readings of the kernel's notes into the counts of one address. The old host and the new host of a move count in
 * the same way. Times are monotonic.
 */
import { comparePorts, listenersMax, type Port } from "../flow/port.ts";
import {
  type Attempt,
  type AttemptCounts,
  type AttemptNotes,
  failingSendersMax,
  type PortCounts,
  type SenderCount,
  sumOf,
  topSenders,
} from "./attempts.ts";

/** An attempt without an answer has failed after this time. TCP repeats a lost SYN after a second. */
const answerMs = 1_200;
/** A connection without data counts as answered after this time. HAProxy tries a dead backend for 3 s, and then closes. */
const keptOpenMs = 3_500;
/** The counts of a port cover this time. They reach further back if it has too few attempts, but not beyond `windowMaxMs`. */
const windowMs = 10_000;
const windowAttempts = 30;
const windowMaxMs = 300_000;
/** So many answers without a failure between them end the failures of a port, as after the restart of a server. After `windowMs`, one does. */
const recoveryAnswers = 7;
/** Longer times are reported as this one, so that the report of a quiet port stops changing. */
const reportedMaxMs = 30_000;

/** What one reading has added at a port. */
interface Step {
  readonly atMs: number;
  answered: number;
  rejected: number;
  readonly failures: SenderCount[];
}

class PortWindow {
  #beganMs: number;
  #steps: Step[] = [];
  /** The failures that no run of answers has ended yet. */
  #run: { readonly firstMs: number; readonly lastMs: number; answersSince: number } | undefined;

  constructor(beganMs: number) {
    this.#beganMs = beganMs;
  }

  addAnswers(count: number, nowMs: number): void {
    this.#stepAt(nowMs).answered += count;
    if (this.#run === undefined || this.#run.lastMs === nowMs) return;
    this.#run.answersSince += count;
    if (this.#run.answersSince >= recoveryAnswers && nowMs - this.#run.lastMs > answerMs) this.#run = undefined;
  }

  addFailure({ sender }: Attempt, isRejected: boolean, beganMs: number, nowMs: number): void {
    const step = this.#stepAt(nowMs);
    step.failures.push({ sender, count: 1 });
    if (isRejected) step.rejected++;
    this.#run = { firstMs: this.#run?.firstMs ?? beganMs, lastMs: nowMs, answersSince: 0 };
  }

  counts(nowMs: number): Omit<PortCounts, "port" | "waiting" | "open" | "hasListener"> {
    this.#forgetOld(nowMs);
    if (this.#run?.answersSince && nowMs - this.#run.lastMs >= windowMs) this.#run = undefined;
    const failures = this.#steps.flatMap((step) => step.failures);
    const since = (atMs: number): number => Math.min(Math.round(nowMs - atMs), reportedMaxMs);
    return {
      countedMs: since(this.#beganMs),
      answered: sumOf(this.#steps, ({ answered }) => answered),
      failed: failures.length,
      rejected: sumOf(this.#steps, ({ rejected }) => rejected),
      failingMs: this.#run === undefined ? 0 : Math.max(1, since(this.#run.firstMs)),
      failing: topSenders(failures, failingSendersMax),
    };
  }

  answeredAfter(sinceMs: number): number {
    return sumOf(this.#steps, ({ atMs, answered }) => (atMs > sinceMs ? answered : 0));
  }

  #stepAt(atMs: number): Step {
    const last = this.#steps.at(-1);
    if (last?.atMs === atMs) return last;
    const step = { atMs, answered: 0, rejected: 0, failures: [] };
    this.#steps.push(step);
    return step;
  }

  #forgetOld(nowMs: number): void {
    const attemptsIn = ({ answered, failures }: Step): number => answered + failures.length;
    let attempts = sumOf(this.#steps, attemptsIn);
    for (let [step] = this.#steps; step !== undefined; [step] = this.#steps) {
      attempts -= attemptsIn(step);
      if (nowMs - step.atMs <= (attempts >= windowAttempts ? windowMs : windowMaxMs)) return;
      this.#beganMs = step.atMs;
      this.#steps.shift();
    }
  }
}

/** Follows the attempts in one of the kernel's sets from reading to reading, so that each counts once. */
class Ages {
  /** When a reading first had each attempt. Undefined: it has been counted. */
  #firstMs: ReadonlyMap<string, number | undefined> = new Map();

  /** `due`: those that have now stayed for `stayMs`. `young`: those that have yet to. */
  sort(attempts: readonly Attempt[], stayMs: number, nowMs: number): Record<"due" | "young", Attempt[]> {
    const sorted: Record<"due" | "young", Attempt[]> = { due: [], young: [] };
    const firstMs = new Map<string, number | undefined>();
    for (const attempt of attempts) {
      // A reading may have an element twice.
      if (firstMs.has(attempt.id)) continue;
      const sinceMs = this.#firstMs.has(attempt.id) ? this.#firstMs.get(attempt.id) : nowMs;
      const isYoung = sinceMs !== undefined && nowMs - sinceMs < stayMs;
      firstMs.set(attempt.id, isYoung ? sinceMs : undefined);
      if (sinceMs !== undefined) sorted[isYoung ? "young" : "due"].push(attempt);
    }
    this.#firstMs = firstMs;
    return sorted;
  }
}

export class AttemptCounter {
  readonly beganMs: number;
  readonly #ages = { waiting: new Ages(), rejected: new Ages(), open: new Ages() };
  readonly #windows = new Map<Port, PortWindow>();
  #last: { readonly answered: AttemptNotes["answered"]; readonly listening: readonly Port[] } | undefined;
  #firstReadMs = Infinity;
  #overflowMs = -Infinity;
  #firstAnsweredMs: number | undefined;
  #counts: AttemptCounts = { reached: false, answered: 0, failed: 0, isOverflowing: false, ports: [] };

  constructor(nowMs: number) {
    this.beganMs = nowMs;
  }

  /** As of the last reading. */
  get counts(): AttemptCounts {
    return this.#counts;
  }

  get firstAnsweredMs(): number | undefined {
    return this.#firstAnsweredMs;
  }

  /** Those of a port's counted answers that came after this time. */
  answeredAfter(port: Port, sinceMs: number): number {
    return this.#windows.get(port)?.answeredAfter(sinceMs) ?? 0;
  }

  /** What the first reading has is from before the watch, and does not count. `listening`: the ports that have a listener. */
  note(notes: AttemptNotes, listening: readonly Port[], nowMs: number): void {
    const last = this.#last;
    this.#firstReadMs = Math.min(this.#firstReadMs, nowMs);
    this.#last = { answered: notes.answered, listening };
    const stayMs = (ms: number): number => (last === undefined ? 0 : ms);
    const waiting = this.#ages.waiting.sort(notes.waiting, stayMs(answerMs), nowMs);
    const rejected = this.#ages.rejected.sort(notes.rejected, 0, nowMs);
    const open = this.#ages.open.sort(notes.open, stayMs(keptOpenMs), nowMs);
    if (last === undefined) return;
    for (const attempt of waiting.due) this.#windowOf(attempt)?.addFailure(attempt, false, nowMs - answerMs, nowMs);
    for (const attempt of rejected.due) this.#windowOf(attempt)?.addFailure(attempt, true, nowMs, nowMs);
    // What clients met before a server started says nothing about that server.
    for (const port of this.#windows.keys())
      if (listening.includes(port) && !last.listening.includes(port)) this.#windows.set(port, new PortWindow(nowMs));
    const answers = [...increases(last.answered, notes.answered), ...open.due.map(({ port }) => ({ port, count: 1 }))];
    for (const answer of answers) this.#windowOf(answer)?.addAnswers(answer.count, nowMs);
    for (const attempt of [...waiting.young, ...open.young]) this.#windowOf(attempt);
    if (answers.length > 0) this.#firstAnsweredMs ??= nowMs;
    if (notes.isOverflowing) this.#overflowMs = nowMs;
    const ports = Array.from(this.#windows, ([port, window]) => ({
      port,
      ...window.counts(nowMs),
      waiting: waiting.young.filter((attempt) => attempt.port === port).length,
      open: open.young.filter((attempt) => attempt.port === port).length,
      hasListener: listening.includes(port),
    }));
    this.#counts = {
      reached: this.#counts.reached || nowMs - (notes.reachedAgoMs ?? Infinity) >= this.#firstReadMs,
      answered: this.#counts.answered + sumOf(answers, ({ count }) => count),
      failed: this.#counts.failed + waiting.due.length + rejected.due.length,
      isOverflowing: nowMs - this.#overflowMs < windowMs,
      ports: ports.sort((one, other) => comparePorts(one.port, other.port)),
    };
  }

  #windowOf({ port }: { readonly port: Port }): PortWindow | undefined {
    if (!this.#windows.has(port) && this.#windows.size < listenersMax)
      this.#windows.set(port, new PortWindow(this.beganMs));
    return this.#windows.get(port);
  }
}

/** A counter that has fallen has begun anew. */
function increases(before: AttemptNotes["answered"], now: AttemptNotes["answered"]): { port: Port; count: number }[] {
  return [...now].flatMap(([port, total]) => {
    const earlier = before.get(port) ?? 0;
    return total === earlier ? [] : { port, count: total > earlier ? total - earlier : total };
  });
}
