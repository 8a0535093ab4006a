/**
 * Runs a tracker: its database, its connection to the bus and its gRPC server. The caller provides a process of its
 * own.
 */

import { join } from "node:path";
import { BusError, type ExistingStream } from "../../src/cluster/bus/bus.ts";
import { announceClusterEvent } from "../../src/cluster/bus/cluster-events.ts";
import { createFlowStream, requestFlowStream } from "../../src/cluster/bus/flow-stream.ts";
import { KvEpochLog } from "../../src/cluster/bus/kv-epoch-log.ts";
import { connectBus, type NatsBus } from "../../src/cluster/bus/nats.ts";
import type { ClusterMembership } from "../../src/cluster/membership/membership.ts";
import { watchReach } from "../../src/cluster/reach/member-watch.ts";
import {
  adoptIdentity,
  identityTroubles,
  type KeeperOptions,
  keepIdentity,
} from "../../src/cluster/rpc/client/identity-keeper.ts";
import { TrackerPeers } from "../../src/cluster/rpc/client/tracker-peers.ts";
import { refusedCalls } from "../../src/cluster/rpc/server/access.ts";
import { serveGrpc } from "../../src/cluster/rpc/server/server.ts";
import { type Assignment, shardsOf } from "../../src/core/placement/assignment.ts";
import type { EpochHistory } from "../../src/core/placement/epoch-log.ts";
import type { ReplicaPhase } from "../../src/core/placement/replica-phase.ts";
import { needsOfTracker, servicesOf } from "../../src/core/reach/needs.ts";
import { isDiskStalled } from "../../src/core/status/disk-trouble.ts";
import { serveAdmin } from "../../src/runtime/admin.ts";
import { systemClock } from "../../src/runtime/clock.ts";
import { DiskWatch } from "../../src/runtime/disk-watch.ts";
import { besideIdentity, FileMirror } from "../../src/runtime/file-mirror.ts";
import type { Logger } from "../../src/runtime/log.ts";
import { nextPulse } from "../../src/runtime/pulse.ts";
import { isAbort, retry } from "../../src/runtime/retry.ts";
import { version } from "../../src/runtime/version.ts";
import { FlowStore } from "../../src/tracker/flow-store.ts";
import { trackerService } from "../../src/tracker/server/tracker-server.ts";
import { streamLimits, type TrackerSetup } from "../../src/tracker/setup.ts";
import type { ShardCopyStatus } from "../../src/tracker/shard-copy.ts";
import { StoreKeeper } from "../../src/tracker/store-keeper.ts";
import { Tracker } from "../../src/tracker/tracker.ts";
import { EpochFile } from "./epoch-file.ts";
import { trackerMetrics } from "./metrics.ts";

export interface TrackerServiceOptions {
  readonly setup: TrackerSetup;
  /**
   * The epoch that is created if the cluster has none. Absent: other members create the first epoch and its key-value
   * bucket, and choose the limits of the stream, because several configurations would overwrite each other's limits.
   */
  readonly first?: Assignment;
  /** Absent: the agent that runs this tracker is the member of the gossip. */
  readonly openMembership?: () => Promise<ClusterMembership>;
  /** Called once the tracker answers calls. */
  readonly onServing?: (running: RunningTracker) => void;
  readonly log: Logger;
}

export interface RunningTracker {
  /** Shards of which the tracker has a copy, in any phase. */
  shards(): readonly number[];
  /** The newest epoch that the tracker follows. */
  epoch(): bigint | undefined;
  /** Reasons why the tracker is not ready; empty if it is. */
  reasonsNotReady(): readonly string[];
}

/** A tracker that is more messages behind than this is not ready. */
const lagReadyMax = 256;
const retryInitialMs = 100;
const retryMaxMs = 2_000;
const streamCheckMs = 5_000;

/** Serves until the signal aborts. */
export async function serveTracker(options: TrackerServiceOptions, signal: AbortSignal): Promise<void> {
  await using _mirror = await FileMirror.open(besideIdentity(options.setup.identity), options.log);
  await serve(options, signal);
}

async function serve(options: TrackerServiceOptions, signal: AbortSignal): Promise<void> {
  const { setup: config, log, first, openMembership, onServing } = options;
  const isSecure = adoptIdentity({ file: config.identity, listen: config.listen, log }) !== undefined;
  await using store = new FlowStore(join(config.dataDirectory, "flows"));
  await using bus = connectBus({ servers: config.nats.servers, learns: true, name: `tracker ${config.name}`, log });
  using peers = new TrackerPeers();
  using disk = new DiskWatch([config.dataDirectory], log);
  const metrics = trackerMetrics({ shards: () => tracker.status(), epoch: () => tracker.assignment?.epoch });
  const tracker = new Tracker({
    name: config.name,
    endpoint: config.endpoint,
    shards: config.shards,
    bus,
    store,
    peers,
    clock: systemClock,
    log,
    rebuildSettleMs: config.rebuild.settleMs,
    onBatch: metrics.applied,
    onPhase: (shard, phase) => publishPhase(bus, tracker, log, shard, phase),
    isDiskStalled: (): boolean => isDiskStalled(disk.trouble),
  });
  const file = new EpochFile(join(config.dataDirectory, "epoch"), config.shards, log);
  const remembered = await file.read();
  if (remembered !== undefined) tracker.adopt(remembered);
  const keeper = new StoreKeeper({ store, tracker, log, onFault: metrics.storeFailed });
  await keeper.begin();
  await using membership = await openMembership?.();
  membership?.register(metrics.registry);
  membership?.publishTrouble(() => disk.trouble ?? keeper.failure);
  using _reach = membership && watchTrackerReach(options, membership, tracker, bus);
  const stream = new StreamHealth(log);
  const ready = (): string[] => [...memberTroubles(bus, stream), ...reasonsNotReady(bus, tracker, keeper, disk)];
  const onBug = (error: unknown): void => log.error({ error }, "a call failed");
  await using _server = await serveGrpc({
    endpoints: config.listen,
    services: [trackerService({ tracker, store, onBug, onLookup: metrics.lookedUp })],
    onRefused: refusedCalls((action, entry) => announceAudit(bus, action, { ...entry, tracker: config.name }), log),
    signal,
    ready: () => ready().length === 0,
  });
  membership?.join();
  await using _admin = config.admin && (await serveAdmin({ ...config.admin, ready, registry: metrics.registry }));
  log.info({ version, shards: tracker.status().length }, "started");
  onServing?.({
    shards: () => tracker.status().map(({ shard }) => shard),
    epoch: () => tracker.assignment?.epoch,
    reasonsNotReady: ready,
  });
  const ended = new AbortController();
  const stop = AbortSignal.any([signal, ended.signal]);
  const epochs = new KvEpochLog({
    bus,
    shards: config.shards,
    // In a secure cluster only coordinators write epochs, the first one included.
    ...(isSecure ? { isReadOnly: true } : first && { first, replicas: config.stream.replicas }),
    remembered,
    log,
    onMalformed: (key, reason) => {
      metrics.epochMalformed();
      log.error({ key, reason }, "skipped an epoch record that can't be read");
    },
  });
  const keeping = [
    epochs.run(stop),
    followEpochs(epochs, tracker, file, log, stop),
    tracker.keepSubstitutes(stop),
    keepIdentity(keeperOptions(options, membership), stop),
  ];
  try {
    const ensured = (until: AbortSignal): Promise<void> => ensureFlowStream(bus, options, stream, until);
    await ensured(signal);
    keeping.push(keepFlowStream(ensured, stop));
    await keeper.run(signal);
  } catch (error) {
    if (!isAbort(error, signal)) throw error;
  } finally {
    ended.abort();
    await Promise.all(keeping);
  }
}

/** The agent of a hosted tracker does this for both. */
function watchTrackerReach(
  { setup, log }: TrackerServiceOptions,
  membership: ClusterMembership,
  tracker: Tracker,
  bus: NatsBus,
): Disposable {
  const needs = () => needsOfTracker(servicesOf(membership.members(), tracker.assignment), setup.endpoint);
  const watch = watchReach({ needs, bus, natsServers: setup.nats.servers, log });
  membership.publishUnreached(() => watch.unreached);
  return watch;
}

function keeperOptions(
  { setup, log, openMembership }: TrackerServiceOptions,
  membership: ClusterMembership | undefined,
): KeeperOptions {
  // The agent of a hosted tracker renews the certificate for both.
  const shared = openMembership === undefined;
  return { log, shared, known: () => coordinatorsOf(membership), places: [setup.endpoint, ...setup.listen] };
}

/** Endpoints of the coordinators that gossip reports as alive. */
function coordinatorsOf(membership: ClusterMembership | undefined): readonly string[] {
  return (membership?.members() ?? [])
    .filter(({ roles, state }) => roles.includes("coordinator") && state === "alive")
    .flatMap(({ services }) => services["grpc"] ?? []);
}

/** The file has a loop of its own, because a tracker whose disk stalls must learn that it has lost its shards. */
async function followEpochs(
  epochs: EpochHistory,
  tracker: Tracker,
  file: EpochFile,
  log: Logger,
  stop: AbortSignal,
): Promise<void> {
  const follow = async (take: (next: Assignment) => void | Promise<void>): Promise<void> => {
    try {
      for await (const next of epochs.changes(stop)) await take(next);
    } catch (error) {
      if (!isAbort(error, stop)) throw error;
    }
  };
  const adopt = (next: Assignment): void => {
    tracker.adopt(next, epochs.earlier);
    log.info({ epoch: String(next.epoch), shards: shardsOf(next, tracker.name).length }, "following a new epoch");
  };
  await Promise.all([follow(adopt), follow((next) => file.write(next))]);
}

function announceAudit(bus: NatsBus, action: string, entry: Readonly<Record<string, string>>): void {
  const at = new Date(systemClock.nowMs()).toISOString();
  bus.announce(`baton.audit.${action}`, Buffer.from(JSON.stringify({ action, at, ...entry })));
}

function publishPhase(bus: NatsBus, tracker: Tracker, log: Logger, shard: number, phase: ReplicaPhase): void {
  const epoch = Number(tracker.assignment?.epoch ?? 0n);
  log.info({ shard, phase, epoch }, "a copy of a shard changed its phase");
  announceClusterEvent(bus, `shard-${phase}`, { shard, tracker: tracker.name, epoch }, systemClock.nowMs());
}

function memberTroubles(bus: NatsBus, { fault }: StreamHealth): string[] {
  return [...identityTroubles(), ...(bus.connected && fault !== undefined ? [fault] : [])];
}

function reasonsNotReady(bus: NatsBus, tracker: Tracker, keeper: StoreKeeper, { trouble }: DiskWatch): string[] {
  if (keeper.failure !== undefined) return [keeper.failure];
  if (trouble !== undefined && isDiskStalled(trouble)) return [trouble];
  if (bus.trouble !== undefined) return [bus.trouble];
  if (tracker.assignment === undefined) return ["no epoch is known yet, so the holders of the shards are unknown"];
  const behind = tracker.status().filter(isBehind);
  if (behind.length === 0) return [];
  const shards = behind.map(({ shard }) => shard).join(", ");
  return [`${behind.length} shards are more than ${lagReadyMax} messages behind the stream: ${shards}`];
}

/** A shard does not count while another tracker answers for it. */
function isBehind({ phase, copySource, lag }: ShardCopyStatus): boolean {
  const isOurs = phase === "joining" || phase === "tailing" || phase === "serving";
  return isOurs && copySource === undefined && (lag === undefined || lag > lagReadyMax);
}

/** Creates the stream again if it was deleted or lost with its server's disk. */
async function keepFlowStream(ensured: (signal: AbortSignal) => Promise<void>, signal: AbortSignal): Promise<void> {
  try {
    for (;;) {
      await nextPulse(systemClock, streamCheckMs, signal);
      await ensured(signal);
    }
  } catch (error) {
    if (!isAbort(error, signal)) throw error;
  }
}

/** Why the stream of flow events can't be used. Each new reason is logged once. */
class StreamHealth {
  readonly #log: Logger;
  fault: string | undefined;

  constructor(log: Logger) {
    this.#log = log;
  }

  note(fault: string | undefined): void {
    if (fault !== undefined && fault !== this.fault) this.#log.warn(`${fault}; trying again`);
    this.fault = fault;
  }
}

async function ensureFlowStream(
  bus: NatsBus,
  { setup: config, first }: TrackerServiceOptions,
  health: StreamHealth,
  signal: AbortSignal,
): Promise<void> {
  const existing: ExistingStream = first === undefined ? "keep" : "set";
  const ensure = config.identity === undefined ? createFlowStream : requestFlowStream;
  await retry(() => ensure(bus, streamLimits(config.stream), existing, signal), {
    signal,
    initialMs: retryInitialMs,
    maxMs: retryMaxMs,
    onError: (error) => {
      if (!(error instanceof BusError)) throw error;
      health.note(error.message);
    },
  });
  health.note(undefined);
}
