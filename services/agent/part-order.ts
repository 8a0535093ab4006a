/** Gives each part of the agent the interface `AgentPart`, and lists the parts in the order in which the agent calls them. */

import type { AddressFaultReport } from "../../src/agent/address-fault-report.ts";
import type { AgentPart, PartOrder } from "../../src/agent/agent-part.ts";
import type { LinkCounters } from "../../src/agent/channels/link-counters.ts";
import type { SshTunnels } from "../../src/agent/channels/ssh-tunnels.ts";
import type { ServiceWatch } from "../../src/agent/checks/service-watch.ts";
import type { ClaimKeeper } from "../../src/agent/claims/claim-keeper.ts";
import type { ClientWatcher } from "../../src/agent/clients/client-watcher.ts";
import type { DeviceReport } from "../../src/agent/device-report.ts";
import type { DrainWatch } from "../../src/agent/drain/drain-watch.ts";
import type { HostDrainWatch } from "../../src/agent/drain/host-drain-watch.ts";
import type { OfflineHook } from "../../src/agent/drain/offline-hook.ts";
import { drainingAddresses, moveStep } from "../../src/agent/drain/served-addresses.ts";
import type { OldPathWatch } from "../../src/agent/edges/old-path-watch.ts";
import type { Barriers } from "../../src/agent/flows/barriers.ts";
import type { FlowObserver } from "../../src/agent/flows/flow-observer.ts";
import type { Tracking } from "../../src/agent/flows/tracking.ts";
import { TransferReport } from "../../src/agent/flows/transfer-report.ts";
import type { FollowSets } from "../../src/agent/follow/follow-sets.ts";
import type { Orphans } from "../../src/agent/follow/orphans.ts";
import type { OwnConnections } from "../../src/agent/follow/own-connections.ts";
import type { UnknownPackets } from "../../src/agent/follow/unknown-packets.ts";
import type { HostHealth } from "../../src/agent/host-health.ts";
import type { Hosting } from "../../src/agent/hosting/hosting.ts";
import type { ReachReport } from "../../src/agent/reach-report.ts";
import type { AgentState } from "../../src/core/node/state.ts";
import type { IpvsEntries } from "../../src/host/connections/ipvs-entries.ts";
import type { ProgressWatch } from "../../src/host/connections/progress-watch.ts";

export interface PartSources {
  readonly own: OwnConnections;
  readonly tracking: Tracking;
  readonly observer: FlowObserver;
  readonly ipvsEntries: IpvsEntries;
  readonly unknownPackets: UnknownPackets;
  readonly followSets: FollowSets;
  readonly barriers: Barriers;
  readonly publisher: { readonly snapshotFlows: number };
  readonly drainWatch: DrainWatch;
  readonly progressWatch: ProgressWatch;
  readonly linkCounters: LinkCounters;
  readonly oldPaths: OldPathWatch;
  readonly services: ServiceWatch;
  readonly clients: ClientWatcher;
  readonly keeper: ClaimKeeper;
  readonly orphans: Orphans;
  /** Undefined if this host does not support channels of kind `ssh`. */
  readonly sshTunnels: SshTunnels | undefined;
  readonly offlineHook: OfflineHook;
  readonly hostDrain: HostDrainWatch;
  /** Undefined if this agent does not host a tracker. */
  readonly hosting: Hosting | undefined;
  readonly health: HostHealth;
  readonly reach: ReachReport;
  readonly devices: DeviceReport;
  readonly unserved: AddressFaultReport;
}

/** Ticks between checks of the host and its surroundings: two seconds. */
const healthTicks = 8;

/** The order matters only where a comment gives a reason. */
export function orderParts(sources: PartSources): PartOrder {
  const { boundPorts, tracking, observer, ipvsEntries, unknownPackets, followSets, barriers } = flowParts(sources);
  const { drains, progress, links, orphans, sshTunnels, offlineHook } = drainParts(sources);
  const { services, answers, claims, hosting, health, devices, unserved } = hostParts(sources);
  return {
    sync: [
      boundPorts,
      // Before `observer`: events must arrive before it lists a new address, or a connection could begin unseen between.
      // Before `ipvsEntries`, which runs only while tracking is on.
      tracking,
      // Before `barriers`, which publish its flows of the state's addresses, and before `drains`, which reads its counts.
      observer,
      ipvsEntries,
      unknownPackets,
      followSets,
      barriers,
      drains,
      sources.oldPaths,
      services,
      sources.clients,
      orphans,
      sshTunnels,
      offlineHook,
      // After `drains`, whose counts it reads.
      sources.hostDrain,
      hosting,
    ],
    watch: [
      services,
      sources.clients,
      claims,
      sources.reach,
      // Before `barriers`: an order can start tracking and ask for a snapshot, whose flows the events must then keep current.
      tracking,
      barriers,
    ],
    tick: [
      health,
      devices,
      services,
      // Before `ipvsEntries`, because a tick can pause or resume tracking.
      tracking,
      unserved,
      sources.hostDrain,
      ipvsEntries,
      new TransferReport(() => sources.publisher.snapshotFlows + sources.followSets.loadedFlows),
    ],
    tickWithRules: [
      boundPorts,
      // Before `progress`, which asks it whether the host translates an address.
      drains,
      progress,
      answers,
      links,
      sources.clients,
      sources.oldPaths,
    ],
  };
}

function flowParts(sources: PartSources) {
  const { own, tracking, observer, ipvsEntries, unknownPackets, followSets, barriers } = sources;
  return {
    boundPorts: repeatedEachTick((state) => own.syncBoundPorts(state)),
    tracking: {
      sync: (state) => tracking.sync(state),
      watch: (order) => tracking.guard(order.heartbeat),
      tick: () => tracking.tick(),
      report() {
        const { report } = tracking;
        return report === undefined ? {} : { tracking: report };
      },
    },
    observer: { sync: (state) => observer.watch(state), isBusy: () => observer.isBehind },
    ipvsEntries: repeatedEachTick((state) => {
      if (tracking.isOn) ipvsEntries.tick(moveStep(state));
    }),
    unknownPackets: { sync: (state) => unknownPackets.watch(state) },
    followSets: {
      sync: (state) => followSets.sync(state.addresses, state.links),
      report: () => ({ loads: followSets.loads() }),
    },
    barriers: {
      sync: (state) => barriers.sync(state.barriers),
      watch: (order) => barriers.sync(order.snapshots ?? [], "order"),
      report: () => ({ barriers: barriers.reports() }),
    },
  } satisfies Record<string, AgentPart>;
}

function drainParts({ drainWatch, progressWatch, linkCounters, orphans, sshTunnels, offlineHook }: PartSources) {
  return {
    drains: {
      sync: (state) => drainWatch.count(state),
      tick: ({ state }) => state !== undefined && drainWatch.count(state),
      report: () => ({ drains: drainWatch.reports() }),
    },
    progress: {
      tick: ({ state }) => state !== undefined && progressWatch.count(drainingAddresses(state)),
      report: () => ({ progress: progressWatch.reports() }),
    },
    links: {
      tick: ({ state }) => state !== undefined && linkCounters.count(state),
      report: () => ({ links: linkCounters.reports() }),
    },
    orphans: { sync: (state) => orphans.sync(state), report: () => ({ loads: orphans.reports() }) },
    sshTunnels: { sync: (state) => sshTunnels?.sync(state.links) },
    offlineHook: { sync: (state) => offlineHook.sync(state.offline), report: () => ({ hooks: offlineHook.reports() }) },
  } satisfies Record<string, AgentPart>;
}

function hostParts({ services, keeper, hosting, offlineHook, health, devices, unserved }: PartSources) {
  return {
    services: {
      sync: (state) => services.sync(state),
      watch: (order) => services.watch(order),
      tick: ({ state }) => services.tick(state),
      report: () => services.reports(),
      isBusy: () => services.isWatching,
    },
    /** Counts the services' answers during a share. `services` reports the counts. */
    answers: { tick: ({ state }) => state !== undefined && services.count(state) },
    claims: {
      watch: (order) => keeper.watch(order),
      report: () => ({ claims: keeper.reports() }),
      isBusy: () => keeper.claims.isBusy,
    },
    hosting: {
      sync: (state) => hosting?.vacate(state.vacate === true, offlineHook.isDone),
      report: () => (hosting === undefined ? {} : { hosting: hosting.report() }),
    },
    health: {
      tick: ({ state, isDue }) => isDue(healthTicks) && health.check(state ?? { fabric: [], addresses: [] }),
      report: () => health.report,
    },
    devices: {
      tick: () => devices.check(),
      report: () => (devices.changed === undefined ? {} : { devices: devices.changed }),
    },
    unserved: {
      tick: ({ desired }) => desired !== undefined && unserved.check(desired),
      report: () => ({ faults: unserved.faults }),
      isBusy: () => unserved.faults.length > 0,
    },
  } satisfies Record<string, AgentPart>;
}

/** A part without a report, which does the same work for a new state and in each tick. */
function repeatedEachTick(sync: (state: AgentState) => void): Required<Pick<AgentPart, "sync" | "tick">> {
  return {
    sync,
    tick({ state }) {
      if (state !== undefined) sync(state);
      return false;
    },
  };
}
