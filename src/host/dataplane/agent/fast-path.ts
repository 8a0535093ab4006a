/**
 * The fast path: forwards packets of followed connections from the ingress hook of the holder's device, before routing
 * and before every other hook. It is faster, and no firewall or routing rule of the host can drop or divert these
 * packets.
 *
 * It takes only packets of flows that the trackers know. All others take the path of holder-rules.ts: handshakes, unknown
 * packets, fragments, and packets with IP options or extension headers. Both paths translate, count and decide the same.
 * The packets leave by the device on which they arrived, so they fit. The kernel resolves the neighbour and lowers the
 * time to live.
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
import { type AgentState, type Link, type LinkId, servedAtPeer } from "../../../core/node/state.ts";
import { each, type HookChain } from "../nft/hook-chains.ts";
import { counterName, setName } from "../nft/names.ts";
import { forStayingPorts } from "../nft/port-rules.ts";
import { type FamilyWords, wordsOf } from "../nft/rule-family.ts";
import type { TableContent } from "../nft/table-update.ts";
import { followedPorts } from "./followed-ports.ts";
import { absentDevice, compile, type RuleScope } from "./rule-scope.ts";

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
const flowSet = ({ addressType }: FamilyWords): string => `type ${addressType} . inet_service . inet_service`;

/** `isSimple` matches packets for which `fwd` does everything that the normal path does. */
const families = {
  4: { carries: "ip protocol", isSimple: "ip hdrlength 5 ip frag-off & 0x3fff == 0 ip ttl > 1" },
  6: { carries: "ip6 nexthdr", isSimple: "ip6 hoplimit > 1" },
} as const;

const protocols = {
  tcp: { set: "follow", inbound: "inbound", outbound: "outbound", isWithinFlow: " tcp flags & syn == 0" },
  udp: { set: "udp", inbound: "inboundDatagram", outbound: "outboundDatagram", isWithinFlow: "" },
} as const satisfies Record<Protocol, object>;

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
  const open = links.filter((link) => obstacleOf(scope, link, host) === "");
  return {
    ...compile(
      [...Map.groupBy(open, (link) => scope.deviceOf(link.localPrivate))].map(
        ([device, here]): HookChain => ({
          name: `ingress_${device.replaceAll(/[^A-Za-z0-9]/g, "_")}`,
          hook: `type filter hook ingress device "${device}" priority ${priority}`,
          rules: [
            "meta pkttype != host accept",
            ...each("staying", [...new Set(here.map((link) => link.localPrivate))], (own) => keepStaying(scope, own)),
            ...each("followed", here, (link) => rulesOf(scope, link, host)),
          ],
        }),
      ),
      scope.host,
    ),
    sets: new Map(
      links.flatMap((link) =>
        Object.values(protocols).map(({ set }) => [setName.ofLink(set, link.id), flowSet(wordsOf(link.localPrivate))]),
      ),
    ),
    counters: links.flatMap(({ id }) => [counterName("followed", id), counterName("returned", id)]),
  };
}

function followedLinks({ addresses, links }: AgentState): Link[] {
  const byId = new Map(links.map((link) => [link.id, link]));
  return addresses.flatMap(({ follows }) => follows.flatMap(({ link }) => byId.get(link) ?? []));
}

/** The sets may have flows of ports that stay with the holder, because trackers list the flows of the whole address. */
function keepStaying(scope: RuleScope, own: IpAddress): string[] {
  return scope
    .addressesAt(own)
    .flatMap((address) => forStayingPorts(address, `${wordsOf(address.private).daddr} ${address.private}`, "accept"));
}

/** With direct return only the owner's datagrams come back through the channel. */
function rulesOf(scope: RuleScope, link: Link, host: FastPathHost): string[] {
  const route = egressRouteOf(scope, link, host);
  const ports = followedPorts(scope, link.id);
  const hasRoute = typeof route !== "string";
  return [
    toOwner(scope, link, "tcp", ""),
    ...(hasRoute && link.returnPath !== "direct" ? [fromOwner(scope, link, "tcp", route)] : []),
    ...(ports === undefined ? [] : [toOwner(scope, link, "udp", ports)]),
    ...(hasRoute ? [fromOwner(scope, link, "udp", route)] : []),
  ];
}

function toOwner(scope: RuleScope, link: Link, protocol: Protocol, ports: string): string {
  const { id, localPrivate, peerPrivate } = link;
  const words = wordsOf(localPrivate);
  const { ip, daddr } = words;
  const { carries, isSimple } = families[words.family];
  const { set, inbound: key, isWithinFlow } = protocols[protocol];
  return [
    `${daddr} ${localPrivate} ${carries} ${protocol} ${isSimple}${isWithinFlow}`,
    `${ports}${words[key]} ${scope.set(setName.ofLink(set, id))} counter name ${counterName("followed", id)}`,
    `${daddr} set ${servedAtPeer(link)} fwd ${ip} to ${peerPrivate} device "${scope.deviceOf(localPrivate)}"`,
  ].join(" ");
}

/** The cheapest comparisons come first, because all other packets of the host pass this rule, too. */
function fromOwner(
  scope: RuleScope,
  link: Link,
  protocol: Protocol,
  { device, gateways, exceptions }: EgressRoute,
): string {
  const { id, localPrivate } = link;
  const words = wordsOf(localPrivate);
  const { family, ip, saddr, daddr } = words;
  const { carries, isSimple } = families[family];
  const { set, outbound: key, isWithinFlow } = protocols[protocol];
  const fabric = prefixesOf(family, scope.state.fabric);
  // nft refuses prefixes that overlap.
  const inside = outermostPrefixes([...fabric, ...exceptions]).map(formatPrefix);
  return [
    `${saddr} ${servedAtPeer(link)} ${carries} ${protocol} ${isSimple}${isWithinFlow} ${scope.hasPeerSource(link)}`,
    `${daddr} != ${inside.length === 1 ? inside[0] : `{ ${inside.join(", ")} }`}`,
    `${words[key]} ${scope.set(setName.ofLink(set, id))} counter name ${counterName("returned", id)}`,
    `${saddr} set ${localPrivate} fwd ${ip} to ${nextHop(words, gateways, protocol)} device "${device}"`,
  ].join(" ");
}

/** With several gateways, each flow stays with one of them, as with the kernel's own routing. */
function nextHop(words: FamilyWords, gateways: readonly IpAddress[], protocol: Protocol): string {
  const { daddr } = words;
  if (gateways.length === 1) return `${gateways[0]}`;
  const choices = gateways.map((gateway, index) => `${index} : ${gateway}`).join(", ");
  return `jhash ${daddr} . ${protocol} dport mod ${gateways.length} seed 0x1 map { ${choices} }`;
}
