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
import { Listeners } from "../../src/agent/checks/listeners.ts";
import type { ClaimKeeper } from "../../src/agent/claims/claim-keeper.ts";
import type { AgentConfig } from "../../src/agent/config.ts";
import { DeviceReport } from "../../src/agent/device-report.ts";
import { DatagramFlows } from "../../src/agent/drain/datagram-flows.ts";
import { DrainWatch } from "../../src/agent/drain/drain-watch.ts";
import { OfflineHook } from "../../src/agent/drain/offline-hook.ts";
import { servedAddress } from "../../src/agent/drain/served-addresses.ts";
import { SilenceWatch } from "../../src/agent/drain/silence-watch.ts";
import { SupersededSockets } from "../../src/agent/drain/superseded-sockets.ts";
import { EdgeTasks } from "../../src/agent/edges/edge-tasks.ts";
import { Barriers } from "../../src/agent/flows/barriers.ts";
import { type FlowEvents, openFlowEvents } from "../../src/agent/flows/flow-events.ts";
import type { FlowObserver } from "../../src/agent/flows/flow-observer.ts";
import { HostListings } from "../../src/agent/flows/host-listings.ts";
import type { Tracking } from "../../src/agent/flows/tracking.ts";
import { FollowSets } from "../../src/agent/follow/follow-sets.ts";
import { OwnConnections } from "../../src/agent/follow/own-connections.ts";
import { RelayClients } from "../../src/agent/follow/relay-clients.ts";
import { untrackedPorts, visitEntries } from "../../src/agent/follow/set-entries.ts";
import { UnknownPackets } from "../../src/agent/follow/unknown-packets.ts";
import { HostHealth } from "../../src/agent/host-health.ts";
import type { Hosting } from "../../src/agent/hosting/hosting.ts";
import type { KernelState } from "../../src/agent/kernel/kernel-state.ts";
import { Pace } from "../../src/agent/pace.ts";
import { NodeClient, type NodeClientEvent } from "../../src/cluster/rpc/client/node-client.ts";
import { ReceiptFile } from "../../src/cluster/rpc/client/receipt-file.ts";
import { TrackerClient } from "../../src/cluster/rpc/client/tracker-client.ts";
import { desiredStateCodec } from "../../src/cluster/rpc/codec/desired-state.ts";
import { liveEndpoints } from "../../src/cluster/rpc/known-endpoints.ts";
import type { ChannelKind } from "../../src/core/api/policy.ts";
import type { FlowKey } from "../../src/core/flow/flow.ts";
import type { Fence } from "../../src/core/node/fence.ts";
import type { Link, WatchOrder } from "../../src/core/node/state.ts";
import type { NodeHello, NodeStatus } from "../../src/core/node/status.ts";
import { IpvsEntries } from "../../src/host/connections/ipvs-entries.ts";
import { KernelConnections } from "../../src/host/connections/kernel-connections.ts";
import { eachEntry, sampleEntries, sampleSockets } from "../../src/host/connections/kernel-samples.ts";
import { externalActivity } from "../../src/host/connections/open-connections.ts";
import { ProgressWatch } from "../../src/host/connections/progress-watch.ts";
import { TranslatedResets } from "../../src/host/connections/translated-resets.ts";
import { muteSockets } from "../../src/host/dataplane/agent/flow-sets.ts";
import { cutMark, segmentMark } from "../../src/host/dataplane/nft/mark.ts";
import {
  closeConntrack,
  conntrackUsage,
  entryTimeouts,
  openConntrack,
  setConntrackMark,
} from "../../src/host/kernel/conntrack/conntrack.ts";
import { directRouting } from "../../src/host/kernel/ipvs.ts";
import { networkIdentity } from "../../src/host/kernel/network-identity.ts";
import { Removals } from "../../src/host/kernel/removals.ts";
import { defaultHops } from "../../src/host/kernel/routing/default-route.ts";
import { RawIpSocket } from "../../src/host/kernel/sockets/raw-socket.ts";
import { canDestroyTcpSockets, openSockDiag } from "../../src/host/kernel/sockets/sock-diag.ts";
import { countTcpSockets, listTcpActivity } from "../../src/host/kernel/sockets/tcp-activity.ts";
import { systemClock } from "../../src/runtime/clock.ts";
import { DiskWatch } from "../../src/runtime/disk-watch.ts";
import { KeptState } from "../../src/runtime/kept-state.ts";
import type { Logger } from "../../src/runtime/log.ts";
import { writeStateFile } from "../../src/runtime/state-file.ts";
import { version } from "../../src/runtime/version.ts";
import type { ClusterFloating } from "./cluster-floating.ts";
import { connectionHost } from "./connection-host.ts";
import { trackingOf } from "./kernel-events.ts";
import { orderParts } from "./part-order.ts";
import { serviceParts } from "./service-parts.ts";

export interface Surroundings {
  readonly config: AgentConfig;
  readonly kernel: KernelState;
  readonly log: Logger;
  readonly stateFile: string;
  /** Undefined if this agent does not host a tracker. */
  readonly hosting: Hosting | undefined;
  readonly floating: ClusterFloating;
  /**
   * Called when a part that the agent needs has failed. The process then exits, and the service manager restarts it.
   */
  fail(error: Error): void;
}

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
    const { onEvent, onWatch } = clientHandlers({ agent, edges, pace, log });
    client = resources.use(new NodeClient({ endpoints, codec: stateCodec, hello, receipts, onEvent, onWatch }));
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

/** The parts that find, track and publish this host's flows. None of them calls the agent. */
interface Flows {
  readonly trackers: TrackerClient;
  readonly listings: HostListings;
  readonly flowEvents: FlowEvents;
  readonly observer: FlowObserver;
  readonly ipvsEntries: IpvsEntries;
  readonly datagrams: DatagramFlows;
  readonly unknownPackets: UnknownPackets;
  readonly translatedResets: TranslatedResets;
  readonly listeners: Listeners;
  readonly tracking: Tracking;
}

interface FlowSources {
  readonly boot: Buffer;
  readonly trackers: TrackerClient;
  health(): HostHealth;
}

function openFlows(
  surroundings: Surroundings,
  { boot, trackers, health }: FlowSources,
  resources: AsyncDisposableStack,
): Flows {
  const { config, kernel, floating, fail, log } = surroundings;
  const listings = resources.use(new HostListings());
  const listed = floating.flows(listings);
  // Connection events ask `tracking`, which needs their observer and is therefore created later.
  const host = connectionHost(surroundings, { tracking: () => tracking, health }, resources);
  const flowEvents = openFlowEvents({ listings, listed, trackers, config, boot, host, log }, resources);
  const { observer, connections } = flowEvents;
  const ipvsEntries = resources.use(new IpvsEntries(kernel, systemClock, log));
  const datagrams = resources.use(new DatagramFlows(kernel, observer, ipvsEntries));
  const unknownPackets = new UnknownPackets({
    lookup: (keys, signal) => trackers.lookup(keys, [], { signal }),
    kernel,
    log,
  });
  const translatedResets = translatedResetsOf(surroundings, resources);
  const listeners = resources.use(new Listeners());
  const tracking: Tracking = resources.use(
    trackingOf({ config, kernel, observer, connections, listings, listeners, fail, log }),
  );
  return {
    trackers,
    listings,
    flowEvents,
    observer,
    ipvsEntries,
    datagrams,
    unknownPackets,
    translatedResets,
    listeners,
    tracking,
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
  const serviceSources = { config, kernel, listings, listeners, observer, trackers, log };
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
    drainWatch,
    progressWatch,
    linkCounters: new LinkCounters(kernel, linkProbesOf(surroundings, resources), log),
    services,
    keeper,
    orphans,
    sshTunnels,
    offlineHook: offlineHookOf(surroundings, report),
    hosting,
    health,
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
    kernel,
    forgetEnded: (address) => listings.forgetEnded(address),
    boundPorts: (address) => listings.boundPorts(address),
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
  const askForRival = keeper.askForRival.bind(keeper);
  return new EdgeTasks({ instance: config.name, kernel, askForRival, onProven, fail, clock: systemClock, log });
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
    kernel,
    visitEntries,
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
    kernel,
    log,
  });
}

function healthOf(
  { config, kernel, floating, log }: Surroundings,
  { bus }: FlowEvents,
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
  const others = (): readonly string[] => [
    ...(disk.trouble === undefined ? [] : [`${disk.trouble}; free space on that disk, or make it writable`]),
    ...keeper.claims.troubles(),
    ...tracking.troubles,
    ...floating.agent.troubles(),
  ];
  return new HostHealth({
    privateAddresses,
    devices: () => kernel.devices(),
    defaultHops,
    untrackedPorts,
    others,
    bus,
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

function watchDrains(
  { config, kernel, log }: Surroundings,
  { trackers, listings, observer, datagrams, translatedResets }: Flows,
  { resets, onCounted }: { readonly resets: boolean; onCounted(): void },
  resources: AsyncDisposableStack,
): { readonly drainWatch: DrainWatch; readonly progressWatch: ProgressWatch } {
  const lookup = (keys: readonly FlowKey[], signal: AbortSignal) => trackers.lookup(keys, [], { signal });
  const diag = resources.use(openSockDiag());
  const silence = new SilenceWatch({
    activity: (address, state) =>
      externalActivity(listTcpActivity(diag, address.private), servedAddress(address, state)),
    sockets: countTcpSockets,
    clock: systemClock,
    log,
  });
  const closed = resources.adopt(new AbortController(), (end) => end.abort(new Error("the agent is stopping")));
  const drainWatch = new DrainWatch({
    connections: resources.use(new KernelConnections(kernel.marks)),
    datagrams,
    superseded: new SupersededSockets({ instance: config.name, lookup, clock: systemClock, log }),
    silence: resources.use(silence),
    timeouts: { eachEntry: (own, visit) => eachEntry(own, visit, closed.signal), entryTimeouts },
    opened: (address) => observer.opened(address),
    flows: (address) => observer.countOf(address),
    mute: (link, sockets) => kernel.changeSets([muteSockets(link, sockets)]),
    destroy: (socket) => {
      observer.expectCut(socket);
      return listings.destroy(socket);
    },
    translatedResets,
    resets,
    onCounted,
    onEmpty: (address) => observer.onEmpty(address),
    clock: systemClock,
    log,
  });
  const progressWatch = new ProgressWatch({
    sockets: sampleSockets,
    entries: sampleEntries,
    entryTimeouts,
    translates: (address) => drainWatch.translates(address),
    clock: systemClock,
    log,
  });
  return { drainWatch, progressWatch: resources.use(progressWatch) };
}

function translatedResetsOf({ kernel: { marks } }: Surroundings, resources: AsyncDisposableStack): TranslatedResets {
  const conntrack = resources.use(openConntrack());
  const raw = resources.use(new RawIpSocket());
  return resources.use(
    new TranslatedResets({
      directRouting,
      intercept: (record) => setConntrackMark(conntrack, record, cutMark(marks), marks.mask) === "done",
      close: (record) => closeConntrack(conntrack, record),
      // If the kernel refuses to send a segment, its connection is not reset, and the drain's report counts it.
      send: (packet, destination, end) => raw.send(packet, destination, segmentMark(marks, end)),
      clock: systemClock,
    }),
  );
}

function canReset(): boolean {
  using diag = openSockDiag();
  return canDestroyTcpSockets(diag);
}
