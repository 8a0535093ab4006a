/**
 * keepalived as a mover. baton changes only the priorities in its advertisements. So keepalived keeps its configuration and its
 * virtual servers, may restart, and takes the addresses back if the peers fail.
 */
import {
  heardSets,
  intervalMsOf,
  overlapSets,
  removeVrrpTable,
  sentSet,
  vrrpProtocol,
  vrrpRules,
  vrrpTable,
  vrrpVersions,
} from "../../host/dataplane/floating/vrrp-rules.ts";
import { openConntrack } from "../../host/kernel/conntrack/conntrack.ts";
import { KernelError } from "../../host/kernel/kernel-error.ts";
import { listObjects } from "../../host/kernel/nftables/nft-objects.ts";
import { Nftables } from "../../host/kernel/nftables/nftables.ts";
import { commit } from "../../host/kernel/nftables/set-changes.ts";
import { streamSetKeys } from "../../host/kernel/nftables/set-elements.ts";
import { bypassRenames } from "../../host/kernel/nftables/table-copy.ts";
import { TableWatch } from "../../host/kernel/nftables/table-watch.ts";
import { readDurableFile } from "../../runtime/durable-file.ts";
import { findKeepalived, readKeepalived } from "../keepalived/host-source.ts";
import type { Mover } from "./mover.ts";

const authenticationHeader = 51;
/** A new master's notify script may have to call a provider. */
const takeoverMaxMs = 60_000;
/** This host advertises within one interval, and a backup answers within the next. */
const silentIntervalsMax = 4;
const overlapIntervalsMax = 1.5;
const silenceMinMs = 2_000;

export const keepalived: Mover = {
  kind: "keepalived",
  fallsBack: true,
  remedy: "check that keepalived runs at the peer, and that its track scripts succeed there",
  obstacle() {
    const protocols = rawProtocols();
    const commands = "set mover.drain and mover.resume in the agent's configuration";
    if (protocols.includes(authenticationHeader))
      return {
        found: "keepalived uses auth_type AH, so baton can't lower its priority",
        next: `use auth_type PASS, or ${commands}`,
      };
    if (protocols.includes(vrrpProtocol)) return undefined;
    return {
      found: "keepalived does not run on this host",
      next: `if another program moves the addresses, ${commands}`,
    };
  },
  addresses: () => readKeepalived(findKeepalived()).addresses.map(({ address }) => address),
  drain: async () => setVrrpRules(true),
  takeoverMs() {
    const { isAnswered, overlaps, intervalMs } = readElection();
    if ((isAnswered && !overlaps) || intervalMs === 0) return takeoverMaxMs;
    return Math.max(silenceMinMs, silentIntervalsMax * intervalMs);
  },
  overlapMs() {
    const { overlaps, intervalMs } = readElection();
    return overlaps ? overlapIntervalsMax * intervalMs : 0;
  },
  resume: async () => setVrrpRules(false),
};

/** @throws Error with nft's message */
export function setVrrpRules(isWanted: boolean): void {
  using nftables = new Nftables();
  TableWatch.own(() => nftables.apply(removeVrrpTable + (isWanted ? vrrpRules() : "")));
  if (!isWanted) return;
  using netfilter = openConntrack();
  try {
    const renames = bypassRenames(netfilter, vrrpTable);
    if (renames.length > 0) commit(netfilter, renames, "rename the chains for keepalived");
  } catch (error) {
    // The agent and a command may both set the rules, and a firewall may remove them.
    if (!(error instanceof KernelError && (error.errno === "ENOENT" || error.errno === "EEXIST"))) throw error;
  }
}

/** What the rules have seen. `intervalMs` is the longest one, or 0 if this host has not advertised. */
function readElection(): { isAnswered: boolean; overlaps: boolean; intervalMs: number } {
  using netfilter = openConntrack();
  const { sets } = listObjects(netfilter, vrrpTable);
  const keysOf = (set: string): Uint8Array[] =>
    sets.includes(set) ? Array.from(streamSetKeys(netfilter, vrrpTable, set), (key) => key.slice()) : [];
  return {
    isAnswered: heardSets.flatMap(keysOf).length > 0,
    overlaps: overlapSets.flatMap(keysOf).length > 0,
    intervalMs: Math.max(
      0,
      ...vrrpVersions.flatMap((version) => keysOf(sentSet(version)).map((key) => intervalMsOf(version, key))),
    ),
  };
}

/** The IP protocols for which this network namespace has raw sockets. The kernel lists them in place of the port. */
function rawProtocols(): number[] {
  const text = ["raw", "raw6"].map((name) => readDurableFile(`/proc/self/net/${name}`) ?? "").join("");
  return Array.from(text.matchAll(/^ *\d+: \w+:(\w+)/gm), ([, protocol = ""]) => Number.parseInt(protocol, 16));
}
