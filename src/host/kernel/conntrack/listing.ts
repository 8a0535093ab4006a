/**
 * Lists the kernel's connections of a local address, without holding up the event loop.
 *
 * One call of the kernel may scan a whole table before it returns anything. So a large table is listed by a thread of its own,
 * and the entries of a small one by libuv's pool.
 */

import { setImmediate as nextTurn } from "node:timers/promises";
import type { IpAddress } from "../../../core/flow/address.ts";
import type { TcpSocket } from "../sockets/sock-diag-codec.ts";
import { countTcpSockets } from "../sockets/socket-count.ts";
import { PackedSockets } from "../sockets/socket-list.ts";
import { BackgroundListings } from "./background-listings.ts";
import { conntrackUsage } from "./conntrack.ts";
import type { MaskedMark } from "./conntrack-request.ts";
import { ConntrackRows } from "./conntrack-row.ts";
import { entryFilter, type ListingChunk, socketChunks } from "./listing-chunks.ts";
import { chunksOfThread } from "./listing-thread.ts";

export interface ListingVisitor {
  /** As in a `ConntrackFilter`. */
  readonly notableMark?: MaskedMark | undefined;
  readonly connections: (rows: ConntrackRows) => void;
  readonly sockets: (sockets: Iterable<TcpSocket>) => void;
}

/** Maximum time per turn of the event loop for handling results. */
const sliceMs = 4;
/** With fewer entries and sockets, the listing takes less time than the start of a thread. */
const threadFromDefault = 10_000;

export class KernelListing implements Disposable {
  readonly #threadFrom: number;
  readonly #closed = new AbortController();
  readonly #background = new BackgroundListings();
  #last: Promise<void> = Promise.resolve();

  constructor(threadFrom = threadFromDefault) {
    this.#threadFrom = threadFrom;
  }

  /**
   * Lists the connections as they are after this call. Listings run one after another. Rejects with a KernelError if
   * the kernel refuses the listing. Without `local` it lists those of all addresses.
   */
  walk(local: IpAddress | undefined, visitor: ListingVisitor): Promise<void> {
    const turn = this.#last.then(() => this.#walk(local, visitor));
    this.#last = turn.catch(() => undefined);
    return turn;
  }

  [Symbol.dispose](): void {
    this.#closed.abort(new Error("the connection listing was closed"));
    this.#background[Symbol.dispose]();
  }

  async *#chunksOfSmallTable(local?: IpAddress, notableMark?: MaskedMark): AsyncGenerator<ListingChunk> {
    const entries = await this.#background.list(entryFilter(local, notableMark));
    this.#closed.signal.throwIfAborted();
    for (const { packed } of entries) yield { kind: "connections", rows: packed };
    yield* socketChunks(local);
  }

  async #walk(local: IpAddress | undefined, visitor: ListingVisitor): Promise<void> {
    const { signal } = this.#closed;
    signal.throwIfAborted();
    const isLarge = (conntrackUsage()?.count ?? 0) + (countTcpSockets() ?? 0) >= this.#threadFrom;
    const chunks = isLarge
      ? chunksOfThread(local, signal, visitor.notableMark)
      : this.#chunksOfSmallTable(local, visitor.notableMark);
    let endMs = performance.now() + sliceMs;
    for await (const chunk of chunks) {
      if (chunk.kind === "connections") visitor.connections(new ConntrackRows(chunk.rows));
      else visitor.sockets(PackedSockets.ofPage(chunk.heads));
      if (performance.now() < endMs) continue;
      await nextTurn();
      signal.throwIfAborted();
      endMs = performance.now() + sliceMs;
    }
  }
}
