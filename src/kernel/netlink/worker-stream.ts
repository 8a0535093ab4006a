/**
 * Receives kernel events in a worker thread: the side of the main thread.
 *
 * {@link EventWorker} owns the worker. Batches are handled in order, one at a time. The worker may be
 * `maxOutstandingBatches` ahead. Then the kernel's receive buffer fills, and if it overflows, the handler gets an
 * `overflow` event.
 */
import { once } from "node:events";
import { Worker } from "node:worker_threads";
import { siblingModule } from "../../runtime/installation.ts";
import { KernelError } from "../kernel-error.ts";
import { controlWord, controlWords, type WorkerMessage, type WorkerStart } from "./worker-protocol.ts";

export type KernelEvent<Records> =
  | { readonly kind: "records"; readonly records: Records }
  /** Events were lost before this one, and none since. Read the state again. */
  | { readonly kind: "overflow" }
  /** The worker has ended unexpectedly. No event follows. */
  | { readonly kind: "failed"; readonly error: Error };

export interface EventWorkerStart<Records> {
  /** Module that exports `openEventSource`; it is loaded in the worker. */
  readonly module: URL;
  /** Options for `openEventSource`; must support structured cloning. */
  readonly options: unknown;
  /** Called on the main thread. When it returns, the worker may post another batch. */
  readonly handle: (event: KernelEvent<Records>) => void;
}

/** The worker normally stops within `stopCheckMs`. After this time it is terminated. */
const stopTimeoutMs = 5_000;

export class EventWorker implements AsyncDisposable {
  readonly #worker: Worker;
  readonly #control: Int32Array<SharedArrayBuffer>;
  readonly #ended: Promise<void>;
  #stopping = false;

  private constructor(start: WorkerStart) {
    this.#control = start.control;
    this.#worker = new Worker(siblingModule("worker-main", import.meta.url), { workerData: start });
    this.#ended = new Promise((resolve) => this.#worker.once("exit", () => resolve()));
  }

  /**
   * Resolves when the source is subscribed, so that no later event is missed.
   * @throws KernelError if the source can't be opened
   */
  static async open<Records>(start: EventWorkerStart<Records>): Promise<EventWorker> {
    const control = new Int32Array(new SharedArrayBuffer(controlWords * Int32Array.BYTES_PER_ELEMENT));
    const self = new EventWorker({ module: start.module.href, options: start.options, control });
    try {
      const [first] = (await once(self.#worker, "message")) as [WorkerMessage];
      if (first.kind === "failed") throw new KernelError(first.operation, first.errno, first.detail);
    } catch (error) {
      await self[Symbol.asyncDispose]();
      throw error;
    }
    self.#deliver(start.handle);
    return self;
  }

  #deliver<Records>(handle: (event: KernelEvent<Records>) => void): void {
    let failed = false;
    const fail = (error: Error): void => {
      if (!failed && !this.#stopping) handle({ kind: "failed", error });
      failed = true;
    };
    this.#worker.on("message", (message: WorkerMessage) => {
      if (message.kind === "failed") return fail(new KernelError(message.operation, message.errno, message.detail));
      if (message.kind === "ready" || this.#stopping) return;
      try {
        handle(message as KernelEvent<Records>);
      } finally {
        Atomics.add(this.#control, controlWord.released, 1);
        Atomics.notify(this.#control, controlWord.released);
      }
    });
    this.#worker.on("error", fail);
    this.#worker.on("exit", () => fail(new Error("the thread that receives kernel events ended unexpectedly")));
  }

  /** Stops the worker and closes the socket. The handler is not called any more. */
  async [Symbol.asyncDispose](): Promise<void> {
    this.#stopping = true;
    Atomics.store(this.#control, controlWord.stop, 1);
    Atomics.notify(this.#control, controlWord.released);
    const force = setTimeout(() => void this.#worker.terminate(), stopTimeoutMs);
    await this.#ended;
    clearTimeout(force);
  }
}
