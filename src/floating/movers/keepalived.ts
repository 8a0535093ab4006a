/**
 * keepalived as a mover. baton changes only the priorities in its advertisements. So keepalived keeps its configuration and its
 * virtual servers, may restart, and takes the addresses back if the peers fail.
 */
import {
  holdRules,
  holdTable,
  type InstanceSet,
  intervalMsOf,
  outrankedOf,
  type PriorityFloor,
  type PriorityHold,
  reclaimRules,
  reclaimTable,
  removeHoldTable,
  removeReclaimTable,
  removeVrrpTable,
  sentSet,
  vrrpRules,
  vrrpTable,
  vrrpVersions,
} from "../../host/dataplane/floating/vrrp-rules.ts";
import { openConntrack } from "../../host/kernel/conntrack/conntrack.ts";
import { KernelError } from "../../host/kernel/kernel-error.ts";
import type { NetlinkSocket } from "../../host/kernel/netlink/netlink.ts";
import { Nftables } from "../../host/kernel/nftables/nftables.ts";
import { commit } from "../../host/kernel/nftables/set-changes.ts";
import { streamSetKeys } from "../../host/kernel/nftables/set-elements.ts";
import { bypassRenames } from "../../host/kernel/nftables/table-copy.ts";
import { TableWatch } from "../../host/kernel/nftables/table-watch.ts";
import type { KeepalivedAddresses } from "../keepalived/addresses.ts";
import { findKeepalived, readKeepalived } from "../keepalived/host-source.ts";
import type { Trouble } from "../peer-paths.ts";
import { inspectAdvertisements, keepalivedObstacles } from "./keepalived-obstacles.ts";
import type { Mover } from "./mover.ts";

/** A new master's notify script may have to call a provider. */
const takeoverMaxMs = 60_000;
/** This host advertises within one interval, and a backup answers within the next. */
const silentIntervalsMax = 4;
const overlapIntervalsMax = 1.5;
const silenceMinMs = 2_000;
/** A backup preempts after it has ignored this many advertisements. */
const preemptionIntervals = 4;
/** The time in which a new master becomes a backup again. */
const retreatMs = 250;

export const failedCheck: Trouble = {
  found: "a check of keepalived has failed at the peer, which advertises a lower priority",
  next: "repair that peer, or drain with --ignore peer-priority",
};

/** The returned mover reads keepalived's configuration at most once. */
export function keepalivedMover(): Mover {
  let read: KeepalivedAddresses | undefined;
  const config = (): KeepalivedAddresses => (read ??= readKeepalived(findKeepalived()));
  let awaitsPreemption = false;
  return {
    kind: "keepalived",
    fallsBack: true,
    get remedy() {
      const remedy = "check that keepalived runs at the peer, and that its track scripts succeed there";
      return awaitsPreemption
        ? `${remedy}; --ignore peer-priority accepts a priority that a check has lowered`
        : remedy;
    },
    obstacles: (holdsAny) => keepalivedObstacles(config(), holdsAny),
    inspect: (floating) => inspectAdvertisements(config(), floating),
    instances: () => config().instances,
    addresses: () => config().addresses.map(({ address }) => address),
    async drain(_signal, floors) {
      awaitsPreemption = floors.some(({ peers }) => peers === "one-preempting");
      setVrrpRules(true, floors);
    },
    failure: () => (readElection().failure === "none" ? undefined : failedCheck),
    takeoverMs() {
      const { isAnswered, overlaps, intervalMs } = readElection();
      if ((isAnswered && !overlaps) || intervalMs === 0) return takeoverMaxMs;
      return Math.max(silenceMinMs, (silentIntervalsMax + (awaitsPreemption ? preemptionIntervals : 0)) * intervalMs);
    },
    overlapMs() {
      const { overlaps, intervalMs, failure } = readElection();
      if (!overlaps) return 0;
      return failure === "none" ? overlapIntervalsMax * intervalMs : retreatMs;
    },
    resume: async () => setVrrpRules(false),
    prefer(addresses, limitMs) {
      const names = config().addresses.flatMap(({ address, instance }) =>
        addresses.includes(address) ? instance : [],
      );
      const instances = config().instances.filter(
        ({ name, routerId }) => names.includes(name) && Number.isInteger(routerId),
      );
      applyRules(removeReclaimTable + reclaimRules(instances, limitMs));
      return {
        outranked() {
          using netfilter = openConntrack();
          return outrankedOf(instances, (set) => keysIn(netfilter, reclaimTable, set));
        },
        [Symbol.dispose]: () => applyRules(removeReclaimTable),
      };
    },
    hold: setHoldRules,
  };
}

function applyRules(text: string): void {
  using nftables = new Nftables();
  TableWatch.own(() => nftables.apply(text));
}

/** @throws Error with nft's message */
export function setVrrpRules(isWanted: boolean, floors: readonly PriorityFloor[] = []): void {
  applyRules(removeVrrpTable + (isWanted ? vrrpRules(floors) : ""));
  if (isWanted) disableSavedCopies(vrrpTable);
}

/** @throws Error with nft's message */
export function setHoldRules(holds: readonly PriorityHold[]): void {
  applyRules(removeHoldTable + (holds.length > 0 ? holdRules(holds) : ""));
  if (holds.length > 0) disableSavedCopies(holdTable);
}

function disableSavedCopies(table: string): void {
  using netfilter = openConntrack();
  try {
    const renames = bypassRenames(netfilter, table);
    if (renames.length > 0) commit(netfilter, renames, "rename the chains for keepalived");
  } catch (error) {
    // The agent and a command may both set the rules, and a firewall may remove them.
    if (!(error instanceof KernelError && (error.errno === "ENOENT" || error.errno === "EEXIST"))) throw error;
  }
}

/** None if the table is missing. */
function keysIn(netfilter: NetlinkSocket, table: string, set: string): Uint8Array[] {
  try {
    return Array.from(streamSetKeys(netfilter, table, set), (key) => key.slice());
  } catch (error) {
    if (error instanceof KernelError && error.errno === "ENOENT") return [];
    throw error;
  }
}

/** What the rules have seen. */
interface Election {
  /** A peer has become the master of an instance that this host has given up. */
  readonly isAnswered: boolean;
  readonly overlaps: boolean;
  /** Whether a peer's check has failed, and how long ago. */
  readonly failure: "none" | "recent" | "old";
  /** The longest interval between this host's advertisements, or 0 if this host has not advertised. */
  readonly intervalMs: number;
}

export function readElection(): Election {
  using netfilter = openConntrack();
  const keysOf = (set: string): Uint8Array[] => keysIn(netfilter, vrrpTable, set);
  const instancesIn = (set: InstanceSet): string[] => keysOf(set).map(String);
  const heard = instancesIn("heard");
  const age = (): Election["failure"] => (instancesIn("just_failed").length > 0 ? "recent" : "old");
  return {
    isAnswered: instancesIn("mastered").some((instance) => heard.includes(instance)),
    overlaps: instancesIn("overlap").length > 0,
    failure: instancesIn("failed").length > 0 ? age() : "none",
    intervalMs: Math.max(
      0,
      ...vrrpVersions.flatMap((version) => keysOf(sentSet(version)).map((key) => intervalMsOf(version, key))),
    ),
  };
}
