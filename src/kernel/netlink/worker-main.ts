/**
 * Entry point of the receiving worker, which reads a netlink socket continuously and posts the events in batches.
 *
 * It is a separate thread so that the kernel's buffer does not overflow while the main thread is busy. It does not
 * return to its event loop before it is stopped; posting messages works without that.
 */
import "../../runtime/standard-library.ts";
import { parentPort, workerData } from "node:worker_threads";
import { KernelError } from "../kernel-error.ts";
import { messageFlag } from "../libc.ts";
import { datagramBytes } from "./netlink.ts";
import {
  controlWord,
  type EventSource,
  maxBatchDatagrams,
  maxOutstandingBatches,
  type OpenEventSource,
  stopCheckMs,
  type WorkerMessage,
  type WorkerStart,
} from "./worker-protocol.ts";

const { module, options, control } = workerData as WorkerStart;

function post(message: WorkerMessage, transfer: readonly ArrayBuffer[] = []): void {
  parentPort?.postMessage(message, transfer);
}

function stopped(): boolean {
  return Atomics.load(control, controlWord.stop) !== 0;
}

/** Waits while the main thread is too far behind. Returns false if the worker must stop. */
function waitForRoom(posted: number): boolean {
  while (!stopped()) {
    const released = Atomics.load(control, controlWord.released);
    if (posted - released < maxOutstandingBatches) return true;
    Atomics.wait(control, controlWord.released, released, stopCheckMs);
  }
  return false;
}

/**
 * After an overflow, the kernel drops all events without notice until the queue is empty. The overflow is therefore
 * reported when the queue has been read to its end, or overflows again. A caller that reads the state after that misses
 * nothing.
 */
function receiveUntilStopped(source: EventSource): void {
  const buffer = new Uint8Array(datagramBytes);
  let posted = 0;
  let overflowed = false;
  while (waitForRoom(posted)) {
    const { datagrams, end } = receiveBatch(source, buffer, overflowed ? messageFlag.dontWait : 0);
    if (datagrams > 0) {
      const { records, transfer } = source.take();
      post({ kind: "records", records }, transfer);
      posted++;
    }
    if (overflowed && end !== "full") {
      post({ kind: "overflow" });
      posted++;
      overflowed = false;
    }
    if (end === "overflow") overflowed = true;
  }
}

/** Waits for more events, or returns at once if the worker must stop. */
function gather({ gatherMs }: EventSource): void {
  if (gatherMs !== undefined) Atomics.wait(control, controlWord.stop, 0, gatherMs);
}

/**
 * Receives the available datagrams.
 * @param firstFlags whether to wait for the first datagram
 */
function receiveBatch(
  source: EventSource,
  buffer: Uint8Array,
  firstFlags: number,
): { datagrams: number; end: "full" | "empty" | "overflow" } {
  for (let datagrams = 0; datagrams < maxBatchDatagrams; datagrams++) {
    const received = source.socket.receive(buffer, datagrams === 0 ? firstFlags : messageFlag.dontWait);
    if (typeof received !== "number") return { datagrams, end: received };
    if (received > buffer.length) return { datagrams, end: "overflow" };
    source.add(buffer.subarray(0, received));
    if (datagrams === 0 && firstFlags === 0) gather(source);
  }
  return { datagrams: maxBatchDatagrams, end: "full" };
}

try {
  const { openEventSource } = (await import(module)) as { openEventSource: OpenEventSource };
  using source = openEventSource(options);
  source.socket.setReceiveTimeout(stopCheckMs);
  post({ kind: "ready" });
  receiveUntilStopped(source);
} catch (error) {
  if (!(error instanceof KernelError)) throw error;
  post({ kind: "failed", operation: error.operation, errno: error.errno, detail: error.detail });
}
