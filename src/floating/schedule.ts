/** Decides when the agent wakes, and which work is due then. Pure. */
import type { Allowance } from "../runtime/processor-budget.ts";

export const tickMs = 50;
/** Ticks between looks at the peers' link-layer addresses, reports, counts of a drain, and complete checks of the kernel. */
const brisk = { neighbours: 4, report: 10, count: 20, check: 40 } as const;
const calm = { ...brisk, neighbours: 10, count: 200, check: 200 } as const;
/**
 * How long the agent takes every tick after something has happened. That is long enough for a complete check to remove the rules of
 * a drain that has ended.
 */
const briskMs = 6_000;

/**
 * The processor time for all work of a drain that grows with the connections: a fifth of one processor together. A job that has
 * used its share waits. Its savings let it react at full speed to a move or a stall.
 */
export const drainBudget = {
  counts: { share: 0.04, savingsMs: 300 },
  samples: { share: 0.05, savingsMs: 3_000 },
  /** Complete listings that find the connections to let go. */
  searches: { share: 0.02, savingsMs: 2_000 },
  keepAlives: { share: 0.09, savingsMs: 500 },
} as const satisfies Record<string, Allowance>;

/** From this number of connections on, baton reuses counts and listings. Listing fewer takes a few milliseconds. */
export const manyConnections = 2_000;

/** From this number of addresses on, a drain looks less often at those that show no trouble. */
export const manyAddresses = 16;

export type Due = Readonly<Record<keyof typeof brisk, boolean>>;

export interface Tick {
  /** Counts the ticks that a calm agent skips, too. */
  readonly number: number;
  readonly pauseMs: number;
  /** The agent sleeps until its next report, unless something happens. */
  readonly isCalm: boolean;
  readonly due: Due;
}

/** @param quietMs the time since something has last happened */
export function nextTick(lastNumber: number, quietMs: number): Tick {
  const isCalm = quietMs > briskMs;
  const ticks = isCalm ? calm.report - (lastNumber % calm.report) : 1;
  const number = lastNumber + ticks;
  const isDue = (job: keyof Due): boolean => number % (isCalm ? calm : brisk)[job] === 0;
  const due = {
    neighbours: isDue("neighbours"),
    report: isDue("report"),
    count: isDue("count"),
    check: isDue("check"),
  };
  return { number, pauseMs: ticks * tickMs, isCalm, due };
}

/** What the agent knows at the start of a tick. */
export interface TickFacts {
  readonly due: Due;
  /** `damaged`: another program has changed baton's tables. `disturbed`: it has changed only others. */
  readonly tables: "quiet" | "disturbed" | "damaged";
  /** The host's addresses or routes have changed. */
  readonly isRerouted: boolean;
  /** The last attempt to change the kernel has failed. */
  readonly hasFault: boolean;
}

/** Each answer takes requests to the kernel, so a tick asks only what is due. A question changes nothing. */
export interface KernelQuestions {
  hasNewBypass(): boolean;
  hasOtherPeers(): boolean;
  hasNewLinkAddress(): boolean;
}

export interface CountFacts {
  /** The agent has cut connections since the last count. */
  readonly hasCut: boolean;
  /** A count takes several ticks on a busy host. */
  readonly isUnderWay: boolean;
  /** The budget allows a new count. */
  readonly isAffordable: boolean;
}

export function mustRestoreRules(tick: TickFacts): boolean {
  return tick.tables === "damaged" && mayChangeKernel(tick);
}

export function mustUpdateRoles({ due, isRerouted }: TickFacts, count: CountFacts, kernel: KernelQuestions): boolean {
  const needsCount = count.hasCut || due.count || (due.neighbours && kernel.hasNewBypass());
  return isRerouted || count.isUnderWay || (needsCount && count.isAffordable);
}

export interface PlanFacts {
  /** A planned drain has begun or ended in this tick. */
  readonly hasChanged: boolean;
}

export function mustReconcile(tick: TickFacts, plans: PlanFacts, kernel: KernelQuestions): boolean {
  const { due } = tick;
  const isStale =
    plans.hasChanged ||
    tick.tables === "disturbed" ||
    tick.isRerouted ||
    (due.report && kernel.hasOtherPeers()) ||
    (due.neighbours && kernel.hasNewLinkAddress());
  return due.check || (isStale && mayChangeKernel(tick));
}

/** After a failure the agent tries again only twice a second. */
function mayChangeKernel({ hasFault, due }: TickFacts): boolean {
  return !hasFault || due.report;
}
