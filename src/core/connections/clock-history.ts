/**
 * Converts between the readings of the wall clock, which may step, and steady time, which does not. Durations and periods
 * are kept in steady time: milliseconds of the kernel's monotonic clock. It counts from the boot, so it is the same for
 * all runs of the agent.
 */

/** A period between two steps. Its ends overlap with the neighbours', because only a later look shows a step. */
export interface ClockPeriod {
  /** The wall clock's reading minus steady time. */
  readonly offsetMs: number;
  readonly fromMs: number;
  readonly untilMs: number;
}

export interface Clocks {
  wallMs(): number;
  steadyMs(): number;
}

/** A smaller change is no step. NTP's gradual corrections change both clocks alike. */
const stepMinMs = 50;
/** If reading both clocks took longer, the process was interrupted in between, and the look is repeated. */
const lookMsMax = 5;
const looksMax = 3;
const periodsMax = 32;

export class ClockHistory {
  readonly #clocks: Clocks;
  readonly #saved: readonly ClockPeriod[];
  /** It lasts until the start of this run. */
  readonly #lastOfSaved: ClockPeriod;
  /** Oldest first. */
  readonly #earlier: ClockPeriod[];
  #present: { offsetMs: number; fromMs: number; untilMs: number };

  /** `saved`: the {@link periods} of an earlier run since the same boot. */
  constructor(clocks: Clocks, saved: readonly ClockPeriod[] = []) {
    this.#clocks = clocks;
    this.#saved = saved.slice(0, -1);
    this.#earlier = [...this.#saved];
    const { offsetMs, atMs } = this.#look();
    this.#present = { ...(saved.at(-1) ?? { offsetMs, fromMs: 0, untilMs: atMs }) };
    this.#lastOfSaved = { ...this.#present, untilMs: atMs };
    this.nowMs();
  }

  /** They change only at a step, so the last one ends where it begins. */
  get periods(): ClockPeriod[] {
    return [...this.#earlier, { ...this.#present, untilMs: this.#present.fromMs }];
  }

  /** The steady time. Notices a step. */
  nowMs(): number {
    const { offsetMs, atMs } = this.#look();
    if (Math.abs(offsetMs - this.#present.offsetMs) >= stepMinMs) {
      this.#earlier.push({ ...this.#present, untilMs: atMs });
      this.#earlier.splice(0, this.#earlier.length - periodsMax);
      this.#present = { offsetMs, fromMs: this.#present.untilMs, untilMs: atMs };
    }
    this.#present.untilMs = atMs;
    return atMs + offsetMs - this.#present.offsetMs;
  }

  /** When the wall clock has last shown this reading. */
  steadyOf(wallMs: number): number {
    this.nowMs();
    const period = shows(this.#present, wallMs) ? undefined : this.#earlier.findLast((each) => shows(each, wallMs));
    return wallMs - (period ?? this.#present).offsetMs;
  }

  /** Likewise for a reading from before this run. The result is not after the start of this run. */
  steadyOfLastRun(wallMs: number): number {
    const last = this.#lastOfSaved;
    const period = [...this.#saved, last].findLast((each) => shows(each, wallMs)) ?? last;
    return Math.min(last.untilMs, wallMs - period.offsetMs);
  }

  /** The lowest and the highest reading of the wall clock from this steady time until now. */
  readingsSince(steadyMs: number): { readonly fromMs: number; readonly toMs: number } {
    const nowMs = this.nowMs();
    const periods = [...this.#earlier, { ...this.#present, untilMs: nowMs }].filter(
      ({ untilMs }) => untilMs >= steadyMs,
    );
    const toMs = Math.max(
      nowMs + this.#present.offsetMs,
      ...periods.map(({ offsetMs, untilMs }) => untilMs + offsetMs),
    );
    // The first period that is kept also stands for those before it.
    const starts = periods.map(
      ({ offsetMs, fromMs }, n) => (n === 0 ? steadyMs : Math.max(steadyMs, fromMs)) + offsetMs,
    );
    return { fromMs: Math.min(toMs, ...starts), toMs };
  }

  #look(): { readonly offsetMs: number; readonly atMs: number } {
    for (let looks = 1; ; looks++) {
      const atMs = Math.floor(this.#clocks.steadyMs());
      const offsetMs = Math.floor(this.#clocks.wallMs()) - atMs;
      if (looks === looksMax || this.#clocks.steadyMs() - atMs <= lookMsMax) return { offsetMs, atMs };
    }
  }
}

function shows({ offsetMs, fromMs, untilMs }: ClockPeriod, wallMs: number): boolean {
  return fromMs - stepMinMs <= wallMs - offsetMs && wallMs - offsetMs <= untilMs + stepMinMs;
}
