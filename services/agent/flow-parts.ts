/** Creates the agent's parts that find and publish this host's flows, and those that count and cut them in a drain. */

import { ClientPorts } from "../../src/agent/checks/client-ports.ts";
import { Listeners } from "../../src/agent/checks/listeners.ts";
import { DatagramFlows } from "../../src/agent/drain/datagram-flows.ts";
import { DrainWatch } from "../../src/agent/drain/drain-watch.ts";
import { servedAddress } from "../../src/agent/drain/served-addresses.ts";
import { SilenceWatch } from "../../src/agent/drain/silence-watch.ts";
import { SupersededSockets } from "../../src/agent/drain/superseded-sockets.ts";
import { OldPathWatch } from "../../src/agent/edges/old-path-watch.ts";
import { type FlowEvents, openFlowEvents } from "../../src/agent/flows/flow-events.ts";
import type { FlowObserver } from "../../src/agent/flows/flow-observer.ts";
import { HostListings } from "../../src/agent/flows/host-listings.ts";
import type { Tracking } from "../../src/agent/flows/tracking.ts";
import { visitSent } from "../../src/agent/follow/set-entries.ts";
import { UnknownPackets } from "../../src/agent/follow/unknown-packets.ts";
import type { HostHealth } from "../../src/agent/host-health.ts";
import { ownedFlows } from "../../src/agent/owned-flows.ts";
import type { TrackerClient } from "../../src/cluster/rpc/client/tracker-client.ts";
import type { Ownership } from "../../src/core/api/owner.ts";
import type { FlowKey } from "../../src/core/flow/flow.ts";
import { EndWatch } from "../../src/host/connections/end-watch.ts";
import { IpvsEntries } from "../../src/host/connections/ipvs-entries.ts";
import { KernelConnections } from "../../src/host/connections/kernel-connections.ts";
import { eachEntry, sampleEntries, sampleSockets } from "../../src/host/connections/kernel-samples.ts";
import { ProgressWatch } from "../../src/host/connections/progress-watch.ts";
import { sendSampleKeepAlives } from "../../src/host/connections/sample-keep-alives.ts";
import { externalActivity } from "../../src/host/connections/socket-activity.ts";
import { TranslatedResets } from "../../src/host/connections/translated-resets.ts";
import { muteSockets } from "../../src/host/dataplane/agent/flow-sets.ts";
import { cutMark, segmentMark } from "../../src/host/dataplane/nft/mark.ts";
import { oldPathCounter } from "../../src/host/dataplane/nft/names.ts";
import { isHookRecent } from "../../src/host/hooks/drain-hook.ts";
import {
  closeConntrack,
  entryTimeouts,
  openConntrack,
  setConntrackMark,
} from "../../src/host/kernel/conntrack/conntrack.ts";
import { directRouting } from "../../src/host/kernel/ipvs.ts";
import { SharedListings } from "../../src/host/kernel/shared-listings.ts";
import { RawIpSocket } from "../../src/host/kernel/sockets/raw-socket.ts";
import { countTcpSockets } from "../../src/host/kernel/sockets/socket-count.ts";
import { SynCookies } from "../../src/host/kernel/syn-cookies.ts";
import { systemClock } from "../../src/runtime/clock.ts";
import { connectionHost } from "./connection-host.ts";
import { trackingOf } from "./kernel-events.ts";
import type { Surroundings } from "./surroundings.ts";

/** The parts that find, track and publish this host's flows. None of them calls the agent. */
export interface Flows {
  readonly trackers: TrackerClient;
  readonly listings: HostListings;
  /** For the counts of the drains. */
  readonly drainListings: SharedListings;
  readonly flowEvents: FlowEvents;
  readonly observer: FlowObserver;
  readonly ipvsEntries: IpvsEntries;
  readonly datagrams: DatagramFlows;
  readonly unknownPackets: UnknownPackets;
  readonly translatedResets: TranslatedResets;
  readonly listeners: Listeners;
  readonly tracking: Tracking;
  readonly ownersOf: (keys: readonly FlowKey[]) => readonly Ownership[];
}

interface FlowSources {
  readonly boot: Buffer;
  readonly trackers: TrackerClient;
  health(): HostHealth;
}

export function openFlows(
  surroundings: Surroundings,
  { boot, trackers, health }: FlowSources,
  resources: AsyncDisposableStack,
): Flows {
  const { config, kernel, floating, fail, log } = surroundings;
  const listings = resources.use(new HostListings());
  const listed = floating.flows(listings);
  // Connection events ask `tracking`, which needs their observer and is therefore created later.
  const host = connectionHost(surroundings, { tracking: () => tracking, health }, resources);
  const clientPorts: ClientPorts = new ClientPorts({
    flowsOf: (address) => observer.flowsOf(address),
    clock: systemClock,
  });
  const onClientEnded = (key: FlowKey): void => clientPorts.onEnded(key);
  const flowEvents = openFlowEvents(
    {
      onClientEnded,
      visitSent: visitSent.bind(undefined, kernel.sets),
      listings,
      listed,
      trackers,
      config,
      boot,
      host,
      log,
    },
    resources,
  );
  const { observer, connections } = flowEvents;
  const ipvsEntries = resources.use(new IpvsEntries(kernel, systemClock, log));
  const drainListings = new SharedListings();
  const datagrams = resources.use(new DatagramFlows(kernel, observer, ipvsEntries, drainListings));
  const unknownPackets = new UnknownPackets({
    lookup: (keys, signal) => trackers.lookup(keys, [], { signal }),
    kernel: kernel.sets,
    log,
  });
  const translatedResets = translatedResetsOf(surroundings, resources);
  const listeners = resources.use(new Listeners(clientPorts));
  const tracking: Tracking = resources.use(
    trackingOf({ config, kernel, observer, connections, listings, listeners, fail, log }),
  );
  const owned = { instance: config.name, observer, host, keepsDatagrams: floating.datagramTest() };
  return {
    ownersOf: (keys) => ownedFlows(keys, owned),
    trackers,
    listings,
    drainListings,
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

export function watchOldPaths({ kernel, log }: Surroundings, resources: AsyncDisposableStack): OldPathWatch {
  const connections = resources.use(new KernelConnections(kernel.marks));
  const watch = new OldPathWatch({
    packets: (link) => kernel.counters().get(oldPathCounter(link))?.packets ?? 0n,
    provoke: (address, state, signal) =>
      sendSampleKeepAlives(servedAddress(address, state), connections, { clock: systemClock, signal }),
    clock: systemClock,
    log,
  });
  return resources.use(watch);
}

export function watchDrains(
  { config, kernel, log }: Surroundings,
  { trackers, listings, drainListings, observer, datagrams, translatedResets }: Flows,
  { resets, onCounted }: { readonly resets: boolean; onCounted(): void },
  resources: AsyncDisposableStack,
): { readonly drainWatch: DrainWatch; readonly progressWatch: ProgressWatch } {
  const lookup = (keys: readonly FlowKey[], signal: AbortSignal) => trackers.lookup(keys, [], { signal });
  const silence = new SilenceWatch({
    activity: (addresses, state) => externalActivity(addresses.map((address) => servedAddress(address, state))),
    sockets: countTcpSockets,
    clock: systemClock,
    log,
  });
  const closed = resources.adopt(new AbortController(), (end) => end.abort(new Error("the agent is stopping")));
  const drainWatch = new DrainWatch({
    connections: resources.use(new KernelConnections(kernel.marks, drainListings)),
    listings: drainListings,
    datagrams,
    superseded: new SupersededSockets({ instance: config.name, lookup, clock: systemClock, log }),
    silence: resources.use(silence),
    timeouts: { eachEntry: (own, visit) => eachEntry(own, visit, closed.signal), entryTimeouts },
    ends: resources.use(
      new EndWatch("inet baton_ends", { isHookRecent: () => isHookRecent(config), clock: systemClock, log }),
    ),
    synCookies: new SynCookies(systemClock),
    opened: (address) => observer.opened(address),
    flows: (address) => observer.countOf(address),
    mute: (link, sockets) => kernel.sets.changeSets([muteSockets(link, sockets)]),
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
  const samples = new SharedListings();
  const progressWatch = new ProgressWatch({
    share: (addresses) => samples.share(addresses),
    sockets: (own, flowScope, signal) => sampleSockets(own, flowScope, signal, samples),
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
