/** Decides which gaps may exist, and what baton can't know about a connection. Pure. */
import { keyText, type Log, type LoggedConnection, overlaps, type Period } from "../truth/log.ts";
import { type Difference, deliveryMs, type Gap, noticedMs, periodOf, type Reports } from "./reports.ts";

/** A gap begins at the agent's last checkpoint, and ends when the next agent has listed its connections. */
const aroundOutageMs = 15_000;
const leadersGapMs = 20_000;

export class Excuses {
  /** The gaps that have no reason. They excuse nothing. */
  readonly wrongGaps: readonly Difference[];
  readonly #log: Log;
  readonly #events: Reports["events"];
  readonly #ofOutages: readonly Gap[];
  /** These excuse only the translated connections that have lost their entries. */
  readonly #ofTranslated: readonly Gap[];

  constructor(log: Log, events: Reports["events"]) {
    this.#log = log;
    this.#events = events;
    const gaps = events.filter((event) => event.event === "gap");
    const { outage = [], translated = [], none = [] } = Object.groupBy(gaps, (gap) => this.#reasonOf(gap));
    this.#ofOutages = outage;
    this.#ofTranslated = translated;
    this.wrongGaps = none.map(({ cause, instance, from, to }) => ({
      kind: "gap",
      text: `the gap ${cause} at ${instance} from ${from} to ${to} has no reason`,
    }));
  }

  isOlderThanBaton({ opening }: LoggedConnection): boolean {
    return opening[0] < this.#log.startedMs;
  }

  /** If not, one tracking entry has seen all packets of the connection. */
  mayHaveLostEntry(connection: LoggedConnection): boolean {
    const { opening, closing, longestSilenceMs } = connection;
    return (
      this.isOlderThanBaton(connection) ||
      this.#log.entryLosses.some(
        ({ period, silenceMs }) => longestSilenceMs >= silenceMs && overlaps(period, [opening[0], closing[1]]),
      )
    );
  }

  /** The answer to a late FIN makes an entry that reports no handshake, until the agent has removed it. */
  mayHaveHiddenHandshake({ key, opening }: LoggedConnection): boolean {
    return this.#log.lateAnswers.some(
      (late) => keyText(late.key) === keyText(key) && overlaps(opening, [late.atMs, late.atMs + deliveryMs]),
    );
  }

  isInGap(connection: LoggedConnection, period: Period): boolean {
    return this.#gapsOf(connection).some((gap) => overlaps(gap, period));
  }

  /** The time by which baton must have noticed what the connection did at `atMs`. Gaps stop the clock. */
  noticedBy(connection: LoggedConnection, atMs: number): number {
    let limitMs = Math.max(atMs, this.#log.startedMs) + noticedMs;
    for (const gap of this.#gapsOf(connection).toSorted((one, other) => one[0] - other[0]))
      if (overlaps(gap, [atMs, limitMs])) limitMs = Math.max(limitMs, gap[1] + noticedMs);
    return limitMs;
  }

  #gapsOf(connection: LoggedConnection): readonly Period[] {
    const isBlind = connection.isTranslated && this.mayHaveLostEntry(connection);
    const gaps = isBlind ? [...this.#ofOutages, ...this.#ofTranslated] : this.#ofOutages;
    return gaps.filter(({ instance }) => instance === connection.instance).map(periodOf);
  }

  #lastEventMs({ instance }: Gap, beforeMs: number): number {
    const times = this.#events
      .filter((event) => event.instance === instance)
      .map((event) => Date.parse(event.event === "gap" ? event.to : event.at));
    return times.findLast((atMs) => atMs <= beforeMs - deliveryMs) ?? beforeMs - 2 * leadersGapMs;
  }

  #reasonOf(gap: Gap): "outage" | "translated" | "none" {
    const { startedMs, outages, connections } = this.#log;
    const [fromMs, toMs] = periodOf(gap);
    const covers = (period: Period): boolean =>
      overlaps(period, [fromMs, toMs]) && fromMs >= period[0] - aroundOutageMs && toMs <= period[1] + aroundOutageMs;
    if (!gap.translatedOnly && covers([0, startedMs])) return "outage";
    const ofInstance = outages.filter(({ instance }) => instance === gap.instance);
    if (gap.cause === "agent-down" && ofInstance.some(({ period }) => covers(period))) return "outage";
    // The leader reports a long outage too. It can't know what the agent had left to publish, so it begins at the last event.
    const isOfLeader = ({ period: [beganMs, endedMs] }: { readonly period: Period }): boolean =>
      toMs >= beganMs + leadersGapMs && toMs <= endedMs + aroundOutageMs && fromMs >= this.#lastEventMs(gap, beganMs);
    if (gap.cause === "agent-down" && ofInstance.some(isOfLeader)) return "outage";
    const explains = (connection: LoggedConnection): boolean =>
      connection.instance === gap.instance &&
      connection.isTranslated &&
      this.mayHaveLostEntry(connection) &&
      overlaps([connection.opening[0], connection.closing[1]], [fromMs, toMs]);
    return gap.translatedOnly && connections.some(explains) ? "translated" : "none";
  }
}
