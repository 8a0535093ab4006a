/**
 * Entry point of the listing thread, which reads the kernel's tables on request and posts the results.
 *
 * It is a separate thread because one kernel call may scan a whole table before it returns anything.
 */
import "../../runtime/standard-library.ts";
import { parentPort, workerData } from "node:worker_threads";
import { KernelError } from "../kernel-error.ts";
import { openSockDiag, streamTcpSocketHeads } from "../sockets/sock-diag.ts";
import { openConntrack, streamConntrack } from "./conntrack.ts";
import {
  chunksAheadMax,
  type ListingChunk,
  type ListingOrder,
  type ListingStart,
  socketsPerChunk,
} from "./listing-protocol.ts";

const { taken } = workerData as ListingStart;
const conntrack = openConntrack();
const sockets = openSockDiag();
let posted = 0;

function post(chunk: ListingChunk, transfer: readonly ArrayBuffer[] = []): void {
  for (let seen = Atomics.load(taken, 0); posted - seen >= chunksAheadMax; seen = Atomics.load(taken, 0))
    Atomics.wait(taken, 0, seen);
  parentPort?.postMessage(chunk, transfer);
  posted++;
}

function list({ local }: ListingOrder): void {
  for (const rows of streamConntrack(conntrack, local && { localAddress: local })) {
    const packed = rows.packed;
    if (packed.count > 0) post({ kind: "connections", rows: packed }, [packed.bytes.buffer]);
  }
  for (const heads of streamTcpSocketHeads(sockets, local, socketsPerChunk))
    post({ kind: "sockets", heads }, [heads.buffer]);
  post({ kind: "end" });
}

parentPort?.on("message", (order: ListingOrder) => {
  try {
    list(order);
  } catch (error) {
    if (!(error instanceof KernelError)) throw error;
    post({ kind: "failed", operation: error.operation, errno: error.errno, detail: error.detail });
  }
});
