/**
 * Counts the TCP connections that ended when their server stopped. The kernel closes the sockets of a killed server like any
 * others, and servers often close first. So the evidence is that the port's listening socket has gone at about the same time.
 */

/** By the local port. */
export type OpenByPort = ReadonlyMap<number, number>;
/** The inodes of the listening sockets, by their port. A restarted server has new ones. */
export type ListenersByPort = ReadonlyMap<number, readonly number[]>;

interface Listing {
  readonly nowMs: number;
  readonly open: OpenByPort;
  readonly listeners: ListenersByPort;
}

/** A server closes its connections within this time before or after its listener. */
const stoppingMs = 1_500;

export class Interruptions {
  count = 0;
  #last: Listing | undefined;
  /** The ends that have not counted, each with the time at which the connections were last seen. */
  #recent: { readonly port: number; readonly ended: number; readonly openAtMs: number }[] = [];
  readonly #stoppedAtMs = new Map<number, number>();

  /** Whether connections have just ended, whose server may be about to close its listener. */
  get isUndecided(): boolean {
    return this.#recent.length > 0;
  }

  /** List the listeners after the connections. */
  note(listing: Listing): void {
    const { nowMs, open, listeners } = listing;
    const last = this.#last;
    this.#last = listing;
    if (last === undefined) return;
    for (const [port, atMs] of this.#stoppedAtMs) if (last.nowMs - atMs > stoppingMs) this.#stoppedAtMs.delete(port);
    for (const [port, inodes] of last.listeners)
      if (inodes.some((inode) => !listeners.get(port)?.includes(inode))) this.#stoppedAtMs.set(port, nowMs);
    const ends = this.#recent.filter(({ openAtMs }) => last.nowMs - openAtMs <= stoppingMs);
    for (const [port, before] of last.open) {
      const ended = before - (open.get(port) ?? 0);
      if (ended > 0) ends.push({ port, ended, openAtMs: last.nowMs });
    }
    for (const { port, ended } of ends) if (this.#stoppedAtMs.has(port)) this.count += ended;
    this.#recent = ends.filter(({ port }) => !this.#stoppedAtMs.has(port));
  }
}
