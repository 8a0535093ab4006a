/**
 * The fast path: forwards packets of followed connections from the ingress hook of the holder's device, before routing
 * and before every other hook. It is faster, and no firewall or routing rule of the host can drop or divert these
 * packets.
 *
 * It takes only packets of flows that the trackers know. All others take the path of holder-rules.ts: handshakes, unknown
 * packets, fragments, and packets with IP options or extension headers. Both paths translate, count and decide the same.
 * The packets leave by the device on which they arrived, so they fit. The kernel resolves the neighbour and lowers the
 * time to live.
 *
 * Links whose rules would be equal share a *lane*: a few rules, which first test whether the packet has one of the lane's addresses.
 * So no packet reaches the flows that a former member of a pool has left behind.
 */

import {
  type AddressFamily,
  familyOf,
  formatPrefix,
  type IpAddress,
  outermostPrefixes,
  type Prefix,
  prefixesOf,
} from "../../../core/flow/address.ts";
import type { Protocol } from "../../../core/flow/flow.ts";
import { fnv1a32 } from "../../../core/flow/shard.ts";
import { type AgentState, type Link, type LinkId, servedAtPeer } from "../../../core/node/state.ts";
import { counterName, ofLinksSize, setName } from "../nft/names.ts";
import { oneOf } from "../nft/one-of.ts";
import { forStayingPorts } from "../nft/port-rules.ts";
import { type FamilyWords, wordsOf } from "../nft/rule-family.ts";
import type { Chain, Elements, TableContent } from "../nft/table-update.ts";
import { absentDevice } from "./agent-host.ts";
import { followedPorts } from "./followed-ports.ts";
import type { RuleScope } from "./rule-scope.ts";

export const fastTableName = "netdev baton";
/** More exceptions would cost each packet more than the fast path saves. */
export const exceptionsMax = 64;

/** How this host's main routing table leads to the outside. */
export interface EgressRoute {
  /**
   * Device and next hops of the default route. A next hop whose link-layer address the kernel has not learnt is left out, unless
   * that applies to all of them. The agent uses it within two seconds after the kernel has learnt it. A changed default route
   * applies within about 25 ms.
   */
  readonly device: string;
  readonly gateways: readonly IpAddress[];
  /** Destinations with routes of their own. */
  readonly exceptions: readonly Prefix[];
}

const noEgressRouteTexts = {
  "no gateway": "the target has no default route through gateways on one interface",
  "small MTU": "the target's default route has a smaller MTU than its interface",
  "own rules": "the target has routing rules of its own",
  "many routes": `the target has more than ${exceptionsMax} routes beside its default route`,
} as const;

export type NoEgressRoute = keyof typeof noEgressRouteTexts;

export interface FastPathHost {
  /** `off`: the agent's configuration says so. `unsupported`: the kernel refuses its rules. */
  readonly use: "on" | "off" | "unsupported";
  /** For each family in use: the route, or why the fast path can't take it. */
  readonly egressRoutes: ReadonlyMap<AddressFamily, EgressRoute | NoEgressRoute>;
}

const priority = -300;
/**
 * With a size the kernel would allocate all buckets at once, and with the flag `dynamic` it would visit all elements every
 * second. The set of the same name in the main table limits the size.
 */
const flowSet = ({ addressType }: FamilyWords): string =>
  `type ${addressType} . ${addressType} . inet_service . inet_service`;

/** `isSimple` matches packets for which `fwd` does everything that the normal path does. */
const families = {
  4: { carries: "ip protocol", isSimple: "ip hdrlength 5 ip frag-off & 0x3fff == 0 ip ttl > 1" },
  6: { carries: "ip6 nexthdr", isSimple: "ip6 hoplimit > 1" },
} as const;

const protocols = {
  tcp: { set: "follow", inbound: "flowIn", outbound: "flowOut", isWithinFlow: " tcp flags & syn == 0" },
  udp: { set: "udp", inbound: "datagramIn", outbound: "datagramOut", isWithinFlow: "" },
} as const satisfies Record<Protocol, object>;

/** The first link stands for the others. */
interface Lane {
  /** Follows from its rules. So a set never gains an address while older rules still use it. */
  readonly name: string;
  readonly links: readonly [Link, ...Link[]];
}

/** The links whose packets may take the fast path, if the host allows it. */
export function fastPathLinks(state: AgentState): readonly Link[] {
  return followedLinks(state).filter(({ kind }) => kind === "direct");
}

/** For each followed link, why its packets can't take the fast path; "" if they do. */
export function fastPathObstacles(scope: RuleScope, host: FastPathHost): ReadonlyMap<LinkId, string> {
  return new Map(followedLinks(scope.state).map((link) => [link.id, obstacleOf(scope, link, host)]));
}

function obstacleOf(scope: RuleScope, link: Link, host: FastPathHost): string {
  if (host.use === "off") return "fastPath is false in the target's configuration";
  if (host.use === "unsupported") return "the target's kernel does not support it (module nft_fwd_netdev)";
  if (link.ownerDead) return `${link.peer} does not answer`;
  if (link.kind !== "direct") return `the channel is a tunnel (${link.kind})`;
  if (scope.deviceOf(link.localPrivate) === absentDevice) return "the target has lost its private address";
  if (scope.isOnFilteringBridge(link.localPrivate))
    return "the target's bridge passes packets to the firewall first (module br_netfilter)";
  if (link.pathMtu !== undefined) return `the channel carries only ${link.pathMtu} bytes now`;
  const route = egressRouteOf(scope, link, host);
  return typeof route === "string" && link.returnPath !== "direct" ? route : "";
}

/** The route of the owner's replies, or a text that says why there is none. */
function egressRouteOf(scope: RuleScope, { localPrivate }: Link, { egressRoutes }: FastPathHost): EgressRoute | string {
  const route = egressRoutes.get(familyOf(localPrivate)) ?? "no gateway";
  if (typeof route === "string") return noEgressRouteTexts[route];
  const device = scope.deviceOf(localPrivate);
  return route.device === device
    ? route
    : `the target's default route uses ${route.device}, but its private address is on ${device}`;
}

/**
 * Content of the table; undefined if no link can use it. A link keeps its sets while the host's routes are an obstacle,
 * so that they are complete when the routes change.
 */
export function fastPathTable(scope: RuleScope, host: FastPathHost): TableContent | undefined {
  const links = host.use === "on" ? fastPathLinks(scope.state) : [];
  if (links.length === 0) return undefined;
  const lanes = lanesOf(
    scope,
    links.filter((link) => obstacleOf(scope, link, host) === ""),
    host,
  );
  const hooks = Array.from(
    Map.groupBy(lanes, ({ links: [first] }) => scope.deviceOf(first.localPrivate)),
    ([device, here]): Chain => ({
      name: `ingress_${device.replaceAll(/[^A-Za-z0-9]/g, "_")}`,
      hook: `type filter hook ingress device "${device}" priority ${priority}`,
      rules: ["meta pkttype != host accept", ...here.flatMap((lane) => rulesOf(scope, lane, host))],
    }),
  );
  const content = scope.compile([...hooks, ...lanes.flatMap((lane) => returnChains(scope, lane, host))]);
  const sets = new Map(content.sets);
  const elements = new Map<string, Elements>(content.elements);
  const list = (name: string, addresses: readonly IpAddress[], options = ""): void => {
    for (const first of addresses.slice(0, 1))
      sets.set(name, `type ${wordsOf(first).addressType}; ${ofLinksSize}${options}`);
    elements.set(name, new Map(addresses.map((address) => [address, undefined])));
  };
  const pooled = (nameOf: (link: LinkId) => string) => Map.groupBy(links, ({ id }) => scope.set(nameOf(id)).slice(1));
  for (const { set } of Object.values(protocols))
    for (const [name, same] of pooled((id) => setName.ofLink(set, id)))
      for (const { localPrivate } of same.slice(0, 1)) sets.set(name, flowSet(wordsOf(localPrivate)));
  for (const kind of ["followed", "returned"] as const)
    for (const [name, same] of pooled((id) => counterName(kind, id))) list(name, same.map(ownOf), "; counter");
  for (const lane of lanes) {
    list(lane.name, lane.links.map(ownOf));
    if (isTranslated(lane)) list(servedSetOf(lane), lane.links.map(servedAtPeer));
  }
  return { ...content, sets, elements };
}

const ownOf = ({ localPrivate }: Link): IpAddress => localPrivate;
const isTranslated = ({ links: [first] }: Lane): boolean => first.hostAddress === undefined;
const servedSetOf = (lane: Lane): string => (isTranslated(lane) ? `${lane.name}_served` : lane.name);

/** Groups that differ only in their phase have the same rules here. */
function lanesOf(scope: RuleScope, links: readonly Link[], host: FastPathHost): Lane[] {
  const lanes = new Map<string, [Link, ...Link[]]>();
  for (const [first, ...others] of Map.groupBy(links, ({ id }) => scope.chain("follow_link", id)).values()) {
    if (first === undefined) continue;
    // With two links the rules have no address.
    const sample: Lane = { name: "", links: [first, first] };
    const text = JSON.stringify([rulesOf(scope, sample, host), returnChains(scope, sample, host)]);
    lanes.set(text, [first, ...others, ...(lanes.get(text) ?? [])]);
  }
  return Array.from(lanes, ([text, same]) => ({ name: `lane_${fnv1a32(text).toString(16)}`, links: same }));
}

function followedLinks({ addresses, links }: AgentState): Link[] {
  const byId = new Map(links.map((link) => [link.id, link]));
  return addresses.flatMap(({ follows }) => follows.flatMap(({ link }) => byId.get(link) ?? []));
}

/** What the rules of a lane have in place of a link's addresses. Constants are faster, so a single link keeps them. */
function termsOf(scope: RuleScope, lane: Lane) {
  const [link, ...others] = lane.links;
  const { saddr, daddr } = wordsOf(link.localPrivate);
  if (others.length === 0) {
    const { localPrivate: own, peerPrivate: peer } = link;
    return { isOwn: own, isServed: servedAtPeer(link), ownOfSource: own, peerOfSource: peer, peerOfDestination: peer };
  }
  return {
    isOwn: `@${lane.name}`,
    isServed: `@${servedSetOf(lane)}`,
    ownOfSource: `${saddr} map ${scope.table("own_of_served", link.id)}`,
    peerOfSource: scope.peerOf(link, saddr),
    peerOfDestination: scope.peerOf(link, daddr),
  };
}

function rulesOf(scope: RuleScope, lane: Lane, host: FastPathHost): string[] {
  const [link] = lane.links;
  const route = egressRouteOf(scope, link, host);
  const ports = followedPorts(scope, link.id);
  const back = (protocol: Protocol): string[] =>
    typeof route === "string" || !returnedProtocols(link).includes(protocol)
      ? []
      : [fromOwner(scope, lane, protocol, route)];
  return [
    ...keepStaying(scope, lane),
    toOwner(scope, lane, "tcp", ""),
    ...back("tcp"),
    ...(ports === undefined ? [] : [toOwner(scope, lane, "udp", ports)]),
    ...back("udp"),
  ];
}

/** With direct return only the owner's datagrams come back through the channel. */
function returnedProtocols({ returnPath }: Link): readonly Protocol[] {
  return returnPath === "direct" ? ["udp"] : ["tcp", "udp"];
}

/** The sets may have flows of ports that stay with the holder, because trackers list the flows of the whole address. */
function keepStaying(scope: RuleScope, lane: Lane): string[] {
  const [{ localPrivate }] = lane.links;
  const toOwn = `${wordsOf(localPrivate).daddr} ${termsOf(scope, lane).isOwn}`;
  return scope.addressesAt(localPrivate).flatMap((address) => forStayingPorts(address, toOwn, "accept"));
}

function toOwner(scope: RuleScope, lane: Lane, protocol: Protocol, ports: string): string {
  const [{ id, localPrivate, peerPrivate }] = lane.links;
  const words = wordsOf(localPrivate);
  const { ip, daddr } = words;
  const { carries, isSimple } = families[words.family];
  const { set, inbound: key, isWithinFlow } = protocols[protocol];
  const { isOwn, peerOfDestination } = termsOf(scope, lane);
  const forward = isTranslated(lane)
    ? `${daddr} set ${peerOfDestination} fwd ${ip} to ${daddr}`
    : `fwd ${ip} to ${peerPrivate}`;
  return [
    `${carries} ${protocol} ${daddr} ${isOwn} ${isSimple}${isWithinFlow}`,
    `${ports}${words[key]} ${scope.set(setName.ofLink(set, id))} ${scope.count(counterName("followed", id), daddr)}`,
    `${forward} device "${scope.deviceOf(localPrivate)}"`,
  ].join(" ");
}

/** The cheapest comparisons come first, because all other packets of the host pass this rule, too. */
function fromOwner(scope: RuleScope, lane: Lane, protocol: Protocol, route: EgressRoute): string {
  const [link] = lane.links;
  const { family, saddr, daddr } = wordsOf(link.localPrivate);
  const { carries, isSimple } = families[family];
  const fabric = prefixesOf(family, scope.state.fabric);
  // nft refuses prefixes that overlap.
  const inside = outermostPrefixes([...fabric, ...route.exceptions]).map(formatPrefix);
  return [
    `${carries} ${protocol} ${saddr} ${termsOf(scope, lane).isServed} ${scope.hasPeerSource(link)}`,
    `${isSimple}${protocols[protocol].isWithinFlow} ${daddr} != ${oneOf(inside)}`,
    isTranslated(lane) ? `jump ${lane.name}_${protocol}` : toClient(scope, link, protocol, route),
  ].join(" ");
}

/** Behind gateways a reply needs the own address for its key. It gets the owner's again if the set lacks its flow. */
function returnChains(scope: RuleScope, lane: Lane, host: FastPathHost): Chain[] {
  const [link] = lane.links;
  const route = egressRouteOf(scope, link, host);
  if (!isTranslated(lane) || typeof route === "string") return [];
  const { saddr } = wordsOf(link.localPrivate);
  const { ownOfSource, peerOfSource } = termsOf(scope, lane);
  return returnedProtocols(link).map((protocol) => ({
    name: `${lane.name}_${protocol}`,
    rules: [`${saddr} set ${ownOfSource} ${toClient(scope, link, protocol, route)}`, `${saddr} set ${peerOfSource}`],
  }));
}

function toClient(scope: RuleScope, { id, localPrivate }: Link, protocol: Protocol, route: EgressRoute): string {
  const words = wordsOf(localPrivate);
  const { set, outbound: key } = protocols[protocol];
  return [
    `${words[key]} ${scope.set(setName.ofLink(set, id))} ${scope.count(counterName("returned", id), words.saddr)}`,
    `fwd ${words.ip} to ${nextHop(words, route.gateways, protocol)} device "${route.device}"`,
  ].join(" ");
}

/** With several gateways, each flow stays with one of them, as with the kernel's own routing. */
function nextHop(words: FamilyWords, gateways: readonly IpAddress[], protocol: Protocol): string {
  const { daddr } = words;
  if (gateways.length === 1) return `${gateways[0]}`;
  const choices = gateways.map((gateway, index) => `${index} : ${gateway}`).join(", ");
  return `jhash ${daddr} . ${protocol} dport mod ${gateways.length} seed 0x1 map { ${choices} }`;
}
