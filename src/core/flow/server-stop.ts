/**
 * Counts the TCP connections at one port that ended because their server stopped (SPEC R34). The kernel closes the sockets of a
 * killed server like any others, and servers often close first. So the evidence is that a listening socket of the port has gone
 * at about the same time.
 *
 * A server that stops in order closes its listener too. It shows that by answering a request just before it closes the connection,
 * or by serving connections without its listener. A server that closes only idle connections and exits looks like a killed one,
 * and so it counts.
 */

/** What the host shows of the port at one moment. */
export interface PortLook {
  /** Monotonic milliseconds. */
  readonly nowMs: number;
  /** How many connections the server has closed so far, without an answer just before. */
  readonly closes: number;
  /** The inodes of the listening sockets. A restarted server has new ones. */
  readonly listeners: readonly number[];
  /** Whether a process still has one of the watched connections open. */
  isServing(): boolean;
  /** Whether baton has just asked the server to let its clients go. */
  isAsked(): boolean;
}

/** The workers of a server may end this long before its listener. */
const beforeListenerMs = 1_500;
/** The watch of a drain without connections waits this long for a listener to go. */
const lastListenerMs = 250;
/** The kernel has closed all sockets of a killed server within this time. */
const dyingMs = 500;

export class ServerStop {
  /** It never decreases, because the leader keeps the highest count. */
  count = 0;
  #last: Pick<PortLook, "nowMs" | "closes" | "listeners">;
  /** The closes that may still count, each with the time of the look that saw it. */
  #recent: { readonly closes: number; readonly seenMs: number }[] = [];
  /** When the last listener was found gone, while it is unknown whether the server lives. */
  #stoppedMs: number | undefined;
  #isDead = false;

  constructor(first: Pick<PortLook, "nowMs" | "closes" | "listeners">) {
    this.#last = first;
  }

  /** Whether another look may count connections that have ended already. */
  get isUndecided(): boolean {
    const { nowMs, listeners } = this.#last;
    if (this.#stoppedMs !== undefined) return this.#recent.length > 0;
    return listeners.length > 0 && this.#recent.some(({ seenMs }) => nowMs - seenMs < lastListenerMs);
  }

  note(look: PortLook): void {
    const { nowMs, closes, listeners } = look;
    const last = this.#last;
    this.#last = { nowMs, closes, listeners };
    if (this.#stoppedMs === undefined)
      this.#recent = this.#recent.filter(({ seenMs }) => last.nowMs - seenMs <= beforeListenerMs);
    if (closes > last.closes) this.#recent.push({ closes: closes - last.closes, seenMs: nowMs });
    const gone = last.listeners.filter((inode) => !listeners.includes(inode)).length;
    const isSettled = this.#isDead || this.#stoppedMs !== undefined;
    if (!isSettled && (gone > 0 || this.#recent.length > 0) && look.isAsked()) this.#recent = [];
    // One of several workers that share the port has gone, and the others may serve on.
    else if (gone > 0 && gone < last.listeners.length) this.#countRecent();
    else if (gone > 0) this.#stoppedMs ??= nowMs;
    this.#judgeStop(look);
    // The kernel sends the FIN of a dead server's socket only after the data that was waiting.
    if (this.#isDead) this.#countRecent();
  }

  #judgeStop({ nowMs, isServing }: PortLook): void {
    if (this.#stoppedMs === undefined) return;
    if (!isServing()) this.#isDead = true;
    else if (nowMs - this.#stoppedMs >= dyingMs) this.#recent = [];
    else return;
    this.#stoppedMs = undefined;
  }

  #countRecent(): void {
    for (const { closes } of this.#recent.splice(0)) this.count += closes;
  }
}
