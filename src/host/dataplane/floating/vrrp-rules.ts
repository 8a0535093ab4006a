/**
 * Rules that make this host the last choice in all its VRRP instances, of version 2 or 3. Its own advertisements leave with the
 * priority 0, at which a backup takes over even without preemption. Those of other hosts arrive with 255, so this host becomes a
 * backup and stays one while they arrive.
 */
import { bypassOf, finalChainName, padded } from "../nft/saved-copies.ts";

export const vrrpTable = "inet baton_vrrp";
export const vrrpProtocol = 112;
export const vrrpVersions = [2, 3] as const;
type VrrpVersion = (typeof vrrpVersions)[number];
/** The two bytes with the interval, of each advertisement that this host has sent. */
export const sentSet = (version: VrrpVersion): string => `sent_v${version}`;
const families = ["ipv4", "ipv6"] as const;
/** The instances in which another host has advertised a priority above 1. */
export const heardSets: readonly string[] = families.map((family) => `heard_${family}`);
/** The instances that have two masters, because the rules have dropped the other one's last advertisement. */
export const overlapSets: readonly string[] = families.map((family) => `overlap_${family}`);

export const removeVrrpTable = `add table ${vrrpTable}\ndelete table ${vrrpTable}\n`;

/** An advertisement's bytes from the priority to the checksum. */
const field = "@th,16,48";
const routerId = "@th,8,8";
/** nft 1.0.2 can't read its own listing of a set of raw fields. So the sets take their types from named fields of the same size. */
const keyOfBits = { 8: "ip ttl", 16: "udp length" } as const;

/** False for the chains of a saved copy, which changes no packet. */
export const areInForce = (chains: readonly string[]): boolean => chains.map(finalChainName).includes(padded("output"));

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
export function priorityChanges(action: "clear" | "set", bits: number): BitChange[] {
  const changes: BitChange[] = [];
  for (let bit = 0n; bit < bits; bit++) {
    let ones = 1n << (40n + bit);
    for (let carries = 0n; carries <= 16n; carries++) {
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

export function vrrpRules(): string {
  const set = (name: string, key: string): string => `set ${name} { typeof ${key}; size 4096; flags dynamic; }`;
  const chain = (name: string, ...rules: string[]): string => [`chain ${name} {`, ...rules, "}"].join("\n");
  const atHook = (hook: string, ...rules: string[]): string => {
    const [type, bypass] = [`type filter hook ${hook} priority mangle`, bypassOf({ name: hook })];
    return [
      chain(bypass.name, type, ...bypass.rules),
      chain(hook, type, `meta l4proto != ${vrrpProtocol} accept`, ...rules),
    ].join("\n");
  };
  const isFirstOf = (heard: string): string => `@th,16,8 > 1 ${routerId} != ${heard} add ${heard} { ${routerId} }`;
  const each = (rule: (family: string) => string): string[] =>
    families.map((family) => `meta nfproto ${family} ${rule(family)}`);
  return [
    `table ${vrrpTable} {`,
    ...vrrpVersions.map((version) => set(sentSet(version), keyOfBits[16])),
    ...[...heardSets, ...overlapSets, "mastered"].map((name) => set(name, keyOfBits[8])),
    chain("priority_one", ...priorityChanges("set", 1).map(ruleOf)),
    atHook(
      "output",
      ...priorityChanges("clear", 8).map(ruleOf),
      ...vrrpVersions.map((version) => `@th,0,8 0x${version}1 add @${sentSet(version)} { @th,32,16 }`),
      `add @mastered { ${routerId} }`,
      // Neighbours may have learnt either master. At the priority 1, unlike 0, the other one repeats its gratuitous ARP.
      ...each((family) => `${routerId} @heard_${family} goto priority_one`),
    ),
    atHook(
      "input",
      // A new master advertises before it has the address. Without that packet, this host keeps it until the neighbours know.
      ...each(
        (family) =>
          `${isFirstOf(`@heard_${family}`)} ${routerId} @mastered add @overlap_${family} { ${routerId} } drop`,
      ),
      ...each((family) => `delete @overlap_${family} { ${routerId} }`),
      ...priorityChanges("set", 8).map(ruleOf),
    ),
    "}\n",
  ].join("\n");
}

/** The time between advertisements, from an element of {@link sentSet}. */
export function intervalMsOf(version: VrrpVersion, [high = 0, low = 0]: Uint8Array): number {
  return version === 2 ? low * 1_000 : (((high & 0xf) << 8) | low) * 10;
}
