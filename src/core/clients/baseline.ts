/**
 * The old host's half of the evidence about a move: how it served the address before, and whether clients still arrive there
 * afterwards. Times are monotonic.
 */
import type { IpAddress } from "../flow/address.ts";
import { comparePorts, listenersMax, type Port, partsOfPort } from "../flow/port.ts";
import type { AttemptCounter } from "./attempt-counter.ts";
import {
  type arrivalStates,
  type PortCounts,
  type Sender,
  type SenderCount,
  servedSendersMax,
  sumOf,
  topSenders,
} from "./attempts.ts";
import { chanceOfAtLeast } from "./binomial.ts";

/** Connections that the host's kernel still knows, and that the host has served. */
export interface PastConnections extends Sender, SenderCount {
  /** Time since it ended, if it has. One connection may be in both tables. */
  readonly ended?: { readonly agoMs: number; readonly table: "sockets" | "tracking" };
}

export interface PortBaseline {
  readonly port: Port;
  /** The host has answered so many attempts in this time, by its watch or by the connections that had ended before. */
  readonly rate: { readonly answered: number; readonly countedMs: number };
  /** The senders that it has lately served, the most frequent ones first. */
  readonly served: readonly IpAddress[];
  /** Only the watch knows the failures. */
  readonly watched: Pick<PortCounts, "countedMs" | "answered" | "failed" | "failing">;
}

/** A port at which the network has delivered new clients to the old host after the move. */
export interface Arrivals {
  readonly port: Port;
  readonly state: (typeof arrivalStates)[number];
}

export interface Baseline {
  /** Clients come, and the host has not counted enough of them yet. The move should wait. */
  readonly isShort: boolean;
  /** Rounded down to one of {@link stagesMs}. Absent, with empty lists, until the address has moved. */
  readonly sinceMoveMs?: number;
  readonly ports: readonly PortBaseline[];
  readonly arrivals: readonly Arrivals[];
}

/** The times after a move at which its judgement can change without a new attempt (judgement.ts). */
export const stagesMs = { moved: 0, reached: 400, expected: 5_000, judged: 10_000, compared: 30_000 } as const;
/** A move waits for its baseline for at most this long. */
export const baselineMaxMs = 5_000;
/** A baseline is enough with so many attempts after this time, or earlier with so many answers. */
const enough = { attempts: 8, watchedMs: 2_000, quickAnswers: 50 } as const;
/** A UDP flow that was open before the watch counts as new at its next datagram, usually within this time. */
const openFlowsMs = 750;
/** Connections that ended earlier say little about the present rate. */
const historyMs = 20_000;
const historyMinMs = 2_000;
/** The history is out of date if the watch's answers are so unlikely at its rate. */
const risenChance = 0.0001;
const servedSendersMin = 16;

/** Packets that were on their way at the move arrive within this time. */
const inFlightMs = 300;
/** Neighbours act on an announcement within this time. */
const learningMs = 1_000;
/** A lost announcement has been repeated by then. keepalived repeats it after 5 s. */
const repeatedMs = 6_000;
const recentMs = 2_500;
/** Arrivals have ceased after this time without one. */
const ceasedMs = 10_000;

export class BaselineWatch {
  /** The caller gives it the readings until the move. */
  readonly counter: AttemptCounter;
  #moved: { readonly atMs: number; readonly ports: readonly PortBaseline[] } | undefined;
  /** For each port, when a client last arrived. */
  readonly #arrivedMs = new Map<Port, number>();

  constructor(counter: AttemptCounter) {
    this.counter = counter;
  }

  get hasMoved(): boolean {
    return this.#moved !== undefined;
  }

  noteMove(past: readonly PastConnections[], atMs: number): void {
    const counted = new Map(this.counter.counts.ports.map((counts) => [counts.port, counts]));
    const pastAt = Map.groupBy(past, ({ port }) => port);
    const all = [...new Set([...counted.keys(), ...pastAt.keys()])].sort(comparePorts).slice(0, listenersMax);
    const sendersMax = Math.max(servedSendersMin, Math.floor(servedSendersMax / all.length));
    const watchedMs = Math.max(0, Math.round(atMs - this.counter.beganMs));
    const ports = all.map((port): PortBaseline => {
      const { countedMs = watchedMs, answered = 0, failed = 0, waiting = 0, failing = [] } = counted.get(port) ?? {};
      const own = pastAt.get(port) ?? [];
      const watchedRate = this.#watchedRate(port, { answered, countedMs }, atMs);
      const rates = [watchedRate, ...ratesOf(own).filter((earlier) => !hasRisen(earlier, watchedRate))];
      // A drop counts later than an answer. Where attempts fail, those that still wait will fail too.
      const withWaiting = (count: number): number => Math.round(count * (1 + waiting / Math.max(failed, 1)));
      return {
        port,
        rate: rates.reduce((best, rate) => (rate.answered > best.answered ? rate : best)),
        served: topSenders(own, sendersMax).map(({ sender }) => sender),
        watched: {
          ...{ countedMs, answered, failed: withWaiting(failed) },
          failing: failing.map(({ sender, count }) => ({ sender, count: withWaiting(count) })),
        },
      };
    });
    this.#moved = { atMs, ports };
  }

  /** `arrivedAgoMs`: for each port, the time since the network last delivered a new client to this host. */
  report(arrivedAgoMs: ReadonlyMap<Port, number>, nowMs: number): Baseline {
    if (this.#moved === undefined) return { isShort: this.#isShort(nowMs), ports: [], arrivals: [] };
    const { atMs, ports } = this.#moved;
    for (const [port, agoMs] of arrivedAgoMs) this.#arrivedMs.set(port, nowMs - agoMs);
    const arrivals = [...this.#arrivedMs].flatMap(([port, arrivedMs]) => {
      const state = stateOfArrivals(arrivedMs - atMs, nowMs - atMs);
      return state === undefined ? [] : { port, state };
    });
    arrivals.sort((one, other) => comparePorts(one.port, other.port));
    const sinceMoveMs = Object.values(stagesMs).findLast((stageMs) => stageMs <= nowMs - atMs) ?? 0;
    return { isShort: false, sinceMoveMs, ports, arrivals };
  }

  #watchedRate(port: Port, all: PortBaseline["rate"], nowMs: number): PortBaseline["rate"] {
    const sinceMs = this.counter.beganMs + openFlowsMs;
    if (partsOfPort(port).protocol === "tcp" || nowMs - all.countedMs >= sinceMs) return all;
    return { answered: this.counter.answeredAfter(port, sinceMs), countedMs: Math.max(0, Math.round(nowMs - sinceMs)) };
  }

  #isShort(nowMs: number): boolean {
    const { answered, failed, ports } = this.counter.counts;
    const waiting = sumOf(ports, (port) => port.waiting);
    const watchedMs = nowMs - this.counter.beganMs;
    if (answered + failed + waiting + sumOf(ports, ({ open }) => open) === 0 || watchedMs >= baselineMaxMs)
      return false;
    if (watchedMs >= enough.watchedMs) return answered + failed < enough.attempts;
    // Drops and the rate of UDP flows take time to show.
    const hasUdp = ports.some(({ port }) => partsOfPort(port).protocol === "udp");
    return answered < enough.quickAnswers || 10 * waiting > answered || hasUdp;
  }
}

/** A burst is no rate. So the time is split in halves, and neither counts for more than twice the other. */
function ratesOf(past: readonly PastConnections[]): PortBaseline["rate"][] {
  const recent = past.flatMap(({ ended }) => (ended !== undefined && ended.agoMs <= historyMs ? ended : []));
  return Array.from(Map.groupBy(recent, ({ table }) => table).values(), (ends) => {
    const countedMs = Math.round(Math.max(historyMinMs, ...ends.map(({ agoMs }) => agoMs)));
    const newer = ends.filter(({ agoMs }) => 2 * agoMs < countedMs).length;
    return { answered: Math.min(ends.length - 1, 3 * newer, 3 * (ends.length - newer)), countedMs };
  });
}

function hasRisen(earlier: PortBaseline["rate"], watched: PortBaseline["rate"]): boolean {
  const timeShare = watched.countedMs / (watched.countedMs + earlier.countedMs);
  return chanceOfAtLeast(watched.answered, watched.answered + earlier.answered, timeShare) <= risenChance;
}

/** Both times count from the move. */
function stateOfArrivals(arrivedMs: number, nowMs: number): Arrivals["state"] | undefined {
  if (arrivedMs < inFlightMs) return undefined;
  if (arrivedMs >= repeatedMs) return nowMs - arrivedMs < ceasedMs ? "lasting" : "ceased";
  if (nowMs - arrivedMs < recentMs) return "recent";
  if (arrivedMs < learningMs) return undefined;
  return nowMs < repeatedMs ? "recent" : "ceased";
}
