/**
 * The gateway's nftables table, which translates statelessly between public and private addresses.
 *
 * A {@link GatewayTable} has rules, which seldom change, and three collections of addresses, in which a remap changes
 * single elements. {@link renderTable} writes the complete table, whatever the kernel holds. {@link renderChange}
 * writes only the differences, so a flip costs the same with one mapping and with ten thousand. Both render one
 * transaction, and neither replaces a base chain: between an old and a new chain at the same hook, a packet could be
 * translated by one chain and then dropped by the other because it is already translated.
 *
 * Each family has its own rules and collections. The names of those for IPv6 end in `_ipv6`.
 */
import {
  type AddressFamily,
  addressFamilies,
  familyOf,
  formatPrefix,
  type IpAddress,
  type Prefix,
  prefixesOf,
} from "../../../core/flow/address.ts";
import type { Accept, GatewayState } from "../../../core/node/state.ts";
import {
  errorFromFabric,
  errorMayLeave,
  errorsFromPublic,
  errorsToPublic,
  errorToPort,
  quotesPacket,
} from "../nft/icmp-errors.ts";
import type { GuardedDevices } from "../nft/ipv6-forwarding.ts";
import { defaultMarkMask, formatMark, hairpinMark } from "../nft/mark.ts";
import { logGroups, tableName } from "../nft/names.ts";
import { portsToPrivate, portTranslations } from "../nft/port-rules.ts";
import { type FamilyWords, familyWords } from "../nft/rule-family.ts";
import { bypassOf } from "../nft/saved-copies.ts";
import { noObjects, renderUpdate } from "../nft/table-update.ts";
import { probeSourceOf } from "../packets/probe-source.ts";
import { proofSnapBytes } from "../packets/proof.ts";
import { type MapChange, type Translations, translationChange } from "./gateway-translations.ts";

/** Maximum number of elements in each translation map. */
export const mappingsMax = 65_536;
/** Maximum number of retiring accepts. */
export const retiringMax = 1_024;

/** Proof packets that are logged per second. The limit keeps forged ones from filling the log socket. */
const proofsPerSecond = 2_000;
const proofsBurst = 500;

/** The host's devices that the rules refer to. */
export interface GatewayDevices {
  readonly publicDevice: string;
  readonly fabricDevice: string;
  /**
   * Those of the two devices on which baton has enabled forwarding. Only baton's own packets may be forwarded there.
   */
  readonly guardedDevices: readonly string[];
  /** The same for IPv6; none by default. */
  readonly guardedIpv6?: GuardedDevices;
}

/** What the rules need of a state. */
export type GatewayNetwork = Pick<GatewayState, "fabric" | "publicPrefixes" | "probeSource" | "accepts">;

export class GatewayTable implements Translations {
  /** Commands that write all chains, one per line. */
  readonly rules: string;
  readonly state: Pick<GatewayState, "mappings" | "accepts">;
  readonly removed: ReadonlySet<IpAddress>;
  /** Private addresses whose translation is about to be removed. Their packets are counted. */
  readonly retiring: ReadonlySet<IpAddress>;
  /** Undefined if the gateway has no state. */
  readonly network: GatewayNetwork | undefined;

  constructor(rules: string, { state, removed }: Translations, network?: GatewayNetwork) {
    this.rules = rules;
    this.network = network;
    this.state = state;
    this.removed = removed;
    this.retiring = new Set(this.accepts.flatMap((accept) => (accept.retiring ? [accept.private] : [])));
  }

  /** Public address → private address, for packets from the public side. */
  get toPrivate(): ReadonlyMap<IpAddress, IpAddress> {
    return new Map(this.state.mappings.map((mapping) => [mapping.address, mapping.private]));
  }

  /** Private address → public address, for packets towards the public side. */
  get toPublic(): ReadonlyMap<IpAddress, IpAddress> {
    return new Map([...this.accepts, ...this.state.mappings].map((entry) => [entry.private, entry.address]));
  }

  /** Those that the gateway has not removed. */
  get accepts(): readonly Accept[] {
    return this.state.accepts.filter((accept) => !(accept.retiring && this.removed.has(accept.private)));
  }
}

/** Descriptions of the table's counters, for operators. */
export const gatewayCounters = {
  translated_in: "packets translated towards the fabric",
  forwarded_in: "packets that the host has forwarded from the public side",
  translated_out: "packets translated towards the public side",
  dropped_spoofed: "packets from the public side with a source address of the fabric",
  dropped_unmapped: "packets to a public address without a mapping",
  dropped_bypass: "packets from the public side to a private address",
  dropped_leak: "packets to the public side from a private address without a mapping",
  dropped_closed: "packets that arrived before the gateway had a state",
  dropped_foreign: "packets that this host would not forward without baton",
  proofs_returned: "test packets of a channel that came back",
} as const;
export type GatewayCounter = keyof typeof gatewayCounters;

/** Without a public IPv6 prefix, a gateway leaves IPv6 packets alone. */
export function translatedFamilies(publicPrefixes: readonly Prefix[]): readonly AddressFamily[] {
  return prefixesOf(6, publicPrefixes).length > 0 ? addressFamilies : [4];
}

/** Returns the table for a state. `removed` contains retiring accepts that the gateway has already removed. */
export function gatewayTable(
  devices: GatewayDevices,
  state: GatewayState,
  removed: ReadonlySet<IpAddress>,
): GatewayTable {
  return new GatewayTable(renderRules(devices, { open: true, ...state }), { state, removed }, state);
}

/** The table of a gateway without a state: nothing is forwarded between its devices. */
export function closedTable(devices: GatewayDevices, publicPrefixes: readonly Prefix[]): GatewayTable {
  const rules = renderRules(devices, { open: false, fabric: [], accepts: [], publicPrefixes, probeSource: undefined });
  return new GatewayTable(rules, { state: { mappings: [], accepts: [] }, removed: new Set() });
}

/** Renders a transaction that writes the complete table, whatever the kernel holds. */
export function renderTable(table: GatewayTable): string {
  return [
    definitions,
    table.rules,
    ...addressFamilies.flatMap((family) =>
      collections.map(({ kind, name }) => `flush ${kind} ${tableName} ${familyWords[family].named(name)}`),
    ),
    ...addElements("to_private", [...table.toPrivate]),
    ...addElements("to_public", [...table.toPublic]),
    ...addElements("translated", [...table.toPublic.keys()]),
    ...addElements("retiring", [...table.retiring]),
    "",
  ].join("\n");
}

/** Renders a transaction that changes `previous` into `next`; empty if they are equal. */
export function renderChange(previous: GatewayTable, next: GatewayTable): string {
  const { toPrivate, toPublic } = translationChange(previous, next);
  const lines = [
    ...(previous.rules === next.rules ? [] : [next.rules]),
    ...changeMap("to_private", toPrivate),
    ...changeMap("to_public", toPublic),
    ...deleteElements("translated", toPublic.deleted),
    ...addElements(
      "translated",
      toPublic.added.map(([own]) => own),
    ),
    ...changeSet("retiring", previous.retiring, next.retiring),
  ];
  return lines.length === 0 ? "" : `${lines.join("\n")}\n`;
}

/** Commands that remove the table. They add it first, because deleting a missing table fails. */
export const removeTable = `add table ${tableName}\ndelete table ${tableName}\n`;

/** In a saved copy of the table, these chains must not translate: the mappings may have changed since. */
export const bypassedChains: readonly string[] = ["from_public", "from_fabric", "to_public_side"].flatMap((chain) =>
  addressFamilies.map((family) => familyWords[family].named(chain)),
);

/** Commands that replace the table by one that has only the bypasses. */
export const startTable: string =
  removeTable +
  renderUpdate(
    tableName,
    { chains: bypassedChains.map((name) => bypassOf({ name })), sets: new Map(), counters: [] },
    noObjects,
  );

const chains = [
  "prerouting",
  "from_public",
  "errors_from_public",
  "from_fabric",
  "hairpin",
  "forward",
  "postrouting",
  "to_public_side",
  "errors_to_public",
] as const;
type ChainName = (typeof chains)[number];

/** `postrouting` runs after the host's own source NAT, so it sees the final source address. */
const hooks: Readonly<Partial<Record<ChainName, string>>> = {
  prerouting: "prerouting priority raw",
  forward: "forward priority filter",
  postrouting: "postrouting priority srcnat + 100",
};

const collections = [
  { kind: "map", name: "to_private", options: `size ${mappingsMax}` },
  { kind: "map", name: "to_public", options: `size ${mappingsMax}` },
  // The keys of to_public. Kernels before 6.5 refuse rules that look up a map as if it were a set.
  { kind: "set", name: "translated", options: `size ${mappingsMax}` },
  { kind: "set", name: "retiring", options: `size ${retiringMax}; counter` },
] as const;

const definitions = [
  `add table ${tableName}`,
  ...collections.flatMap(({ kind, name, options }) =>
    Object.values(familyWords).map(({ named, addressType }) => {
      const type = kind === "map" ? `${addressType} : ${addressType}` : addressType;
      return `add ${kind} ${tableName} ${named(name)} { type ${type}; ${options}; }`;
    }),
  ),
  ...Object.keys(gatewayCounters).map((name) => `add counter ${tableName} ${name}`),
  ...chains.flatMap((chain) => [
    `add chain ${tableName} ${chain}${chain in hooks ? ` { type filter hook ${hooks[chain]}; policy accept; }` : ""}`,
    `add chain ${tableName} ${familyWords[6].named(chain)}`,
  ]),
].join("\n");

const clearMark = `meta mark set meta mark & ${formatMark(~defaultMarkMask)}`;
const isHairpin = `meta mark & ${formatMark(defaultMarkMask)} == ${formatMark(hairpinMark)}`;

type RuleInput = { readonly open: boolean; readonly probeSource: IpAddress | undefined } & Pick<
  GatewayState,
  "fabric" | "publicPrefixes" | "accepts"
>;

function renderRules(devices: GatewayDevices, input: RuleInput): string {
  const ipv4 = rulesOf(familyWords[4], devices, input);
  const ipv6 = translatedFamilies(input.publicPrefixes).includes(6)
    ? rulesOf(familyWords[6], devices, input)
    : undefined;
  const write = (chain: string, rules: readonly string[]) => [
    `flush chain ${tableName} ${chain}`,
    ...rules.map((rule) => `add rule ${tableName} ${chain} ${rule}`),
  ];
  return chains
    .flatMap((chain) => {
      const dispatch =
        ipv6 !== undefined && chain in hooks ? [`meta nfproto ipv6 goto ${familyWords[6].named(chain)}`] : [];
      return [
        ...write(chain, [...dispatch, ...ipv4[chain]]),
        ...write(familyWords[6].named(chain), ipv6?.[chain] ?? []),
      ];
    })
    .join("\n");
}

function rulesOf(words: FamilyWords, devices: GatewayDevices, input: RuleInput): Record<ChainName, readonly string[]> {
  const { saddr, daddr, named, family } = words;
  const fabric = prefixesOf(family, input.fabric).map(formatPrefix);
  const publicPrefixes = prefixesOf(family, input.publicPrefixes).map(formatPrefix);
  const probe = input.probeSource === undefined ? undefined : probeSourceOf(family, input.probeSource);
  const inside = probe === undefined ? fabric : [...fabric, probe];
  const ports = portTranslations(family, input.accepts);
  const toInstance = [
    `${quotesPacket(family)} jump ${named("errors_from_public")}`,
    ...portsToPrivate(words, ports, "notrack counter name translated_in accept"),
    // If the map has no entry, the rule ends here and its other statements are not executed.
    `${daddr} set ${daddr} map @${named("to_private")} notrack counter name translated_in accept`,
  ];
  return {
    prerouting: [
      `iifname "${devices.publicDevice}" goto ${named("from_public")}`,
      `iifname "${devices.fabricDevice}" goto ${named("from_fabric")}`,
    ],
    from_public: [
      ...when(inside, (set) => `${saddr} ${set} ${drop("dropped_spoofed")}`),
      ...toInstance,
      ...when(publicPrefixes, (set) => `${daddr} ${set} fib daddr type != local ${drop("dropped_unmapped")}`),
      ...when(inside, (set) => `${daddr} ${set} fib daddr type != local ${drop("dropped_bypass")}`),
    ],
    errors_from_public: [
      ...ports.map((port) => errorToPort(port, "counter name translated_in")),
      ...errorsFromPublic(family, "counter name translated_in"),
    ],
    from_fabric: [
      ...(probe === undefined ? [] : proofRules(words, probe)),
      `${saddr} @${named("translated")} notrack`,
      errorFromFabric(family),
      ...when(publicPrefixes, (set) => `${daddr} ${set} ${saddr} @${named("translated")} goto ${named("hairpin")}`),
    ],
    // An instance sends to a public address. The source changes after routing, where no reverse-path filter sees it.
    hairpin: [`${clearMark} | ${formatMark(hairpinMark)}`, ...toInstance, clearMark],
    forward: input.open ? guardRules(words, devices, fabric) : closedRules(words, devices),
    postrouting: [
      `oifname "${devices.publicDevice}" goto ${named("to_public_side")}`,
      `iifname "${devices.publicDevice}" counter name forwarded_in accept`,
      `iifname "${devices.fabricDevice}" ${isHairpin} counter name forwarded_in goto ${named("to_public_side")}`,
    ],
    to_public_side: [
      `${saddr} @${named("retiring")}`,
      `${quotesPacket(family)} jump ${named("errors_to_public")}`,
      `${saddr} set ${saddr} map @${named("to_public")} counter name translated_out accept`,
      ...when(inside, (set) => `${saddr} ${set} ${drop("dropped_leak")}`),
    ],
    errors_to_public: errorsToPublic(
      family,
      inside.length === 0 ? undefined : setOf(inside),
      "counter name translated_out",
    ),
  };
}

function proofRules(words: FamilyWords, probe: IpAddress): readonly string[] {
  const { daddr } = words;
  const limit = `limit rate ${proofsPerSecond}/second burst ${proofsBurst} packets`;
  return [
    `${daddr} ${probe} ${limit} log group ${logGroups.proofAtGateway} snaplen ${proofSnapBytes}`,
    `${daddr} ${probe} ${drop("proofs_returned")}`,
  ];
}

function closedRules(words: FamilyWords, devices: GatewayDevices): readonly string[] {
  const { isFamily } = words;
  return [
    `iifname "${devices.publicDevice}" oifname "${devices.fabricDevice}" ${isFamily} ${drop("dropped_closed")}`,
    `iifname "${devices.fabricDevice}" oifname "${devices.publicDevice}" ${isFamily} ${drop("dropped_closed")}`,
  ];
}

/**
 * Forwarding was disabled on these devices before baton enabled it, so these rules drop all other forwarded packets.
 */
function guardRules(words: FamilyWords, devices: GatewayDevices, fabric: readonly string[]): readonly string[] {
  const { saddr, daddr, named, family } = words;
  const guarded = family === 4 ? devices.guardedDevices : (devices.guardedIpv6 ?? []);
  const rules = (guarded === "all" ? [devices.publicDevice, devices.fabricDevice] : guarded).flatMap((device) => {
    if (device === devices.fabricDevice)
      return [
        `iifname "${device}" oifname "${devices.publicDevice}" ${saddr} @${named("translated")} accept`,
        ...when(fabric, (set) => `iifname "${device}" oifname "${devices.publicDevice}" ${errorMayLeave(family, set)}`),
        `iifname "${device}" ${isHairpin} accept`,
        foreign(words, device),
      ];
    return [
      ...when(fabric, (set) => `iifname "${device}" oifname "${devices.fabricDevice}" ${daddr} ${set} accept`),
      foreign(words, device),
    ];
  });
  return guarded === "all" ? [...rules, drop("dropped_foreign")] : rules;
}

function foreign(words: FamilyWords, device: string): string {
  const { isFamily } = words;
  return `iifname "${device}" ${isFamily} ${drop("dropped_foreign")}`;
}

function changeMap(map: string, { deleted, added }: MapChange): readonly string[] {
  return [...deleteElements(map, deleted), ...addElements(map, added)];
}

function changeSet(set: string, previous: ReadonlySet<IpAddress>, next: ReadonlySet<IpAddress>): readonly string[] {
  const removed: IpAddress[] = [];
  const added: IpAddress[] = [];
  for (const key of previous.keys()) if (!next.has(key)) removed.push(key);
  for (const key of next.keys()) if (!previous.has(key)) added.push(key);
  return [...deleteElements(set, removed), ...addElements(set, added)];
}

/** An element of a set, or a key of a map with its value. */
type Element = IpAddress | readonly [IpAddress, IpAddress];

function addElements(name: string, elements: readonly Element[]): readonly string[] {
  return elementCommands("add", name, elements);
}

function deleteElements(name: string, keys: readonly IpAddress[]): readonly string[] {
  return elementCommands("delete", name, keys);
}

/** Commands for the collections of both families with this name. */
function elementCommands(verb: "add" | "delete", name: string, elements: readonly Element[]): readonly string[] {
  const texts: Record<AddressFamily, string[]> = { 4: [], 6: [] };
  for (const element of elements)
    if (typeof element === "string") texts[familyOf(element)].push(element);
    else texts[familyOf(element[0])].push(element.join(" : "));
  return addressFamilies.flatMap((family) =>
    when(texts[family], (set) => `${verb} element ${tableName} ${familyWords[family].named(name)} ${set}`),
  );
}

function drop(counter: GatewayCounter): string {
  return `counter name ${counter} drop`;
}

/** Omits the rule if the set is empty, because nft does not accept an empty set. */
function when(entries: readonly string[], rule: (set: string) => string): readonly string[] {
  return entries.length === 0 ? [] : [rule(setOf(entries))];
}

function setOf(entries: readonly string[]): string {
  return `{ ${entries.join(", ")} }`;
}
