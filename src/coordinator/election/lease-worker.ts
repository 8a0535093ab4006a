/** Entry of the thread that renews a coordinator's lease, by a connection to NATS of its own. */
import "../../runtime/standard-library.ts";
import { parentPort, workerData } from "node:worker_threads";
import { Identity } from "../../authority/identity.ts";
import { KvBucket } from "../../bus/kv.ts";
import { connectBus } from "../../bus/nats.ts";
import { isAbort, sleep } from "../../runtime/retry.ts";
import { decodeLease, encodeEntry } from "../store/stored.ts";
import { hangMs, type LeaseOrder, type LeaseWorkerStart, sharedNowMs, sharedTime } from "./lease-protocol.ts";

type Held = Extract<LeaseOrder, { kind: "hold" }>;

/** The main thread replaces the file when the certificate is renewed. */
const identityReloadMs = 10_000;
/** Failed writes in a row after which the thread connects to another server. */
const reconnectAfter = 2;

const { bus: busOptions, identityFile, intervalMs, validMs, times } = workerData as LeaseWorkerStart;
const end = new AbortController();
const identity = identityFile === undefined ? undefined : Identity.read(identityFile);
const bus = connectBus({ ...busOptions, identity });
let bucket: KvBucket | undefined;
let held: Held | undefined;
/** The lease that the store is known to have: its last write succeeded, and the connection has held since. */
let stored: Held | undefined;
/** Failed writes in a row. */
let failures = 0;
/** Writes are made one after the other, so that a release is the last one. */
let last: Promise<void> = Promise.resolve();

bus.onStatus(() => {
  stored = undefined;
});

parentPort?.on("message", (order: LeaseOrder) => {
  const before = held;
  held = order.kind === "hold" ? order : undefined;
  if (before !== undefined) last = last.then(() => release(before));
  if (order.kind === "end") void last.then(() => end.abort());
});

try {
  await bus.connection(end.signal);
  parentPort?.postMessage("ready");
  let reloadedMs = sharedNowMs();
  for (let beat = 1; ; beat++) {
    await sleep(intervalMs, end.signal);
    if (sharedNowMs() - reloadedMs >= identityReloadMs) {
      reloadIdentity();
      reloadedMs = sharedNowMs();
    }
    const hangs = sharedNowMs() - Number(Atomics.load(times, sharedTime.alive)) >= hangMs;
    if (held === undefined || hangs) continue;
    const own = held;
    last = last.then(() => renew(own, beat));
    await last;
  }
} catch (error) {
  if (!isAbort(error, end.signal)) throw error;
} finally {
  await bus[Symbol.asyncDispose]();
}
parentPort?.close();

/** A file that can't be read for a moment must not end the lease. The certificate in use is valid for weeks. */
function reloadIdentity(): void {
  try {
    identity?.reload();
  } catch {
    // The main thread reports faults of the file.
  }
}

async function renew(own: Held, beat: number): Promise<void> {
  const beganMs = sharedNowMs();
  const done = await write(own, beat, false);
  const isValid = sharedNowMs() - Number(Atomics.load(times, sharedTime.renewed)) < validMs;
  if (done && isValid && held === own) Atomics.store(times, sharedTime.renewed, BigInt(beganMs));
}

async function release(own: Held): Promise<void> {
  await write(own, 0, true);
}

/** False if it is not known to have happened. */
async function write(own: Held, beat: number, released: boolean): Promise<boolean> {
  const { key, lease, writer } = own;
  let done = false;
  try {
    bucket ??= await KvBucket.bind(await bus.connection(end.signal));
    if (stored === own || (await isIn(bucket, own)))
      done = await bucket.renew(key, encodeEntry({ ...lease, beat, released }, writer));
  } catch {
    // The next write tries again.
  }
  stored = done ? own : undefined;
  failures = done ? 0 : failures + 1;
  if (failures > 0 && failures % reconnectAfter === 0) reconnect();
  return done;
}

/** In a store that was emptied, the lease would explain the nodes' states (SPEC F7). So it must not be written there. */
async function isIn(store: KvBucket, { key, lease }: Held): Promise<boolean> {
  const found = await store.read(key);
  return found !== undefined && decodeLease(key, found.value).process === lease.process;
}

/** The server may be gone without having closed the connection. Another one may answer. */
function reconnect(): void {
  bus
    .connection(end.signal)
    .then((connection) => connection.reconnect())
    .catch(() => undefined);
}
