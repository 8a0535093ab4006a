/** Entry point of the thread of a large listing. */
import { parentPort, workerData } from "node:worker_threads";
import { KernelError } from "../kernel-error.ts";
import { listingChunks } from "./listing-chunks.ts";
import { abandoned, type ListingMessage, type ListingStart } from "./listing-thread.ts";

/** Maximum number of messages that the main thread has not taken yet: some hundred kilobytes. */
const aheadMax = 32;
const { local, notableMark, taken } = workerData as ListingStart;
let posted = 0;

/** Returns false if the main thread takes no more messages. */
function post(message: ListingMessage, transfer: readonly ArrayBuffer[] = []): boolean {
  for (let seen = Atomics.load(taken, 0); seen !== abandoned; seen = Atomics.load(taken, 0)) {
    if (posted - seen < aheadMax) {
      parentPort?.postMessage(message, [...transfer]);
      posted++;
      return true;
    }
    Atomics.wait(taken, 0, seen);
  }
  return false;
}

try {
  for (const chunk of listingChunks(local, notableMark))
    if (!post(chunk, [(chunk.kind === "sockets" ? chunk.heads : chunk.rows.bytes).buffer])) break;
  post({ kind: "end" });
} catch (error) {
  if (!(error instanceof KernelError)) throw error;
  post({ kind: "failed", operation: error.operation, errno: error.errno, detail: error.detail });
}
