/**
 * Lists the kernel's connections of a local address in a separate thread: first conntrack entries, then TCP sockets.
 *
 * {@link KernelListing} owns the thread, which may be `chunksAheadMax` chunks ahead of the main thread. If the thread
 * ends unexpectedly, `fail` is called, because no more listings are possible.
 */
import { setImmediate as nextTurn } from "node:timers/promises";
import { Worker } from "node:worker_threads";
import type { IpAddress } from "../../flow/address.ts";
import { siblingModule } from "../../runtime/installation.ts";
import { KernelError } from "../kernel-error.ts";
import { socketsOfHeads } from "../sockets/sock-diag.ts";
import type { TcpSocket } from "../sockets/sock-diag-codec.ts";
import { ConntrackRows } from "./conntrack-row.ts";
import type { ListingChunk, ListingOrder, ListingStart } from "./listing-protocol.ts";

export interface ListingVisitor {
  readonly connections: (rows: ConntrackRows) => void;
  readonly sockets: (sockets: readonly TcpSocket[]) => void;
}

/** Maximum time per turn of the event loop for handling results. */
const sliceMs = 4;

export class KernelListing implements Disposable {
  readonly #taken = new Int32Array(new SharedArrayBuffer(Int32Array.BYTES_PER_ELEMENT));
  readonly #worker: Worker;
  readonly #chunks: ListingChunk[] = [];
  #arrived = Promise.withResolvers<void>();
  #ended: Error | undefined;
  #last: Promise<void> = Promise.resolve();

  constructor(fail: (error: Error) => void) {
    const workerData: ListingStart = { taken: this.#taken };
    this.#worker = new Worker(siblingModule("listing-main", import.meta.url), { workerData });
    this.#worker.on("message", (chunk: ListingChunk) => {
      this.#chunks.push(chunk);
      this.#arrived.resolve();
    });
    const failed = (error: Error): void => {
      if (this.#ended !== undefined) return;
      this.#end(error);
      fail(error);
    };
    this.#worker.on("error", failed);
    this.#worker.on("exit", () => failed(new Error("the thread that lists connections ended unexpectedly")));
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
    this.#end(new Error("the connection listing was closed"));
    void this.#worker.terminate();
  }

  async #walk(local: IpAddress | undefined, visitor: ListingVisitor): Promise<void> {
    this.#worker.postMessage({ local } satisfies ListingOrder);
    let endMs = performance.now() + sliceMs;
    for (;;) {
      const chunk = await this.#next();
      if (chunk.kind === "end") return;
      if (chunk.kind === "failed") throw new KernelError(chunk.operation, chunk.errno, chunk.detail);
      if (chunk.kind === "connections") visitor.connections(new ConntrackRows(chunk.rows));
      else visitor.sockets(socketsOfHeads(chunk.heads));
      if (performance.now() < endMs) continue;
      await nextTurn();
      endMs = performance.now() + sliceMs;
    }
  }

  async #next(): Promise<ListingChunk> {
    for (;;) {
      if (this.#ended !== undefined) throw this.#ended;
      const chunk = this.#chunks.shift();
      if (chunk !== undefined) {
        Atomics.add(this.#taken, 0, 1);
        Atomics.notify(this.#taken, 0);
        return chunk;
      }
      this.#arrived = Promise.withResolvers<void>();
      await this.#arrived.promise;
    }
  }

  #end(reason: Error): void {
    this.#ended ??= reason;
    this.#arrived.resolve();
  }
}
