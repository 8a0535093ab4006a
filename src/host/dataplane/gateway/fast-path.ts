/**
 * A gateway's fast path: translates packets at the ingress hook of its two devices, and sends them straight to the next
 * hop. The kernel resolves the neighbour and lowers the time to live.
 *
 * A rule either sends a packet on or leaves it unchanged. So every packet that the fast path does not take meets the rules
 * of gateway-ruleset.ts, which are complete without it: ICMP, fragments, packets with options or extension headers, those
 * that are too long or too old, those to addresses with port mappings, and all that are dropped.
 */
import { type AddressFamily, familyOf, type IpAddress } from "../../../core/flow/address.ts";
import { portTranslations } from "../nft/port-rules.ts";
import { type FamilyWords, familyWords } from "../nft/rule-family.ts";
import type { Chain } from "../nft/table-update.ts";
import { type AddressRange, formatRanges, rangesContain, united } from "./address-ranges.ts";
import { type GatewayNetwork, translatedFamilies } from "./gateway-ruleset.ts";
import { type HostRouting, type NextHop, type NextHops, nextHopsOf, routesMax, type Side } from "./next-hops.ts";

/** Why a family's packets take the normal path. The keys are labels of a metric. */
export const obstacleTexts = {
  off: "fastPath is false in the gateway's configuration",
  refused: "the kernel refused it; it needs the module nft_fwd_netdev",
  unreadable: "the host's network settings can't be read",
  firewall: "another program filters forwarded packets",
  ipsec: "the host has IPsec policies",
  device: "an interface is missing or is no Ethernet interface",
  routing_rules: "the host has routing rules of its own",
  many_routes: `the host has more than ${routesMax} routes`,
  no_route: "no plain route leads to clients through publicDevice, or to the fabric through fabricDevice",
} as const;

export interface Obstacle {
  readonly kind: keyof typeof obstacleTexts;
  /** Names the chain, the device or the kernel's error. */
  readonly detail?: string;
}

export type FastPathHost = Readonly<Record<AddressFamily, HostRouting | Obstacle>>;

export interface FastPathPlan {
  /** Empty if no family can take the fast path. */
  readonly chains: readonly Chain[];
  /** For each family that uses the fast path, the private addresses that it can reach. */
  readonly reach: ReadonlyMap<AddressFamily, readonly AddressRange[]>;
  /** Private addresses that don't answer on the link. */
  readonly silent: readonly IpAddress[];
  /** The kernel may remove a chain with its device, so a device with another index needs a new table. */
  readonly deviceIndexes: readonly number[];
  /** For each family that the gateway translates; undefined if it takes the fast path. */
  readonly obstacles: ReadonlyMap<AddressFamily, Obstacle | undefined>;
}

/** Names of the counters, by the direction of the packets. */
export const fastCounters = { in: "translated_in", out: "translated_out" } as const;

/** The highest there is: ingress filters of other programs see each packet first. */
const priority = 2_147_483_647;

/** No link delivers a longer frame, so a longer packet consists of merged segments. */
const frameMaxBytes = 9_216;

/**
 * `ether type` excludes packets of a VLAN on the device. The kernel evaluates masks of 32 bits and equality without a function
 * call, so the matches for IPv4 read whole words of the header.
 */
const matches = {
  4: {
    isSimple: [
      "ether type ip meta pkttype host",
      "@nh,0,8 0x45", // no options
      "@nh,32,32 & 0x3fff == 0", // no fragment
      "@nh,64,32 & 0xfe000000 != 0", // a time to live above 1
    ].join(" "),
    isData: "ip protocol != icmp",
    isTcp: "ip protocol tcp",
  },
  6: {
    isSimple: "ether type ip6 meta pkttype host ip6 hoplimit > 1",
    isData: "ip6 nexthdr { tcp, udp }",
    isTcp: "ip6 nexthdr tcp",
  },
} as const;

interface Served {
  readonly words: FamilyWords;
  readonly routing: HostRouting;
  readonly hops: NextHops;
}

export function planFastPath(host: FastPathHost, network: GatewayNetwork): FastPathPlan {
  const obstacles = new Map<AddressFamily, Obstacle | undefined>();
  const served: Served[] = [];
  for (const family of translatedFamilies(network.publicPrefixes)) {
    const routing = host[family];
    if ("kind" in routing) {
      obstacles.set(family, routing);
      continue;
    }
    const hops = nextHopsOf(family, routing, network);
    const hasNextHops = hops.toClients.length > 0 && hops.toInstances.length > 0;
    obstacles.set(family, hasNextHops ? undefined : { kind: "no_route" });
    if (hasNextHops) served.push({ words: familyWords[family], routing, hops });
  }
  return {
    chains: chainsOf(served, network),
    reach: new Map(served.map(({ words, hops }) => [words.family, destinationsOf(hops.toInstances)])),
    silent: served.flatMap(({ routing }) => routing.fabric.silent),
    deviceIndexes: served.flatMap(({ routing }) => [routing.public.index, routing.fabric.index]),
    obstacles,
  };
}

export function reaches({ reach }: FastPathPlan, address: IpAddress): boolean {
  return rangesContain(reach.get(familyOf(address)) ?? [], address);
}

function chainsOf(served: readonly Served[], network: GatewayNetwork): Chain[] {
  const sides = served[0]?.routing;
  if (sides === undefined) return [];
  const hook = ({ name }: Side): string => `type filter hook ingress device "${name}" priority ${priority}`;
  return [
    ...served.map((each) => ({ name: each.words.named("to_fabric"), rules: toFabric(each) })),
    { name: "from_public", hook: hook(sides.public), rules: served.flatMap((each) => fromPublic(each, network)) },
    { name: "from_fabric", hook: hook(sides.fabric), rules: served.flatMap(fromFabric) },
  ];
}

function fromPublic({ words, routing, hops }: Served, { accepts }: GatewayNetwork): string[] {
  const { family, saddr, daddr, named } = words;
  const withPorts = [...new Set(portTranslations(family, accepts).map(({ address }) => address))];
  const [only, ...others] = hops.toInstances;
  const send = only && others.length === 0 ? forward(words, only, routing.fabric) : `goto ${named("to_fabric")}`;
  const mtu = Math.min(...hops.toInstances.map((hop) => hop.mtu));
  const translate = [
    ...(withPorts.length === 0 ? [] : [`${daddr} != { ${withPorts.join(", ")} }`]),
    `${saddr} ${formatRanges(destinationsOf(hops.toClients))}`,
    `${daddr} set ${daddr} map @${named("to_private")} counter name ${fastCounters.in} ${send}`,
  ].join(" ");
  return fitting(family, routing.public, mtu).map((match) => `${match} ${translate}`);
}

/** The map has only addresses with a next hop, so the last next hop needs no comparison. */
function toFabric({ words, routing, hops: { toInstances } }: Served): string[] {
  if (toInstances.length === 1) return [];
  return toInstances.map((hop, index) => {
    const match = index === toInstances.length - 1 ? "" : `${words.daddr} ${formatRanges(hop.destinations)} `;
    return `${match}${forward(words, hop, routing.fabric)}`;
  });
}

function fromFabric({ words, routing, hops }: Served): string[] {
  const { family, saddr, daddr, named } = words;
  return hops.toClients.flatMap((hop) =>
    fitting(family, routing.fabric, hop.mtu).map(
      (match) =>
        `${match} ${daddr} ${formatRanges(hop.destinations)} ${saddr} set ${saddr} map @${named("to_public")} ` +
        `counter name ${fastCounters.out} ${forward(words, hop, routing.public)}`,
    ),
  );
}

/**
 * Matches for the packets that may leave by a next hop with this MTU.
 *
 * The kernel merges TCP segments into longer packets (GRO), and nftables can't read the length of the segments. So merged
 * packets pass only if the MTU of the receiving device fits. Some devices accept frames beyond their MTU; a sender of such
 * frames gets its ICMP error from the normal path when it repeats a single segment.
 */
function fitting(family: AddressFamily, from: Side, mtu: number): string[] {
  const { isSimple, isData, isTcp } = matches[family];
  if (from.linkMtu > mtu) return [`${isSimple} ${isData} meta length <= ${mtu}`];
  // The header's field is cheaper to read. It is 0 in merged packets of more than 64 KiB.
  const length = family === 4 ? "ip length" : "meta length";
  return [
    `${isSimple} ${length} <= ${mtu} ${isData}`,
    `meta length > ${Math.max(mtu, frameMaxBytes)} ${isSimple} ${isTcp}`,
  ];
}

/** With several routers, each pair of addresses stays with one of them, as with the kernel's own routing. */
function forward({ ip, saddr, daddr }: FamilyWords, { routers }: NextHop, { name }: Side): string {
  const choices = routers.map((router, index) => `${index} : ${router}`).join(", ");
  const hashed = `jhash ${saddr} . ${daddr} mod ${routers.length} seed 0x1 map { ${choices} }`;
  return `fwd ${ip} to ${routers.length > 1 ? hashed : (routers[0] ?? daddr)} device "${name}"`;
}

function destinationsOf(hops: readonly NextHop[]): readonly AddressRange[] {
  return united(hops.flatMap(({ destinations }) => destinations));
}
