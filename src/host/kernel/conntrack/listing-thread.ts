/** One listing in a thread of its own, which ends with it. */
import { on } from "node:events";
import { Worker } from "node:worker_threads";
import type { IpAddress } from "../../../core/flow/address.ts";
import { siblingModule } from "../../../runtime/installation.ts";
import { KernelError } from "../kernel-error.ts";
import type { MaskedMark } from "./conntrack-request.ts";
import type { ListingChunk } from "./listing-chunks.ts";

export interface ListingStart {
  readonly local: IpAddress | undefined;
  readonly notableMark: MaskedMark | undefined;
  /** Number of messages that the main thread has taken. The listing thread waits for it to change. */
  readonly taken: Int32Array<SharedArrayBuffer>;
}

export type ListingMessage =
  | ListingChunk
  | { readonly kind: "end" }
  | { readonly kind: "failed"; readonly operation: string; readonly errno: string; readonly detail: string };

/** Throws a KernelError if the kernel refuses the listing, and the abort reason. */
export async function* chunksOfThread(
  local: IpAddress | undefined,
  signal: AbortSignal,
  notableMark?: MaskedMark,
): AsyncGenerator<ListingChunk> {
  const taken = new Int32Array(new SharedArrayBuffer(Int32Array.BYTES_PER_ELEMENT));
  const workerData: ListingStart = { local, notableMark, taken };
  const worker = new Worker(siblingModule("listing-main", import.meta.url), { workerData });
  try {
    for await (const [message] of on(worker, "message", { signal }) as AsyncIterable<[ListingMessage]>) {
      Atomics.add(taken, 0, 1);
      Atomics.notify(taken, 0);
      if (message.kind === "end") return;
      if (message.kind === "failed") throw new KernelError(message.operation, message.errno, message.detail);
      yield message;
    }
  } finally {
    Atomics.store(taken, 0, abandoned);
    Atomics.notify(taken, 0);
  }
}

/** Value of `taken` that makes the thread close its sockets and end. */
export const abandoned = -1;
