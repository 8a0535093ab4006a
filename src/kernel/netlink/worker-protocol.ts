/**
 * Messages between the receiving worker and the main thread, and the interface of an event source.
 *
 * In the shared control array, the main thread writes `stop` and `released`, and the worker only reads them.
 */
import type { NetlinkSocket } from "./netlink.ts";

/**
 * A source of kernel events. Its module exports `openEventSource: OpenEventSource`. It is opened, used and disposed of
 * only in the worker.
 */
export interface EventSource<Records = unknown> extends Disposable {
  /** The socket, already subscribed. The worker sets its receive timeout. */
  readonly socket: NetlinkSocket;
  /** How long the first datagram of a batch waits for others; by default it does not wait. */
  readonly gatherMs?: number;
  /** Adds one datagram, a view that is valid only during the call. Must accept malformed bytes. */
  add(datagram: Uint8Array): void;
  /**
   * Returns the records since the last call, which are cloned to the main thread, and buffers to transfer instead of
   * copying.
   */
  take(): { readonly records: Records; readonly transfer: readonly ArrayBuffer[] };
}

export type OpenEventSource<Options = unknown, Records = unknown> = (options: Options) => EventSource<Records>;

export interface WorkerStart {
  /** URL of the module of the event source. */
  readonly module: string;
  readonly options: unknown;
  readonly control: Int32Array<SharedArrayBuffer>;
}

export const controlWord = { stop: 0, released: 1 } as const;
export const controlWords = 2;

export type WorkerMessage =
  | { readonly kind: "ready" }
  | { readonly kind: "records"; readonly records: unknown }
  | { readonly kind: "overflow" }
  | { readonly kind: "failed"; readonly operation: string; readonly errno: string; readonly detail: string };

/**
 * Maximum number of batches that the main thread has not handled yet. Then the worker waits, and the kernel's buffer
 * fills.
 */
export const maxOutstandingBatches = 16;
/** Maximum number of datagrams per batch, so that a batch does not occupy the main thread for long. */
export const maxBatchDatagrams = 512;
/** Maximum time until the worker notices that it must stop. */
export const stopCheckMs = 100;
