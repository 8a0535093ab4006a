/**
 * Checks whether a NATS server has room for baton's streams, by creating one of their total size and deleting it again.
 * JetStream reports a server's limits only to the system account. If the streams exist, it asks for a failed write.
 */

import { Identity } from "../../../src/cluster/authority/identity.ts";
import { BusError } from "../../../src/cluster/bus/bus.ts";
import { connectBus } from "../../../src/cluster/bus/nats.ts";
import { newStreamBytesMax } from "../../../src/cluster/bus/stream-sizes.ts";
import { writeFaultOfSingle } from "../../../src/cluster/bus/write-fault.ts";
import { flowStreamName } from "../../../src/core/flow/events.ts";
import { abortable } from "../../../src/runtime/abortable.ts";
import { systemClock } from "../../../src/runtime/clock.ts";
import type { CheckResult } from "./check.ts";
import type { HostServices } from "./network.ts";

const timeoutMs = 5_000;
const trial = { name: "BATON_DOCTOR", subjects: ["baton.doctor.trial"] };
const limits = { maxAgeMs: 60_000, duplicateWindowMs: 60_000, replicas: 1 };
const afterWriteFault =
  "free space on its disk, or make it writable. A control host then restarts its nats-server; restart any other yourself";
const mebibyte = 1_048_576;

export async function checkStorage(
  server: string,
  outer: AbortSignal,
  services: HostServices = {},
): Promise<CheckResult> {
  const name = "nats storage";
  const signal = systemClock.timeout(timeoutMs, outer);
  const maxBytes = Object.values(newStreamBytesMax).reduce((sum, bytes) => sum + bytes, 0);
  const needed = `${maxBytes / mebibyte} MiB`;
  await using bus = connectBus({ servers: [server], name: "baton doctor", identity: identityOf(services) });
  try {
    const exists = await bus.streamRange(flowStreamName, signal).then(
      () => true,
      () => false,
    );
    // In a secure cluster, only a coordinator may ask.
    const mayAsk = exists && (services.coordinator !== undefined || !(await bus.checksKeys(signal)));
    const fault = mayAsk ? await abortable(writeFaultOfSingle(await bus.connection(signal)), signal) : undefined;
    if (fault !== undefined)
      return { name, state: "failed", found: `${server} has stopped storing: ${fault}`, next: afterWriteFault };
    if (exists) return { name, state: "ok", found: `${server} stores baton's streams already` };
    await bus.ensureStream({ ...trial, ...limits, maxBytes }, signal);
    const manager = await (await bus.connection(signal)).jetstreamManager();
    await manager.streams.delete(trial.name);
    return { name, state: "ok", found: `${server} has room for baton's streams (${needed})` };
  } catch (error) {
    outer.throwIfAborted();
    const found = error instanceof Error ? error.message : String(error);
    // A user of a secure cluster may have no access to JetStream.
    if (!(error instanceof BusError) || /permission/i.test(found))
      return { name, state: "unknown", found: `${server}: ${bus.trouble ?? found}` };
    const next = `give JetStream at least ${needed}: jetstream { store_dir: "/var/lib/nats", max_file_store: 1GB } in the configuration of nats-server, then restart it`;
    return { name, state: "failed", found, next };
  }
}

/** That of a service on this host. Undefined if there is none, or the user may not read it. */
function identityOf({ coordinator, agent }: HostServices): Identity | undefined {
  const file = coordinator?.identity ?? agent?.identity;
  try {
    return file === undefined ? undefined : Identity.read(file);
  } catch {
    return undefined;
  }
}
