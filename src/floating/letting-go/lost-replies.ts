/**
 * Judges whether an address's replies reach its clients. Pure.
 *
 * Only retransmissions that this judge has seen count. So a new judge ignores a connection that still backs off.
 * On a LAN both ends retransmit after about 0.2, 0.6, 1.4 and 3.0 s.
 */
import type { Signs } from "../../core/flow/signs.ts";

/**
 * `min`: a connection stalls after this many samples with a retransmission. `certain`: this many samples with repeated data prove
 * the stall, whatever happens to other clients.
 */
export const retries = { min: 2, certain: 5 } as const;
/** A client's first retransmission comes within this time. Keep-alive packets with a byte of data come later. */
const firstRepeatMs = 1_500;
/** A living client has repeated its data by the time of so many retransmissions. */
const silentAfter = 3;
/** The time for an answer to a retransmission, and the shortest time from the first retransmission to the one that decides. */
export const answerMs = 450;
const cutAfterMs = 1_600;
export const workingMs = 1_000;
/** A client that has been silent for this long says nothing about the present. */
const deadMs = 10_000;
export const fewClients = 3;
/** If a smaller share of the connections stalls, the cause may be at their clients and not at this host. */
export const stalledShareMin = 0.1;

interface Stall {
  readonly sinceMs: number;
  readonly retriedMs: number;
  /** The last retransmission was after this time. */
  readonly retriedAfterMs: number;
  readonly retries: number;
  readonly repeats: number;
}

interface History {
  readonly firstMs: number;
  advancedMs: number;
  unanswered: number;
  stall: Stall | undefined;
}

export interface ReplyVerdict<Each> {
  readonly isSuspect: boolean;
  /** The connections that stay stalled although the replies go through the holder. */
  readonly lost: readonly Each[];
}

const wayOf = ({ client, port }: Signs): string => `${client} ${port}`;

export class LostReplies {
  #histories: ReadonlyMap<Signs["id"], History> = new Map();
  #sampledMs = 0;
  #recoveredMs = Number.NEGATIVE_INFINITY;

  /** Takes all connections of an address. @param suspectedMs since when its replies go through the holder */
  judge<Each extends Signs>(sample: readonly Each[], nowMs: number, suspectedMs?: number): ReplyVerdict<Each> {
    const histories = new Map<Signs["id"], History>();
    const [working, stalls]: [Each[], (Stall & { readonly each: Each })[]] = [[], []];
    for (const each of sample) {
      const history = this.#extend(each, nowMs);
      histories.set(each.id, history);
      const { stall, advancedMs } = history;
      if (stall !== undefined && stall.retries >= retries.min) stalls.push({ ...stall, each });
      else if (stall === undefined && nowMs - advancedMs <= workingMs && each.unsentBytes === 0) working.push(each);
    }
    this.#histories = histories;
    this.#sampledMs = nowMs;
    if (stalls.length === 0) return { isSuspect: false, lost: [] };

    // A client that repeats its data is alive. A silent one may be dead.
    const heard = stalls.filter(({ repeats }) => repeats > 0);
    const silent = stalls.filter(({ repeats, sinceMs }) => repeats === 0 && nowMs - sinceMs < deadMs);
    const areManySilent =
      new Set(silent.map(({ each }) => each.client)).size > fewClients &&
      silent.length >= stalledShareMin * sample.length;
    const isCommon = areManySilent || heard.length >= Math.max(1, stalledShareMin * working.length);
    const reached = new Set(working.map(wayOf));
    const alive = new Set(heard.map(({ each }) => each.client));
    const lost = [...heard, ...silent.filter(({ each }) => areManySilent || alive.has(each.client))]
      .filter(({ each, repeats }) => repeats >= retries.certain || (isCommon && !reached.has(wayOf(each))))
      .filter((stall) => suspectedMs !== undefined && stall.retriedAfterMs >= suspectedMs)
      .filter((stall) => this.#lasts(stall, stall.each, nowMs));
    return {
      isSuspect: heard.length > 0 || areManySilent || 2 * silent.length > sample.length,
      lost: lost.map(({ each }) => each),
    };
  }

  #lasts({ sinceMs, retriedMs }: Stall, { unanswered }: Signs, nowMs: number): boolean {
    // Nothing shows that a bare acknowledgement has arrived, except that other connections have recovered at that time.
    if (unanswered === 0 && Math.abs(this.#recoveredMs - retriedMs) <= workingMs) return false;
    return nowMs - sinceMs >= cutAfterMs && retriedMs - sinceMs >= answerMs && nowMs - retriedMs >= answerMs;
  }

  #extend(signs: Signs, nowMs: number): History {
    const { id, unanswered, advances, isGuess } = signs;
    const history = this.#histories.get(id);
    if (history === undefined)
      return { firstMs: nowMs, advancedMs: Number.NEGATIVE_INFINITY, unanswered, stall: undefined };
    const { stall } = history;
    const wasSilent = unanswered > silentAfter && !stall?.repeats;
    const repeats = signs.repeats && !(isGuess && wasSilent);
    const mayRepeat =
      stall !== undefined || unanswered > 0 || nowMs - Math.max(history.firstMs, history.advancedMs) <= firstRepeatMs;
    if (unanswered < history.unanswered || (advances && unanswered === 0)) {
      if (stall !== undefined && stall.retries >= retries.min) this.#recoveredMs = nowMs;
      history.advancedMs = nowMs;
      history.stall = undefined;
    } else if (unanswered > history.unanswered || (repeats && mayRepeat)) {
      history.stall = {
        sinceMs: stall?.sinceMs ?? nowMs,
        retriedMs: nowMs,
        retriedAfterMs: this.#sampledMs,
        retries: (stall?.retries ?? 0) + 1,
        repeats: (stall?.repeats ?? 0) + Number(repeats),
      };
    } else if (unanswered === 0 && stall !== undefined && isOver(stall, nowMs)) history.stall = undefined;
    history.unanswered = unanswered;
    return history;
  }
}

/** A client doubles its pause after each retransmission. If the next one is late, the client has received its acknowledgement. */
function isOver({ sinceMs, retriedMs }: Stall, nowMs: number): boolean {
  return nowMs - retriedMs > 2 * (retriedMs - sinceMs) + firstRepeatMs;
}
