/** What connection events need from this host's kernel. */

import type { ConnectionHost } from "../../src/agent/connections/connection-events.ts";
import type { Tracking } from "../../src/agent/flows/tracking.ts";
import type { HostHealth } from "../../src/agent/host-health.ts";
import { accounting } from "../../src/agent/kernel/host-tracking.ts";
import type { KernelState } from "../../src/agent/kernel/kernel-state.ts";
import type { IpAddress } from "../../src/core/flow/address.ts";
import { readIpvsLayout } from "../../src/floating/ipvs/listing.ts";
import { bypassesTracking } from "../../src/host/dataplane/nft/virtual-services.ts";
import { openConntrack, readConntrack, readConntracks } from "../../src/host/kernel/conntrack/conntrack.ts";
import { networkIdentity } from "../../src/host/kernel/network-identity.ts";
import { listTcpListeners, openSockDiag } from "../../src/host/kernel/sockets/sock-diag.ts";
import { readSysctl } from "../../src/host/kernel/sysctl.ts";
import type { Logger } from "../../src/runtime/log.ts";
import type { ClusterFloating } from "./cluster-floating.ts";

interface HostSources {
  readonly kernel: KernelState;
  readonly floating: ClusterFloating;
  readonly log: Logger;
}

export function connectionHost(
  { kernel, floating, log }: HostSources,
  { tracking, health }: { tracking(): Tracking; health(): HostHealth },
  resources: AsyncDisposableStack,
): ConnectionHost & { isBypassed(): boolean } {
  const conntrack = resources.use(openConntrack());
  const sockets = resources.use(openSockDiag());
  let prepared = "";
  let tracked: readonly IpAddress[] = [];
  const floatingAddresses = () => floating.agent.addresses.map(({ address }) => address);
  const isBypassed = (): boolean => {
    const ipvs = readIpvsLayout([...kernel.ipvsAddresses(), ...floatingAddresses()]);
    return ipvs !== undefined && bypassesTracking(ipvs.services, ipvs.isTracked);
  };
  return {
    kernel: networkIdentity(),
    readEvents: () => tracking().readEvents(),
    isSubscribed: () => tracking().isOn,
    isTracking: () => tracking().isOn && health().report.untracked?.length === 0 && !isBypassed(),
    isBypassed,
    countsTraffic: () => readSysctl(accounting.path) === accounting.value,
    readEntry: (record) => readConntrack(conntrack, record),
    readEntries: (records) => readConntracks(conntrack, records),
    listenerPorts() {
      try {
        return new Set(listTcpListeners(sockets).map(({ localPort }) => localPort));
      } catch (error) {
        log.warn({ error }, "could not list the listeners, so the direction of some connections stays unknown");
        return new Set();
      }
    },
    monotonicOriginMs: Number(process.hrtime.bigint()) / 1e6 - performance.now(),
    prepare(events) {
      const needs = events && { ...events, floating: floatingAddresses() };
      const wanted = JSON.stringify(needs) ?? "";
      if (wanted === prepared) return false;
      try {
        kernel.tracking.connectionEvents = needs;
        kernel.retrack();
      } catch (error) {
        log.warn({ error }, "could not prepare connection tracking for connection events");
        return false;
      }
      const before = tracked;
      prepared = wanted;
      tracked = needs?.floating ?? [];
      return tracked.some((address) => !before.includes(address));
    },
  };
}
