/** Finds how each VRRP instance of keepalived's configuration takes part in its election. Pure. */
import type { IpAddress } from "../../core/flow/address.ts";
import { addressesIn, linesOf, named, type Statement } from "./statements.ts";

export const ownerPriority = 255;
const defaultPriority = 100;
const defaultIntervalMs = 1_000;

export interface Instance {
  readonly name: string;
  readonly place: string;
  /** The interface on which the instance advertises. */
  readonly device?: string | undefined;
  readonly routerId: number;
  /** The addresses in the instance's advertisements, sorted. */
  readonly advertised: readonly IpAddress[];
  /** The configured priority, or NaN if baton can't read it. */
  readonly priority: number;
  /** The instance's priority while all checks succeed. Undefined if no check has a weight. */
  readonly healthyPriority: number | undefined;
  /** As a backup, the instance replaces a master of a lower priority without a delay. */
  readonly preempts: boolean;
  /** The time between two advertisements. */
  readonly intervalMs: number;
  readonly hasHmac: boolean;
  /** The commands that keepalived runs or informs when the instance becomes a backup. */
  readonly backupScripts: readonly string[];
}

/** For each list of checks, the blocks that give a check its default weight. */
const definitions: Readonly<Record<string, readonly string[]>> = {
  track_script: ["vrrp_script"],
  track_process: ["vrrp_track_process"],
  track_bfd: ["bfd_instance"],
  track_file: ["track_file", "vrrp_track_file"],
  track_interface: [],
};

const settingOf = (block: readonly Statement[], keyword: string): string | undefined =>
  named(block, keyword).at(-1)?.words[1];

/** @param root the statements of one keepalived */
export function instancesOf(root: readonly Statement[]): Instance[] {
  const groups = named(root, "vrrp_sync_group");
  return named(root, "vrrp_instance").map(({ place, words: [, name = ""], block }) => {
    const startsAsMaster = settingOf(block, "state") === "MASTER";
    const priority = Number(settingOf(block, "priority") ?? (startsAsMaster ? ownerPriority : defaultPriority));
    const group = groups.find((each) => linesOf(each.block, "group").some(({ words }) => words.includes(name)));
    const hasWeights =
      group === undefined || named(group.block, "sync_group_tracking_weight", "global_tracking").length > 0;
    const gains = hasWeights && priority < ownerPriority ? gainsOf([...(group?.block ?? []), ...block], root) : [];
    const total = gains.reduce((sum, gain) => sum + gain, priority);
    const waits = named(block, "nopreempt").length > 0 || Number(settingOf(block, "preempt_delay") ?? 0) !== 0;
    const scripts = [
      ...named([...block, ...(group?.block ?? [])], "notify", "notify_backup"),
      ...named(linesOf(root, "global_defs"), "notify_fifo_script", "vrrp_notify_fifo_script"),
    ];
    return {
      name,
      place,
      device: settingOf(block, "interface"),
      routerId: Number(settingOf(block, "virtual_router_id")),
      advertised: linesOf(block, "virtual_ipaddress").flatMap(addressesIn).sort(),
      priority,
      healthyPriority: gains.length > 0 ? Math.min(ownerPriority - 1, Math.max(1, total)) : undefined,
      preempts: !waits,
      intervalMs: Math.round(Number(settingOf(block, "advert_int")) * 1_000) || defaultIntervalMs,
      hasHmac: named(block, "auth_hmac").length > 0,
      backupScripts: scripts.flatMap(({ words }) => words[1] ?? []),
    };
  });
}

export function backupScriptsOf(instances: readonly Instance[]): string[] {
  return [...new Set(instances.flatMap(({ backupScripts }) => backupScripts))];
}

/** What each check with a weight adds to the priority while it succeeds. */
function gainsOf(block: readonly Statement[], root: readonly Statement[]): number[] {
  return Object.entries(definitions).flatMap(([list, keywords]) => {
    const checks = new Map(linesOf(block, list).map(({ words: [name, ...options] }) => [name, options]));
    return [...checks].flatMap(([name, options]) => {
      const definition = named(root, ...keywords).find(({ words }) => words[1] === name);
      const words = [...named(definition?.block ?? [], "weight").flatMap((line) => line.words), ...options];
      const isFile = list === "track_file";
      const weight = words.includes("weight") ? Number(words[words.lastIndexOf("weight") + 1]) : Number(isFile);
      if (weight === 0) return [];
      // A file adds its number times the weight. It counts as failed only if that lowers the priority.
      if (isFile || weight < 0) return 0;
      return words.lastIndexOf("reverse") > words.lastIndexOf("noreverse") ? -weight : weight;
    });
  });
}
