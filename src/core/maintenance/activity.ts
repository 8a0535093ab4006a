/** Tells the busy clients of a draining host from the idle and the vanished ones, by successive samples of their connections. */
import type { Activity } from "../api/drain.ts";
import { type EntryTimeouts, isOverdue, type TranslatedEntry } from "../flow/progress.ts";
import { type SocketProgress, unreadDataOf } from "../flow/signs.ts";

export type SampledSocket = Pick<
  SocketProgress,
  "cookie" | "unanswered" | "unreadBytes" | "state" | "heardAgoMs" | "silentMs"
>;

/** A connection is busy for this long after its last data. */
const busyMs = 10_000;
/**
 * A client has vanished if it has answered none of this many retransmissions or keep-alive packets in a row. A client of a
 * container gets no keep-alive packets, so it counts as vanished only while it owes an acknowledgement.
 */
const unansweredMin = 3;
/** The pause between the keep-alive packets of a client that has answered one, or has vanished. */
const askAgainMs = 60_000;
const askedMax = 200;

interface Questions {
  readonly lastMs: number;
  /** In a row. */
  readonly unanswered: number;
}

export class SocketActivity {
  #questions: ReadonlyMap<bigint, Questions> = new Map();

  /** Returns the activity of each socket, and the sockets that get a keep-alive packet now. */
  note<Socket extends SampledSocket>(
    sockets: readonly Socket[],
    mayAsk: boolean,
    nowMs: number,
  ): { readonly judged: readonly (readonly [Socket, Activity])[]; readonly toAsk: readonly Socket[] } {
    const questions = new Map<bigint, Questions>();
    const toAsk: Socket[] = [];
    const judged = sockets.map((socket): [Socket, Activity] => {
      const { cookie, heardAgoMs = 0, silentMs = 0 } = socket;
      const before = this.#questions.get(cookie);
      // The kernel's times are coarser than the caller's, and no question follows a packet within `busyMs`.
      const hasAnswered = before !== undefined && nowMs - heardAgoMs > before.lastMs - busyMs / 2;
      const known = hasAnswered ? { ...before, unanswered: 0 } : before;
      const isAsked = mayAsk && toAsk.length < askedMax && needsQuestion(socket, known, nowMs);
      if (isAsked) toAsk.push(socket);
      const next = isAsked ? { lastMs: nowMs, unanswered: (known?.unanswered ?? 0) + 1 } : known;
      if (next !== undefined) questions.set(cookie, next);
      if (Math.max(socket.unanswered, known?.unanswered ?? 0) >= unansweredMin) return [socket, "vanished"];
      return [socket, silentMs < busyMs ? "busy" : "idle"];
    });
    this.#questions = questions;
    return { judged, toAsk };
  }
}

/** The judge of hung servers would take the answer for a packet that the waiting client has sent by itself. */
function needsQuestion(socket: SampledSocket, known: Questions | undefined, nowMs: number): boolean {
  if ((socket.heardAgoMs ?? 0) < busyMs || unreadDataOf(socket) > 0) return false;
  const isInDoubt = known === undefined || (known.unanswered > 0 && known.unanswered < unansweredMin);
  return isInDoubt || nowMs - known.lastMs >= askAgainMs;
}

/** A keep-alive packet would renew the entry, which measures the idle time. So only a client that owes an acknowledgement can vanish. */
export function activityOfEntry({ record, peer }: TranslatedEntry, timeouts: EntryTimeouts): Activity {
  const { unacknowledged, timeoutSeconds = 0 } = record;
  if (unacknowledged === undefined) return (timeouts.established - timeoutSeconds) * 1_000 < busyMs ? "busy" : "idle";
  return unacknowledged !== peer && isOverdue(record, timeouts) ? "vanished" : "busy";
}
