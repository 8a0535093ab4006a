/** Finds out whether the kernel's tracking table has room for this host's connections. */
import { formatCount } from "../../core/api/units.ts";
import { crowdedShare, neededEntries } from "../dataplane/agent/tracking-plan.ts";
import { conntrackUsage, openConntrack } from "../kernel/conntrack/conntrack.ts";
import { readForeignTracking } from "../kernel/nftables/tracking-rules.ts";
import { countTcpSockets } from "../kernel/sockets/socket-count.ts";

export interface TrackingShortage {
  readonly found: string;
  readonly next: string;
  /** In the form of sysctl.conf. */
  readonly setting: string;
}

export function trackingShortage(connections: number, max: number): TrackingShortage | undefined {
  // To older kernels, 0 means no limit.
  if (max === 0 || connections <= max * crowdedShare) return undefined;
  const setting = `net.netfilter.nf_conntrack_max=${neededEntries(connections)}`;
  return {
    found: `the kernel's connection table has ${formatCount(max)} entries, which is too small for this host's ${formatCount(connections)} connections`,
    next: `run  baton doctor --fix  here, which sets ${setting}`,
    setting,
  };
}

/**
 * A remap needs an entry for each connection. Floating addresses need none, unless another program's rules track connections.
 * @throws KernelError
 */
export function findTrackingShortage(use: "remaps" | "floating"): TrackingShortage | undefined {
  const usage = conntrackUsage();
  const shortage = usage && trackingShortage(Math.max(usage.count, countTcpSockets() ?? 0), usage.max);
  if (shortage === undefined || use === "remaps") return shortage;
  using netfilter = openConntrack();
  return readForeignTracking(netfilter).needs ? shortage : undefined;
}
