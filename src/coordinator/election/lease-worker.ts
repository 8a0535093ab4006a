/** Entry of the thread that renews a coordinator's lease, by a connection to NATS of its own. */
import { parentPort, workerData } from "node:worker_threads";
import { Identity } from "../../cluster/authority/identity.ts";
import type { KvBucket } from "../../cluster/bus/kv.ts";
import { connectBus } from "../../cluster/bus/nats.ts";
import { NatsKvBucket } from "../../cluster/bus/nats-kv.ts";
import { knownEndpoints } from "../../cluster/rpc/known-endpoints.ts";
import { systemClock } from "../../runtime/clock.ts";
import { everyPulse } from "../../runtime/pulse.ts";
import { isAbort } from "../../runtime/retry.ts";
import { hangMs, type LeaseOrder, type LeaseWorkerStart, sharedNowMs, sharedTime } from "./lease-protocol.ts";
import { LeaseWriter } from "./lease-writer.ts";

/** The main thread replaces the files when the certificate is renewed, and when it learns of other NATS servers. */
const identityReloadMs = 1_000;

const { bus: busOptions, identityFile, intervalMs, validMs, times } = workerData as LeaseWorkerStart;
const end = new AbortController();
const identity = identityFile === undefined ? undefined : Identity.read(identityFile);
const bus = connectBus({ ...busOptions, learns: true, identity });
let bucket: KvBucket | undefined;
const writer = new LeaseWriter({
  async bucket() {
    bucket ??= await NatsKvBucket.bind(await bus.connection(end.signal));
    return bucket;
  },
  reconnect,
  intervalMs,
  validMs,
  renewedMs: () => Number(Atomics.load(times, sharedTime.renewed)),
  onRenewed: (beganMs) => void Atomics.store(times, sharedTime.renewed, BigInt(beganMs)),
  hangs: () => sharedNowMs() - Number(Atomics.load(times, sharedTime.alive)) >= hangMs,
  clock: { ...systemClock, monotonicMs: sharedNowMs },
});

bus.onStatus(() => writer.noteConnectionChange());

parentPort?.on("message", (order: LeaseOrder) => {
  if (order.kind === "hold") writer.hold(order);
  else void writer.release().then(() => order.kind === "end" && end.abort());
});

try {
  using _reloads = everyPulse(systemClock, identityReloadMs, reloadIdentity);
  await bus.connection(end.signal);
  parentPort?.postMessage("ready");
  await writer.run(end.signal);
} catch (error) {
  if (!isAbort(error, end.signal)) throw error;
} finally {
  await bus[Symbol.asyncDispose]();
}
parentPort?.close();

/** A file that can't be read for a moment must not end the lease. The certificate in use is valid for weeks. */
function reloadIdentity(): void {
  if (identity === undefined) return;
  knownEndpoints(identity).reload();
  try {
    identity.reload();
  } catch {
    // The main thread reports faults of the file.
  }
}

function reconnect(): void {
  bus
    .connection(end.signal)
    .then((connection) => connection.reconnect())
    .catch(() => undefined);
}
