/**
 * Rules that make this host the last choice in all its VRRP instances, of version 2 or 3. Its own advertisements leave with the
 * priority 0, at which a backup takes over even without preemption. Those of other hosts arrive with 255, so this host becomes a
 * backup and stays one while they arrive. A {@link PriorityFloor} makes an exception for a peer with a failed check.
 */

import { familyOf, type IpAddress, ipAddressToBytes } from "../../../core/flow/address.ts";
import { when } from "../nft/matches.ts";
import { bypassOf, finalChainName, padded } from "../nft/saved-copies.ts";

export const vrrpTable = "inet baton_vrrp";
export const vrrpProtocol = 112;
export const vrrpVersions = [2, 3] as const;
type VrrpVersion = (typeof vrrpVersions)[number];
/** The two bytes with the interval, of each advertisement that this host has sent. */
export const sentSet = (version: VrrpVersion): string => `sent_v${version}`;
/** Sets of instances. */
export const instanceSets = [
  /** This host has advertised. */
  "mastered",
  /** Another host has advertised a priority above 1. */
  "heard",
  /** There are two masters, because the rules have hidden the other one's last advertisement. */
  "overlap",
  /** Another host has advertised less than the floor. From then on the ordinary election applies. */
  "failed",
  /** The instance has entered `failed` within the last {@link justFailedMs}. */
  "just_failed",
] as const;
export type InstanceSet = (typeof instanceSets)[number];
export const justFailedMs = 10_000;

export const floorPeers = ["one-preempting", "one", "several"] as const;

/** The lowest priority of an instance's peers while all their checks succeed. */
export interface PriorityFloor {
  readonly routerId: number;
  readonly advertised: readonly IpAddress[];
  readonly priority: number;
  /**
   * How many peers the instance has. To a single peer that preempts, this host advertises `priority` minus one. So that peer takes
   * over only if its checks succeed.
   */
  readonly peers: (typeof floorPeers)[number];
}

export const removeVrrpTable = `add table ${vrrpTable}\ndelete table ${vrrpTable}\n`;

/** An advertisement's bytes from the priority to the checksum. */
const field = "@th,16,48";
const priority = "@th,16,8";
/**
 * A router id is unique only on one link. `th sport` is the version and the id, because nft 1.0.2 can't read its own listing of a set
 * of raw fields.
 */
const incoming = "meta nfproto . iifname . th sport";
const outgoing = "meta nfproto . oifname . th sport";
const bits = [0, 1, 2, 3, 4, 5, 6, 7];
const changesPerBit = 17;

/** Whether these chains of the table change advertisements. The chains of a copy that a firewall has saved and loaded don't. */
export const areInForce = (chains: readonly string[]): boolean => chains.map(finalChainName).includes(padded("output"));

/** Whether these chains of the table were written with a {@link PriorityFloor}. */
export const haveFloors = (chains: readonly string[]): boolean => chains.includes("below_floor");

/** If the bits `mask` of {@link field} are `value`, the bits `flip` change. */
export interface BitChange {
  readonly mask: bigint;
  readonly value: bigint;
  readonly flip: bigint;
}

/**
 * Changes that clear or set the lowest bits of the priority, and keep the checksum right. nftables can't add, and does not know
 * VRRP's checksum. Clearing a bit adds it to the checksum, in ones' complement. So each length of the carry has its own change.
 */
export function priorityChanges(action: "clear" | "set", count: number): BitChange[] {
  const changes: BitChange[] = [];
  for (let bit = 0n; bit < count; bit++) {
    let ones = 1n << (40n + bit);
    for (let carries = 0n; carries < changesPerBit; carries++) {
      const next = 1n << ((8n + bit + carries) % 16n);
      const mask = ones | next;
      // Subtracting is the same with all bits inverted.
      changes.push({ mask, value: action === "clear" ? ones : mask ^ ones, flip: ones ^ next });
      ones = mask;
    }
  }
  return changes;
}

function ruleOf({ mask, value, flip }: BitChange): string {
  const hex = (bits: bigint): string => `0x${bits.toString(16)}`;
  return `${field} & ${hex(mask)} == ${hex(value)} ${field} set ${field} ^ ${hex(flip)}`;
}

const chain = (name: string, ...rules: string[]): string => [`chain ${name} {`, ...rules, "}"].join("\n");

/** The order of the tables at a hook. Each sees the priority that the earlier ones have written. */
const ranks = { noting: "mangle - 2", holding: "mangle - 1", electing: "mangle" } as const;

function atHook(hook: string, rank: keyof typeof ranks, ...rules: string[]): string {
  const type = `type filter hook ${hook} priority ${ranks[rank]}`;
  const bypass = bypassOf({ name: hook });
  return [
    chain(bypass.name, type, ...bypass.rules),
    chain(hook, type, `meta l4proto != ${vrrpProtocol} accept`, ...rules),
  ].join("\n");
}

/** The chain `priority_N` gives an advertisement that priority. */
function priorityChains(values: readonly number[]): string[] {
  const setting = priorityChanges("set", bits.length).map(ruleOf);
  return [
    chain("clear_bits", ...priorityChanges("clear", bits.length).map(ruleOf)),
    ...bits.map((bit) => chain(`set_bit_${bit}`, ...setting.slice(bit * changesPerBit, (bit + 1) * changesPerBit))),
    ...[...new Set(values)].map((value) =>
      chain(
        `priority_${value}`,
        "jump clear_bits",
        ...bits.filter((bit) => (value >> bit) & 1).map((bit) => `jump set_bit_${bit}`),
      ),
    ),
  ];
}

export type InstanceId = Pick<PriorityFloor, "routerId" | "advertised">;

/** An advertisement of the instance matches one of these. The hosts may list the addresses in any order. */
function matchesOf({ routerId, advertised }: InstanceId): string[] {
  const firstIs = (address: IpAddress): string => {
    const bytes = Buffer.from(ipAddressToBytes(address)).subarray(familyOf(address) === 4 ? -4 : 0);
    return `@th,64,${8 * bytes.length} 0x${bytes.toString("hex")}`;
  };
  return (advertised.length > 0 ? advertised.map(firstIs) : ["@th,24,8 0"]).map(
    (match) => `@th,8,8 ${routerId} ${match}`,
  );
}

export function vrrpRules(floors: readonly PriorityFloor[]): string {
  const set = (name: string, type: string, flags = "flags dynamic"): string =>
    `set ${name} { ${type}; size 4096; ${flags}; }`;
  const expiring = `flags dynamic, timeout; timeout ${justFailedMs}ms`;
  const preempting = floors.filter(({ peers }) => peers === "one-preempting");
  // A third host that is drained advertises 1.
  const isBelow = (floor: PriorityFloor): string =>
    `${priority} > ${floor.peers === "several" ? 1 : 0} ${priority} < ${floor.priority}`;
  return [
    `table ${vrrpTable} {`,
    ...vrrpVersions.map((version) => set(sentSet(version), "typeof udp length")),
    ...instanceSets.map((name) =>
      set(name, "type nf_proto . ifname . inet_service", name === "just_failed" ? expiring : undefined),
    ),
    ...priorityChains([0, 1, 254, 255, ...preempting.map((floor) => floor.priority - 1)]),
    ...when(
      floors.length > 0,
      chain(
        "below_floor",
        `${incoming} != @failed add @just_failed { ${incoming} } add @failed { ${incoming} }`,
        // This host has not given way yet. It stays the master, whatever its own priority is.
        `${incoming} @mastered ${incoming} != @heard add @overlap { ${incoming} } goto priority_1`,
        `delete @overlap { ${incoming} }`,
      ),
    ),
    atHook(
      "output",
      "electing",
      ...vrrpVersions.map((version) => `@th,0,8 0x${version}1 add @${sentSet(version)} { @th,32,16 }`),
      `add @mastered { ${outgoing} }`,
      // keepalived stops, or has a fault.
      `${priority} 0 accept`,
      `${outgoing} @failed ${outgoing} @overlap goto priority_254`,
      `${outgoing} @failed accept`,
      ...preempting.flatMap((floor) => matchesOf(floor).map((match) => `${match} goto priority_${floor.priority - 1}`)),
      // Neighbours may have learnt either master. At the priority 1, unlike 0, the other one repeats its gratuitous ARP.
      `${outgoing} @heard goto priority_1`,
      "goto priority_0",
    ),
    atHook(
      "input",
      "electing",
      ...floors.flatMap((floor) => matchesOf(floor).map((match) => `${match} ${isBelow(floor)} goto below_floor`)),
      `${incoming} @failed accept`,
      // A new master advertises before it has the address. This rule drops that first advertisement, so this host keeps the address
      // until the neighbours know the new master.
      `${priority} > 1 ${incoming} != @heard add @heard { ${incoming} } ${incoming} @mastered add @overlap { ${incoming} } drop`,
      `delete @overlap { ${incoming} }`,
      "goto priority_255",
    ),
    "}\n",
  ].join("\n");
}

export const reclaimTable = "inet baton_reclaim";
export const removeReclaimTable = `add table ${reclaimTable}\ndelete table ${reclaimTable}\n`;

/** The priorities that keepalived has really advertised during a reclaim: at this host, and at the peers. */
const notedSets = { output: "own", input: "others" } as const;
/** An element is the address family, the bytes with the version and the router id, and those with the priority and the count. */
const noted = { key: "meta nfproto . th sport . th dport", offsets: { family: 0, routerId: 5, priority: 8 } } as const;
/** The values of `meta nfproto`. */
const familyNumbers = { 4: 2, 6: 10 } as const;

/**
 * The reverse of {@link vrrpRules}: this host wins the elections of these instances, even without preemption. The rules lose their
 * effect after `lastingMs`, so a killed command does no harm.
 * @param instances empty: all
 */
export function reclaimRules(instances: readonly InstanceId[], lastingMs: number): string {
  const matches = instances.length > 0 ? instances.flatMap(matchesOf) : [""];
  const rewrite = (hook: string, value: number): string =>
    chain(
      hook,
      `type filter hook ${hook} priority ${ranks.electing}`,
      ...matches.map((match) => `meta l4proto @lasting ${match} ${priority} > 0 goto priority_${value}`),
    );
  return [
    `table ${reclaimTable} {`,
    `set lasting { type inet_proto; flags timeout; elements = { ${vrrpProtocol} timeout ${lastingMs}ms }; }`,
    ...priorityChains([0, 255]),
    ...Object.entries(notedSets).flatMap(([hook, set]) => [
      `set ${set} { type nf_proto . inet_service . inet_service; size 4096; flags dynamic; }`,
      chain(
        `note_${set}`,
        `type filter hook ${hook} priority ${ranks.noting}`,
        `meta l4proto @lasting ${priority} > 0 add @${set} { ${noted.key} }`,
      ),
    ]),
    rewrite("input", 0),
    rewrite("output", 255),
    "}\n",
  ].join("\n");
}

/** An instance that stays at this host while keepalived gives it at least this priority. */
export type PriorityHold = Pick<PriorityFloor, "routerId" | "advertised" | "priority">;

/**
 * The instances in which a peer has advertised more than this host during a reclaim, each with this host's priority.
 * @param keysOf returns the elements of a set of {@link reclaimTable}
 */
export function outrankedOf(instances: readonly InstanceId[], keysOf: (set: string) => Uint8Array[]): PriorityHold[] {
  const { offsets } = noted;
  const [own, others] = [keysOf(notedSets.output), keysOf(notedSets.input)];
  return instances.flatMap(({ routerId, advertised }) => {
    const families: number[] = advertised.map((address) => familyNumbers[familyOf(address)]);
    const highestIn = (keys: readonly Uint8Array[]): number =>
      keys
        .filter((key) => key[offsets.routerId] === routerId)
        .filter((key) => families.length === 0 || families.includes(key[offsets.family] ?? 0))
        .reduce((highest, key) => Math.max(highest, key[offsets.priority] ?? 0), 0);
    const priority = highestIn(own);
    return priority > 0 && highestIn(others) > priority ? { routerId, advertised, priority } : [];
  });
}

export const holdTable = "inet baton_hold";
export const removeHoldTable = `add table ${holdTable}\ndelete table ${holdTable}\n`;

/**
 * This host advertises 254 in these instances, so no peer preempts. If a check lowers its priority, that leaves unchanged, and the
 * ordinary election applies.
 */
export function holdRules(holds: readonly PriorityHold[]): string {
  const rules = holds.flatMap((hold) =>
    matchesOf(hold).map((match) => `${match} ${priority} >= ${hold.priority} goto priority_254`),
  );
  return [`table ${holdTable} {`, ...priorityChains([254]), atHook("output", "holding", ...rules), "}\n"].join("\n");
}

/** The time between advertisements, from an element of {@link sentSet}. */
export function intervalMsOf(version: VrrpVersion, [high = 0, low = 0]: Uint8Array): number {
  return version === 2 ? low * 1_000 : (((high & 0xf) << 8) | low) * 10;
}
