/**
 * Judges whether TCP connections make progress, from successive samples of their sockets, or of their tracking entries if
 * this host translates them. A connection is working, stalled, or idle. A slow reader is idle, because it answers.
 */
import { HungServers, remapLimits } from "./hung-servers.ts";
import type { ConntrackRecord } from "./observe.ts";
import { changesOfSocket, type SocketProgress, unreadDataOf } from "./signs.ts";

export type { SocketProgress };

/** The seconds that the kernel gives an established connection at each packet. */
export interface EntryTimeouts {
  readonly established: number;
  /** While data is not acknowledged. */
  readonly unacknowledged: number;
}

/** Numbers of connections in a sample. */
export interface ProgressCounts {
  readonly sampled: number;
  readonly working: number;
  readonly stalled: number;
  /** Of the stalled ones: sockets at which no packet has arrived since. */
  readonly unheard: number;
  /** Of the stalled ones: the server does not read the peer's data, or a backend does not acknowledge it. */
  readonly unserved: number;
}

type Progress = "idle" | "working" | "stalled" | "unheard" | "unserved";

/** Three timeouts in a row take 1.4 s or more. With 10% loss, one packet in a thousand has them. */
const unansweredMin = 3;
/** A connection counts as working for this long after its last progress. */
const workingMs = 2_500;
/** A peer that gets no acknowledgement repeats its data twice within this time. Keep-alive packets come later. */
const repeats = { min: 2, withinMs: 8_000, max: 16 } as const;
/** Timeouts are rounded down, so this is a silence of more than a second. A delayed acknowledgement takes less. */
const silentSeconds = 2;

interface SocketHistory {
  /** The first sample with the present number of bytes. */
  readonly first: SocketProgress;
  readonly firstMs: number;
  readonly hasProgressed: boolean;
  /** Data segments since then, none of which had new data, and when the last one was seen. */
  readonly repeated: number;
  readonly repeatedMs: number;
  readonly beganRepeating: boolean;
}

export class ProgressMeter {
  #sockets: ReadonlyMap<bigint, SocketHistory> = new Map();
  #lastSample: ReadonlyMap<bigint, SocketProgress> = new Map();
  readonly #servers = new HungServers(remapLimits);
  /** Ids of the entries that were overdue in the last sample. */
  #overdue: ReadonlySet<number> = new Set();

  /** `entries`: of translated connections. */
  note(
    sockets: readonly SocketProgress[],
    entries: readonly TranslatedEntry[],
    timeouts: EntryTimeouts,
    nowMs: number,
  ): ProgressCounts {
    const histories = new Map<bigint, SocketHistory>();
    const unserved = this.#findUnserved(sockets, nowMs);
    const ofSockets = sockets.map((socket) => {
      const history = extend(this.#sockets.get(socket.cookie), socket, nowMs);
      histories.set(socket.cookie, history);
      return unserved.has(socket.cookie) ? "unserved" : judgeSocket(socket, history, nowMs);
    });
    const all = [...ofSockets, ...entries.map((entry) => this.#judgeEntry(entry, timeouts))];
    this.#sockets = histories;
    this.#overdue = new Set(entries.filter(({ record }) => isOverdue(record, timeouts)).map(({ record }) => record.id));
    const count = (...kinds: readonly Progress[]) => all.filter((progress) => kinds.includes(progress)).length;
    return {
      sampled: all.length,
      working: count("working"),
      stalled: count("stalled", "unheard", "unserved"),
      unheard: count("unheard"),
      unserved: count("unserved"),
    };
  }

  #findUnserved(sockets: readonly SocketProgress[], nowMs: number): ReadonlySet<bigint> {
    const readings = sockets.map((socket) => ({
      id: socket.cookie,
      port: socket.localPort ?? 0,
      unreadBytes: unreadDataOf(socket),
      unsentBytes: socket.unsentBytes ?? 0,
      isServed: changesOfSocket(this.#lastSample.get(socket.cookie), socket).isServed,
    }));
    this.#lastSample = new Map(sockets.map((socket) => [socket.cookie, socket]));
    return new Set(this.#servers.judge(readings, nowMs).map(({ id }) => id));
  }

  /** A retransmission renews the timeout, so an entry stays stalled for one more sample. */
  #judgeEntry({ record, peer }: TranslatedEntry, timeouts: EntryTimeouts): Progress {
    const { unacknowledged, timeoutSeconds = 0 } = record;
    if (unacknowledged === undefined)
      return (timeouts.established - timeoutSeconds) * 1000 <= workingMs ? "working" : "idle";
    if (!isOverdue(record, timeouts) && !this.#overdue.has(record.id)) return "working";
    return unacknowledged === peer || unacknowledged === "both" ? "unserved" : "stalled";
  }
}

export interface TranslatedEntry {
  readonly record: Pick<ConntrackRecord, "id" | "unacknowledged" | "timeoutSeconds">;
  /** Direction of the external peer's packets. */
  readonly peer: "original" | "reply";
}

/** Whether data of an established connection waits for its acknowledgement, and no packet has passed for a second. */
export function isOverdue(record: TranslatedEntry["record"], timeouts: EntryTimeouts): boolean {
  const { unacknowledged, timeoutSeconds = Number.POSITIVE_INFINITY } = record;
  return unacknowledged !== undefined && timeouts.unacknowledged - timeoutSeconds >= silentSeconds;
}

function extend(history: SocketHistory | undefined, socket: SocketProgress, nowMs: number): SocketHistory {
  if (history?.first.bytes !== socket.bytes) {
    const hasProgressed = history !== undefined;
    return { first: socket, firstMs: nowMs, hasProgressed, repeated: 0, repeatedMs: nowMs, beganRepeating: false };
  }
  const repeated = socket.dataSegments - history.first.dataSegments;
  if (repeated === history.repeated) return history;
  const begins = repeated >= repeats.min && nowMs - history.firstMs <= repeats.withinMs;
  return { ...history, repeated, repeatedMs: nowMs, beganRepeating: history.beganRepeating || begins };
}

function judgeSocket(socket: SocketProgress, history: SocketHistory, nowMs: number): Progress {
  if (socket.unanswered >= unansweredMin) return socket.segments === history.first.segments ? "unheard" : "stalled";
  // A peer also repeats a byte while this end's window is closed.
  if (socket.unreadBytes === 0 && isRepeating(history, nowMs)) return "stalled";
  return history.hasProgressed && nowMs - history.firstMs <= workingMs ? "working" : "idle";
}

/** A peer doubles its pause after each retransmission. If the next one is late, the peer has its acknowledgement. */
function isRepeating({ beganRepeating, repeated, repeatedMs, firstMs }: SocketHistory, nowMs: number): boolean {
  return beganRepeating && repeated <= repeats.max && nowMs - repeatedMs <= repeatedMs - firstMs + workingMs;
}
