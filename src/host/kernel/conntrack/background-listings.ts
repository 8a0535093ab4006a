/**
 * Lists a small table of tracking entries in libuv's thread pool.
 *
 * The kernel visits every bucket of the host's table for a listing, which takes about 10 ms even if the table is empty. On the
 * main thread, that would delay the next step of a remap.
 */
import { conntrackUsage, openConntrack } from "./conntrack.ts";
import { ConntrackRowWriter, conntrackMessage } from "./conntrack-codec.ts";
import { type ConntrackFilter, listRequest, rowFilter } from "./conntrack-request.ts";
import { ConntrackRows } from "./conntrack-row.ts";

/** Each datagram waits for a turn of the event loop, so a busy agent would list a larger table slowly. */
const entriesMax = 10_000;

export class BackgroundListings implements Disposable {
  readonly #netlink = openConntrack();
  #last: Promise<unknown> = Promise.resolve();

  /** Whether the table is small enough for {@link list}. */
  get areSuitable(): boolean {
    return (conntrackUsage()?.count ?? 0) < entriesMax;
  }

  /** Lists the entries as they are after this call, in small parts. Listings run one after another. Rejects with a KernelError. */
  list(filter: ConntrackFilter): Promise<readonly ConntrackRows[]> {
    const turn = this.#last.then(() => this.#list(filter));
    this.#last = turn.catch(() => undefined);
    return turn;
  }

  /** The socket stays open until no thread uses it. */
  [Symbol.dispose](): void {
    this.#last = this.#last.then(() => this.#netlink[Symbol.dispose]());
  }

  async #list(filter: ConntrackFilter): Promise<readonly ConntrackRows[]> {
    const writer = new ConntrackRowWriter(rowFilter(filter));
    const parts: ConntrackRows[] = [];
    const request = listRequest(filter);
    await this.#netlink.dumpInBackground(conntrackMessage.get, request, "list conntrack entries", (messages) => {
      for (const { type, flags, payload } of messages) writer.addMessage(type, flags, payload);
      parts.push(new ConntrackRows(writer.take()));
    });
    return parts;
  }
}
