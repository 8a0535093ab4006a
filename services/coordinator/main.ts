/** The coordinator service: sets up its parts and runs them until it is stopped. */

import { randomBytes } from "node:crypto";
import { keepStreamCopies } from "../../src/cluster/bus/copy-keeper.ts";
import { KvEpochLog } from "../../src/cluster/bus/kv-epoch-log.ts";
import { connectBus, type NatsBus } from "../../src/cluster/bus/nats.ts";
import { ClusterEvents } from "../../src/cluster/membership/events.ts";
import { ClusterMembership } from "../../src/cluster/membership/membership.ts";
import { adoptIdentity, identityTroubles, keepIdentity } from "../../src/cluster/rpc/client/identity-keeper.ts";
import { TrackerClient } from "../../src/cluster/rpc/client/tracker-client.ts";
import { TrackerPeers } from "../../src/cluster/rpc/client/tracker-peers.ts";
import { liveEndpoints, presentEndpoints } from "../../src/cluster/rpc/known-endpoints.ts";
import { refusedCalls } from "../../src/cluster/rpc/server/access.ts";
import { authorityService } from "../../src/cluster/rpc/server/authority-server.ts";
import { ClockReadings } from "../../src/cluster/rpc/server/clock-readings.ts";
import { controlService } from "../../src/cluster/rpc/server/control-server.ts";
import { coordinatorFlowService } from "../../src/cluster/rpc/server/coordinator-flows.ts";
import { coordinatorServices } from "../../src/cluster/rpc/server/coordinator-server.ts";
import { LeaderProxy } from "../../src/cluster/rpc/server/leader-proxy.ts";
import { maintenanceService } from "../../src/cluster/rpc/server/maintenance-server.ts";
import { nodeService } from "../../src/cluster/rpc/server/node-stream.ts";
import { ownerService } from "../../src/cluster/rpc/server/owner-server.ts";
import { serveGrpc } from "../../src/cluster/rpc/server/server.ts";
import { statusService } from "../../src/cluster/rpc/server/status-server.ts";
import { watchService } from "../../src/cluster/rpc/server/watch-server.ts";
import type { ClusterAuthority } from "../../src/coordinator/authority/cluster-authority.ts";
import { type CoordinatorConfig, coordinatorConfigSchema } from "../../src/coordinator/config.ts";
import { Coordinator } from "../../src/coordinator/coordinator.ts";
import { driverSettings } from "../../src/coordinator/edges/config.ts";
import { driverProgram } from "../../src/coordinator/edges/driver-program.ts";
import { renewShare, stopShare } from "../../src/coordinator/election/election.ts";
import { LeaseThread } from "../../src/coordinator/election/lease-thread.ts";
import { LostConnections } from "../../src/coordinator/events/lost-connections.ts";
import { Publishing } from "../../src/coordinator/events/publishing.ts";
import type { ServiceSources } from "../../src/coordinator/reach/leader-reach.ts";
import { ClusterCalls } from "../../src/coordinator/requests/cluster-calls.ts";
import { controlStatus, knownPaths } from "../../src/coordinator/requests/control-status.ts";
import { drainedInstances } from "../../src/coordinator/shards/hosts.ts";
import { adoptLostEpochs } from "../../src/coordinator/shards/lost-epochs.ts";
import { placeShards } from "../../src/coordinator/shards/placing.ts";
import { settleLayouts } from "../../src/coordinator/shards/settling.ts";
import { clusterChanges } from "../../src/coordinator/watch/cluster-changes.ts";
import type { IpAddress } from "../../src/core/flow/address.ts";
import { type Layout, layoutOf } from "../../src/core/flow/layout.ts";
import { serveAdmin } from "../../src/runtime/admin.ts";
import { type Clock, systemClock } from "../../src/runtime/clock.ts";
import { loadConfig, printConfig } from "../../src/runtime/config.ts";
import { FileMirror } from "../../src/runtime/file-mirror.ts";
import { healthGauge } from "../../src/runtime/health-gauge.ts";
import { createLog, type Logger } from "../../src/runtime/log.ts";
import { version } from "../../src/runtime/version.ts";
import { type Audit, coordinatorFolders, openAuthority } from "./authority.ts";
import { type Disks, watchDisks } from "./disks.ts";
import { clusterHealth } from "./health.ts";
import { type CoordinatorMetrics, coordinatorMetrics } from "./metrics.ts";
import { watchCoordinatorReach } from "./reach.ts";
import { Store } from "./store.ts";
import { flowAges, trackerQueries } from "./trackers.ts";

export interface RunOptions {
  readonly configFile: string;
  readonly printConfig: boolean;
  readonly signal: AbortSignal;
}

/** Hosted trackers and those of a secure cluster can't create the first epoch. Within this time, those that start now join the gossip. */
const secureBeginMs = 1_000;
const processIdBytes = 8;
const leaseIdBytes = 12;
const remapIdBytes = 5;
const clock: Clock = systemClock;
const random: () => number = Math.random;

/** Returns the process's exit code. */
export async function run(options: RunOptions): Promise<number> {
  const loaded = loadConfig(coordinatorConfigSchema, options.configFile, process.env);
  if (!loaded.ok) {
    process.stderr.write(`${loaded.errors.join("\n")}\n`);
    return 2;
  }
  if (options.printConfig) {
    process.stdout.write(printConfig(coordinatorConfigSchema, loaded.value));
    return 0;
  }
  const log = createLog({ service: "coordinator", name: loaded.value.name, level: loaded.value.log.level });
  await using _mirror = await FileMirror.open(coordinatorFolders(loaded.value), log);
  await serve(loaded.value, log, options.signal);
  return 0;
}

async function serve(config: CoordinatorConfig, log: Logger, signal: AbortSignal): Promise<void> {
  adoptIdentity({ file: config.identity, listen: config.listen, log });
  await using bus = connectBus({ servers: config.nats.servers, learns: true, name: `coordinator ${config.name}`, log });
  await using renewal = leaseThread(config, log);
  const endpoint = config.advertise ?? config.listen[0] ?? "";
  using trackers = new TrackerClient(liveEndpoints("trackers", config.trackers), [endpoint]);
  using peers = new TrackerPeers();
  const epochs = epochLog(config, bus, log);
  const processId = randomBytes(processIdBytes).toString("hex");
  const metrics = coordinatorMetrics({ leader: () => coordinator.leader, epoch: () => epochs.current?.epoch });
  const layout = (address: IpAddress): Layout => layoutOf(coordinator.leader?.cluster.layouts, address);
  const store = new Store(config, bus, log);
  const publishing = new Publishing({ config, bus, layout, processId, store, metrics, clock, random, log });
  const parts = { config, bus, store, renewal, trackers, processId, endpoint, publishing, metrics, clock, log };
  const services: ServiceSources = { members: () => membership.members(), assignment: () => epochs.current };
  const coordinator: Coordinator = assemble(parts, () => ({ authority, membership, disks }), services);
  const onBug = (error: unknown): void => log.error({ error }, "a call failed");
  await using membership = await openMembership(config, endpoint, log);
  membership.register(metrics.registry);
  const audit: Audit = (action, entry) => publishing.feed.audit({ action, entry, atMs: clock.nowMs() });
  const trackerEndpoints = presentEndpoints("trackers", config.trackers);
  const members = { membership, revoked: (): ReadonlySet<string> | undefined => authority?.revokedNodes };
  const calls = new ClusterCalls({ ...parts, ...members, coordinator, epochs, peers, trackerEndpoints, audit });
  const clocks = new ClockReadings(clock);
  const ofControl = { config, bus, membership, endpoint, hasLeader: () => coordinator.settled, audit, log };
  const { authority, control } = (await openAuthority(ofControl, clocks, () => coordinator.storedNodes)) ?? {};
  await using disks = watchDisks({ ...parts, membership }, control?.keeper);
  membership.publishTrouble(() => disks.trouble() ?? publishing.trouble);
  using _reach = watchCoordinatorReach({ ...parts, membership, services });
  using proxy = new LeaderProxy(() => (coordinator.leader === undefined ? coordinator.otherLeader() : undefined));
  const ready = (): string[] => [...identityTroubles(), ...reasonsNotReady(store, coordinator, disks.trouble())];
  const snapshot = (address: IpAddress) => coordinator.leader?.snapshots.take(address);
  const flowService = coordinatorFlowService({ trackers, assignment: () => calls.assignment(), snapshot, onBug });
  const sources = { ...parts, coordinator, epochs, calls, ready, membership, authority, control, clocks };
  const status = () => controlStatus(sources, signal);
  await using _server = await serveGrpc({
    endpoints: config.listen,
    services: [
      nodeService((hello, stream) => coordinator.greet(hello, stream)),
      ...coordinatorServices(calls.api(), onBug).map((service) => proxy.wrap(service)),
      proxy.wrap(maintenanceService({ api: calls.api(), status, clock }, onBug)),
      proxy.wrap(flowService, ["listFlows"]),
      proxy.wrap(watchService(clusterChanges({ ...sources, status }), clock, onBug)),
      proxy.wrap(ownerService((query, stop) => coordinator.lookupOwners(query, trackers, stop), onBug)),
      statusService(status, () => knownPaths(sources), onBug),
      ...(authority === undefined ? [] : [authorityService(authority, onBug)]),
      ...(control === undefined ? [] : [controlService(control.hosts, onBug)]),
    ],
    onRefused: refusedCalls(audit, log),
    clocks,
    wasForgotten: (serial) => authority?.ephemeralHosts.wasForgotten(serial) === true,
    signal,
    ready: () => ready().length === 0,
  });
  membership.join();
  healthGauge(metrics.registry, clusterHealth(sources, signal));
  await using _admin = config.admin && (await serveAdmin({ ...config.admin, ready, registry: metrics.registry }));
  log.info({ version, endpoint }, "started");
  const term = (): bigint | undefined => coordinator.leader?.term;
  const lost = lostConnections(parts, coordinator);
  const published = publishing.run({ members: new ClusterEvents({ membership, term, bus, clock, log }), lost });
  const following = [
    epochs.run(signal),
    keepStreamCopies({ bus, replicas: config.store.replicas, leads: () => term() !== undefined, clock, log }, signal),
    authority?.run(signal),
    control?.keeper?.run(signal),
    keepOwnIdentity(parts, signal),
  ];
  const placing = place({ ...sources, ...members, peers }, signal);
  await coordinator.run(signal);
  await publishing.end();
  await Promise.all([published, ...following, placing]);
}

function lostConnections(parts: CoreParts, coordinator: Coordinator): LostConnections {
  const cluster = () => coordinator.leader?.cluster;
  return new LostConnections({ ...parts, clock, cluster, silentMs: parts.config.bounds.failoverLostMs });
}

function keepOwnIdentity({ config, endpoint, bus, log }: CoreParts, signal: AbortSignal): Promise<void> {
  const places = [endpoint, ...config.listen, ...(config.authority?.names ?? [])];
  return keepIdentity({ log, known: () => [endpoint], places, isCutOff: () => !bus.connected }, signal);
}

function openMembership(
  { name, gossip }: CoordinatorConfig,
  endpoint: string,
  log: Logger,
): Promise<ClusterMembership> {
  return ClusterMembership.open({ name, roles: ["coordinator"], services: { grpc: endpoint }, section: gossip, log });
}

function epochLog(config: CoordinatorConfig, bus: NatsBus, log: Logger): KvEpochLog {
  return new KvEpochLog({
    bus,
    replicas: config.store.replicas,
    shards: config.shards,
    log,
    onMalformed: (key, reason) => log.error({ key, reason }, "skipped an epoch record that can't be read"),
  });
}

function leaseThread(config: CoordinatorConfig, log: Logger): LeaseThread {
  return new LeaseThread({
    bus: { servers: config.nats.servers, name: `lease of ${config.name}` },
    identityFile: config.identity,
    intervalMs: config.leaseMs * renewShare,
    validMs: config.leaseMs * stopShare,
    onError: (error) =>
      log.error({ error }, "the thread that renews the lease has failed; this coordinator can't lead"),
  });
}

interface PlaceParts {
  readonly config: CoordinatorConfig;
  readonly coordinator: Coordinator;
  readonly calls: ClusterCalls;
  readonly epochs: KvEpochLog;
  readonly membership: ClusterMembership;
  readonly peers: TrackerPeers;
  readonly revoked: () => ReadonlySet<string> | undefined;
  readonly bus: NatsBus;
  readonly metrics: CoordinatorMetrics;
  readonly log: Logger;
}

/** Creates epochs: assigns shards to trackers, and ends changes of buckets. */
async function place(parts: PlaceParts, signal: AbortSignal): Promise<void> {
  const { config, coordinator, calls, epochs, membership, peers, revoked, bus, metrics, log } = parts;
  const { name, shards } = config;
  const onMove = metrics.noteMove;
  const leader = () => coordinator.leader;
  const begin = config.identity === undefined && !config.hosting ? {} : { beginMs: secureBeginMs };
  const reports = (stop: AbortSignal) => calls.reports(stop);
  const assignmentAt = peers.assignment.bind(peers);
  const trackers = { epochs, membership, peers, revoked, firstTrackers: config.hosting ? [] : config.trackers };
  const leadership = { leads: () => leader() !== undefined, otherLeader: () => coordinator.otherLeader() };
  const onDrained = (listener: () => void) => coordinator.onDrain(listener);
  const duty = { leadership, onDrained, drained: () => drainedInstances(leader()?.cluster) };
  const dedicated = liveEndpoints("trackers", config.trackers);
  await Promise.all([
    adoptLostEpochs({ epochs, reports, assignmentAt, dedicated, clock, log }, signal),
    placeShards({ name, shards, ...trackers, ...duty, bus, log, clock, random, onMove, ...begin }, signal),
    settleLayouts({ name, epochs, bus, leader, reports, clock, log }, signal),
  ]);
}

interface CoreParts {
  readonly config: CoordinatorConfig;
  readonly bus: NatsBus;
  readonly store: Store;
  readonly renewal: LeaseThread;
  readonly trackers: TrackerClient;
  readonly processId: string;
  readonly endpoint: string;
  readonly publishing: Publishing;
  readonly metrics: CoordinatorMetrics;
  readonly log: Logger;
}

/** They are set up after the coordinator. */
interface LaterParts {
  readonly authority: ClusterAuthority | undefined;
  readonly membership: ClusterMembership;
  readonly disks: Disks;
}

function assemble(parts: CoreParts, later: () => LaterParts, services: ServiceSources): Coordinator {
  const { config, bus, store, renewal, trackers, processId, endpoint, publishing, metrics, log } = parts;
  return new Coordinator({
    renewal,
    services,
    sealKey: async (stop) => await later().authority?.receipts.secret(stop),
    revokedNodes: () => later().authority?.revokedNodes,
    ephemeralHosts: () => later().authority?.ephemeralHosts,
    gossiping: () =>
      new Set(
        later()
          .membership.members()
          .flatMap(({ name, state }) => (state === "alive" ? name : [])),
      ),
    name: config.name,
    process: processId,
    shards: config.shards,
    endpoint,
    leaseMs: config.leaseMs,
    shouldYield: () => later().disks.shouldYield(),
    projection: { fabric: config.fabric, publicPrefixes: config.publicPrefixes, probeSource: config.probeSource },
    bounds: config.bounds,
    brake: config.failover,
    firstAddresses: config.addresses.map(({ address, instance, private: own }) => ({
      address,
      instance,
      ...(own && { private: own }),
    })),
    drivers: new Map([...driverSettings(config.edges)].map(([name, settings]) => [name, driverProgram(settings)])),
    tracker: trackerQueries(trackers),
    events: publishing.port,
    feed: publishing.feed,
    flowAges: (address, owner, stop, part) => flowAges(trackers, address, owner, clock.nowMs(), stop, part),
    openBucket: (stop) => store.open(stop),
    storeTrouble: () => store.trouble,
    onStoreLost: (listener) => bus.onStatus((connected) => !connected && listener()),
    clock,
    random,
    newId: () => `r${clock.nowMs().toString(36)}-${randomBytes(remapIdBytes).toString("hex")}`,
    newLease: () => randomBytes(leaseIdBytes).toString("hex"),
    onWrite: metrics.noteWrite,
    log,
  });
}

function reasonsNotReady({ trouble }: Store, coordinator: Coordinator, ofDisks: string | undefined): string[] {
  if (trouble !== undefined) return [trouble];
  const heldBack = coordinator.leader?.cluster.unexplained() ?? [];
  if (heldBack.length > 0) return heldBack.map(({ name, unexplained }) => `${name} is held back: ${unexplained}`);
  return coordinator.settled ? [] : [ofDisks ?? "no coordinator leads yet"];
}
