/**
 * Creates the agent's parts and connects them to each other. They are disposed in the reverse order of their creation.
 * part-order.ts has the order in which the agent calls them.
 */

import { randomBytes } from "node:crypto";
import { join } from "node:path";
import { AddressFaultReport } from "../../src/agent/address-fault-report.ts";
import { Agent } from "../../src/agent/agent.ts";
import type { AgentDesired } from "../../src/agent/agent-part.ts";
import { LinkCounters } from "../../src/agent/channels/link-counters.ts";
import { LinkProbes } from "../../src/agent/channels/link-probes.ts";
import { SshTunnels } from "../../src/agent/channels/ssh-tunnels.ts";
import type { ServiceWatch } from "../../src/agent/checks/service-watch.ts";
import type { ClaimKeeper } from "../../src/agent/claims/claim-keeper.ts";
import { DeviceReport } from "../../src/agent/device-report.ts";
import type { DatagramFlows } from "../../src/agent/drain/datagram-flows.ts";
import type { DrainWatch } from "../../src/agent/drain/drain-watch.ts";
import { HostDrainWatch } from "../../src/agent/drain/host-drain-watch.ts";
import { OfflineHook } from "../../src/agent/drain/offline-hook.ts";
import { EdgeTasks } from "../../src/agent/edges/edge-tasks.ts";
import { Barriers } from "../../src/agent/flows/barriers.ts";
import type { FlowEvents } from "../../src/agent/flows/flow-events.ts";
import type { FlowObserver } from "../../src/agent/flows/flow-observer.ts";
import type { HostListings } from "../../src/agent/flows/host-listings.ts";
import type { Tracking } from "../../src/agent/flows/tracking.ts";
import { FollowSets } from "../../src/agent/follow/follow-sets.ts";
import { OwnConnections } from "../../src/agent/follow/own-connections.ts";
import { RelayClients } from "../../src/agent/follow/relay-clients.ts";
import { untrackedPorts, visitEntries } from "../../src/agent/follow/set-entries.ts";
import type { UnknownPackets } from "../../src/agent/follow/unknown-packets.ts";
import { HostHealth } from "../../src/agent/host-health.ts";
import { Pace } from "../../src/agent/pace.ts";
import { ReachReport } from "../../src/agent/reach-report.ts";
import { watchReach } from "../../src/cluster/reach/member-watch.ts";
import { NodeClient, type NodeClientEvent } from "../../src/cluster/rpc/client/node-client.ts";
import { ReceiptFile } from "../../src/cluster/rpc/client/receipt-file.ts";
import { TrackerClient } from "../../src/cluster/rpc/client/tracker-client.ts";
import { desiredStateCodec } from "../../src/cluster/rpc/codec/desired-state.ts";
import { liveEndpoints } from "../../src/cluster/rpc/known-endpoints.ts";
import { type Explanation, withCause } from "../../src/core/api/cause.ts";
import type { ChannelKind } from "../../src/core/api/policy.ts";
import type { Fence } from "../../src/core/node/fence.ts";
import type { Link, WatchOrder } from "../../src/core/node/state.ts";
import type { NodeHello, NodeStatus } from "../../src/core/node/status.ts";
import { diskAdvice } from "../../src/core/status/disk-trouble.ts";
import type { TranslatedResets } from "../../src/host/connections/translated-resets.ts";
import { DrainHook } from "../../src/host/hooks/drain-hook.ts";
import { conntrackUsage } from "../../src/host/kernel/conntrack/conntrack.ts";
import { networkIdentity } from "../../src/host/kernel/network-identity.ts";
import { Removals } from "../../src/host/kernel/removals.ts";
import { defaultHops } from "../../src/host/kernel/routing/default-route.ts";
import { RawIpSocket } from "../../src/host/kernel/sockets/raw-socket.ts";
import { canDestroyTcpSockets, openSockDiag } from "../../src/host/kernel/sockets/sock-diag.ts";
import { PortTester } from "../../src/host/test-connections/port-tester.ts";
import { systemClock } from "../../src/runtime/clock.ts";
import { DiskWatch } from "../../src/runtime/disk-watch.ts";
import { KeptState } from "../../src/runtime/kept-state.ts";
import type { Logger } from "../../src/runtime/log.ts";
import { writeStateFile } from "../../src/runtime/state-file.ts";
import { version } from "../../src/runtime/version.ts";
import { type Flows, openFlows, watchDrains, watchOldPaths } from "./flow-parts.ts";
import { orderParts } from "./part-order.ts";
import { clientPartsOf, serviceParts } from "./service-parts.ts";
import type { Surroundings } from "./surroundings.ts";

export interface Parts {
  readonly agent: Agent;
  readonly keeper: ClaimKeeper;
  /** Connects to the coordinators. Call it once. */
  connect(): NodeClient<"agent">;
  readonly observer: FlowObserver;
  readonly flowEvents: FlowEvents;
  readonly trackers: TrackerClient;
  readonly tracking: Tracking;
  readonly pace: Pace;
  readonly unknownPackets: UnknownPackets;
  readonly datagrams: DatagramFlows;
  readonly translatedResets: TranslatedResets;
  readonly log: Logger;
}

export const stateCodec = desiredStateCodec("agent");

export function assemble(surroundings: Surroundings, resources: AsyncDisposableStack): Parts {
  const { config, kernel, floating, hosting, log } = surroundings;
  const boot = randomBytes(16);
  const sshTunnels = openSshTunnels(surroundings, resources);
  const channels = [...kernel.channels(), ...(sshTunnels === undefined ? [] : (["ssh"] as const))];
  kernel.reservePorts(channels);
  const resets = canReset();
  warnWithoutTunnels(channels, log);
  const endpoints = liveEndpoints("coordinators", config.coordinators);
  const trackers = resources.use(new TrackerClient(liveEndpoints("trackers", config.trackers), endpoints));
  // Connection events ask `health`, which needs their bus and is therefore created later.
  const flows = openFlows(surroundings, { boot, trackers, health: () => health }, resources);
  const { flowEvents, observer, tracking, unknownPackets, datagrams, translatedResets } = flows;
  const devices = new DeviceReport(() => kernel.devices(), config, floating.agent);
  const pace = new Pace();
  let client: NodeClient<"agent"> | undefined;
  const send = (status: NodeStatus): void => client?.report({ ...status, floating: floating.reports });
  const abilities = { channels, resets, sshTunnels };
  const { agent, keeper, edges, health } = openAgent(surroundings, { flows, abilities, devices, send }, resources);
  if (hosting !== undefined) hosting.onChange = () => agent.report();
  const hello = (held: Fence | undefined = agent.standing): NodeHello =>
    helloOf(surroundings, { boot, channels, resets, sshTunnels, devices, keeper }, held);
  const connect = (): NodeClient<"agent"> => {
    const receipts = resources.use(new ReceiptFile(config.stateDirectory, log));
    const tester = resources.use(new PortTester(config, systemClock));
    const handlers = {
      ...clientHandlers({ agent, edges, pace, log }),
      onAdmission: (isAdmitted: boolean) => flowEvents.nameHold.note(isAdmitted),
      ownersOf: flows.ownersOf,
      testPorts: tester.run.bind(tester),
    };
    client = resources.use(new NodeClient({ endpoints, codec: stateCodec, hello, receipts, ...handlers }));
    agent.report();
    return client;
  };
  return {
    agent,
    keeper,
    connect,
    observer,
    flowEvents,
    trackers,
    tracking,
    pace,
    unknownPackets,
    datagrams,
    translatedResets,
    log,
  };
}

interface AgentSources {
  readonly flows: Flows;
  readonly abilities: Pick<HelloParts, "channels" | "resets" | "sshTunnels">;
  readonly devices: DeviceReport;
  /** Sends a status to the coordinator. */
  send(status: NodeStatus): void;
}

/** Creates the agent, and the parts that call it. They do so only after its first state or watch order. */
function openAgent(
  surroundings: Surroundings,
  { flows, abilities: { channels, resets, sshTunnels }, devices, send }: AgentSources,
  resources: AsyncDisposableStack,
): { readonly agent: Agent; readonly keeper: ClaimKeeper; readonly edges: EdgeTasks; readonly health: HostHealth } {
  const { config, kernel, hosting, log } = surroundings;
  const { trackers, listings, listeners, flowEvents, observer, tracking, ipvsEntries, unknownPackets } = flows;
  const report = (): void => agent.report();
  const serviceSources = { config, kernel, listeners, observer, trackers, log };
  const { services, keeper, orphans } = serviceParts(serviceSources, report, resources);
  const edges = resources.use(edgeTasksOf(surroundings, keeper, report));
  const health = healthOf(surroundings, flowEvents, tracking, keeper, resources);
  const followSets = resources.use(followSetsOf(surroundings, trackers, () => agent.loaded()));
  const relayClients = resources.use(relayClientsOf(surroundings, trackers, listings));
  const barriers = resources.use(new Barriers({ publish: observer.mark.bind(observer), onPublished: report, log }));
  const { drainWatch, progressWatch } = watchDrains(surroundings, flows, { resets, onCounted: report }, resources);
  const own = ownConnectionsOf(surroundings, listings);
  const unserved = addressFaultsOf(surroundings, channels);
  const parts = orderParts({
    own,
    tracking,
    observer,
    ipvsEntries,
    unknownPackets,
    followSets,
    barriers,
    publisher: flowEvents.publisher,
    drainWatch,
    progressWatch,
    oldPaths: watchOldPaths(surroundings, resources),
    linkCounters: new LinkCounters(kernel, linkProbesOf(surroundings, resources), log),
    services,
    ...clientPartsOf(serviceSources, resources),
    keeper,
    orphans,
    sshTunnels,
    offlineHook: offlineHookOf(surroundings, report),
    hostDrain: hostDrainOf(surroundings, drainWatch, services, resources),
    hosting,
    health,
    reach: resources.use(reachOf(surroundings, flowEvents, report)),
    devices,
    unserved,
  });
  const agent: Agent = new Agent({
    parts,
    kernel,
    own,
    unserved,
    observer,
    tracking,
    followSets,
    relayClients,
    services,
    edges,
    keeper,
    sshTunnels,
    removals: new Removals({ clock: systemClock, log }),
    kept: resources.use(keptStateOf(surroundings)),
    trackedConnections: conntrackUsage,
    report: send,
    log,
  });
  return { agent, keeper, edges, health };
}

function ownConnectionsOf({ kernel }: Surroundings, listings: HostListings): OwnConnections {
  return new OwnConnections({
    kernel: kernel.sets,
    share: (addresses) => listings.share(addresses),
    sweepEntries: (address) => listings.sweepEntries(address),
    boundPorts: () => listings.boundPorts(),
    sockets: (address) => listings.sockets(address),
  });
}

function addressFaultsOf({ kernel, log }: Surroundings, channels: readonly ChannelKind[]): AddressFaultReport {
  const failureOf = (link: Link) => kernel.failureOf(link);
  return new AddressFaultReport(() => ({ deviceOf: kernel.deviceOf, channels, failureOf }), log);
}

function clientHandlers({ agent, edges, pace, log }: Pick<Parts, "agent" | "pace" | "log"> & { edges: EdgeTasks }) {
  return {
    onEvent(event: NodeClientEvent): void {
      if (event.kind === "lost") edges.disconnected();
      log.info(event, "coordinator connection event");
    },
    onWatch(order: WatchOrder): void {
      agent.watch(order);
      pace.wake();
    },
  };
}

function edgeTasksOf(
  { config, kernel, fail, log }: Surroundings,
  keeper: ClaimKeeper,
  onProven: () => void,
): EdgeTasks {
  const lan = { askForRival: keeper.askForRival.bind(keeper), budgets: keeper.budgets };
  return new EdgeTasks({ instance: config.name, kernel, ...lan, onProven, fail, clock: systemClock, log });
}

function linkProbesOf({ kernel: { marks }, log }: Surroundings, resources: AsyncDisposableStack): LinkProbes {
  return new LinkProbes({ marks, socket: resources.use(new RawIpSocket()), clock: systemClock, log });
}

function openSshTunnels({ config, log }: Surroundings, resources: AsyncDisposableStack): SshTunnels | undefined {
  if (!config.sshTunnels) return undefined;
  const tunnels = SshTunnels.open({ directory: join(config.stateDirectory, "ssh"), log });
  return tunnels && resources.use(tunnels);
}

interface HelloParts {
  readonly boot: Buffer;
  readonly channels: readonly ChannelKind[];
  readonly resets: boolean;
  readonly sshTunnels: SshTunnels | undefined;
  readonly devices: DeviceReport;
  readonly keeper: ClaimKeeper;
}

function helloOf(
  { config, kernel }: Surroundings,
  { boot, channels, resets, sshTunnels, devices, keeper }: HelloParts,
  held: Fence | undefined,
): NodeHello {
  return {
    name: config.name,
    kind: "agent",
    boot: boot.toString("hex"),
    version,
    kernel: networkIdentity(),
    ...(held !== undefined && { held }),
    devices: devices.forHello(),
    privateAddresses: config.privateAddresses,
    channels,
    wireguardKey: kernel.wireguardKey,
    ...(sshTunnels !== undefined && { sshKey: sshTunnels.publicKey }),
    ...(config.tunnelAddress !== undefined && { tunnelAddress: config.tunnelAddress }),
    publicMtu: 0,
    offlineHook: config.offlineHook !== undefined,
    resetsConnections: resets,
    peers: keeper.peers,
    checks: config.checks?.map(({ name }) => name) ?? [],
  };
}

function warnWithoutTunnels(channels: readonly ChannelKind[], log: Logger): void {
  if (!channels.includes("vxlan"))
    log.warn(
      "this kernel has no VXLAN support, so channels only work between direct neighbours; to add it, run: modprobe vxlan",
    );
}

function followSetsOf({ kernel, log }: Surroundings, trackers: TrackerClient, onLoaded: () => void): FollowSets {
  return new FollowSets({
    watch: (query, signal) => trackers.watch(query, { signal }),
    lookup: (keys, atLeast, signal) => trackers.lookup(keys, atLeast, { signal }),
    kernel: kernel.sets,
    hasInherited: (link) => kernel.hasInherited(link),
    visitEntries: visitEntries.bind(undefined, kernel.sets),
    onLoaded,
    log,
  });
}

function relayClientsOf(
  { config, kernel, log }: Surroundings,
  trackers: TrackerClient,
  listings: HostListings,
): RelayClients {
  return new RelayClients({
    instance: config.name,
    watch: (query, signal) => trackers.watch(query, { signal }),
    sockets: (address) => listings.sockets(address),
    kernel: kernel.sets,
    log,
  });
}

function healthOf(
  { config, kernel, floating, log }: Surroundings,
  { bus, publisher }: FlowEvents,
  tracking: Tracking,
  keeper: ClaimKeeper,
  resources: AsyncDisposableStack,
): HostHealth {
  const { privateAddresses } = config;
  const directories = [config.stateDirectory, config.hosting.enabled ? config.hosting.dataDirectory : undefined];
  const disk = resources.use(
    new DiskWatch(
      directories.filter((one) => one !== undefined),
      log,
    ),
  );
  const others = (): readonly Explanation[] => [
    ...withCause("disk", disk.trouble === undefined ? [] : [`${disk.trouble}; ${diskAdvice(disk.trouble)}`]),
    ...withCause("takeover", keeper.claims.troubles()),
    ...withCause("tracking", tracking.troubles),
    ...withCause("floating", floating.agent.troubles()),
  ];
  return new HostHealth({
    privateAddresses,
    devices: () => kernel.devices(),
    defaultHops,
    untrackedPorts: (own) => untrackedPorts(kernel.sets, own),
    others,
    publishingTrouble: () => bus.trouble ?? publisher.trouble,
  });
}

function reachOf({ config, hosting, log }: Surroundings, { bus }: FlowEvents, onChange: () => void): ReachReport {
  return new ReachReport((needs) => {
    const watch = watchReach({ needs, bus, natsServers: config.nats.servers, onChange, log });
    hosting?.publishUnreached(() => watch.unreached);
    return watch;
  });
}

function keptStateOf({ stateFile, log }: Surroundings): KeptState<AgentDesired> {
  return new KeptState<AgentDesired>({
    write: (desired) => writeStateFile(stateFile, desired, stateCodec),
    onError: (error) =>
      log.error({ error }, "the current state is not saved to disk: after a reboot this host would apply an older one"),
  });
}

function offlineHookOf({ config, stateFile, log }: Surroundings, onReport: () => void): OfflineHook {
  const { command, timeoutMs = 0 } = config.offlineHook ?? {};
  return new OfflineHook({ command, timeoutMs, instance: config.name, file: `${stateFile}.offline`, onReport, log });
}

function hostDrainOf(
  { config, floating, log }: Surroundings,
  drainWatch: DrainWatch,
  services: ServiceWatch,
  resources: AsyncDisposableStack,
): HostDrainWatch {
  const watch = new HostDrainWatch({
    hook: resources.use(new DrainHook(config, log)),
    floatingSide: () => floating.agent.side,
    drains: () => drainWatch.reports(),
    mayHaveUdpFlows: (address) => drainWatch.mayHaveUdpFlows(address),
    summaries: () => services.reports().censuses ?? [],
    clock: systemClock,
    log,
  });
  return resources.use(watch);
}

function canReset(): boolean {
  using diag = openSockDiag();
  return canDestroyTcpSockets(diag);
}
