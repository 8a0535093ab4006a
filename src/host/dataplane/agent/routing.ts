/**
 * Computes the devices, neighbours, routes, rules and sysctls that the agent needs from its desired state.
 *
 * A packet's mark selects the routing table of its link. The rules come before all rules of the host: a host with
 * several uplinks selects tables by source address, and would send an owner's replies past the channel. Other traffic
 * is not affected, because the rules match only baton's marks.
 *
 * The kernel tries the rules one by one, so direct links share theirs (invariant D46). An owner's links have the mark of
 * their carrier (carriers.ts). A holder's links need their ids after routing, so its rule compares only the mark's role.
 *
 * Return traffic has the owner's source address until it has been routed at the holder. So the holder gets a copy of
 * each of its own rules that select a table by the private address, for the mark of the return traffic.
 */

import { defaultUdpPolicy, kernelUdpTimeoutMs } from "../../../core/api/udp-policy.ts";
import {
  type AddressFamily,
  familyOf,
  type IpAddress,
  ipAddressFromBytes,
  type Prefix,
  prefixContains,
} from "../../../core/flow/address.ts";
import { type AgentState, type Link, type LinkId, localEndOf } from "../../../core/node/state.ts";
import { sharedPeers } from "../nft/icmp-errors.ts";
import { type ForwardingHost, type GuardedDevices, ipv6Forwarding, type Sysctl } from "../nft/ipv6-forwarding.ts";
import { type MarkLayout, packetMark, type packetRoles, roleMaskOf } from "../nft/mark.ts";
import { channelDeviceName } from "../nft/names.ts";
import type { LoosenedDevice } from "./agent-host.ts";
import { carriersOf } from "./carriers.ts";
import { vxlanPort, wireguardPort } from "./channel-ports.ts";
import { type AddressedDevice, clientDevices } from "./client-devices.ts";
import { blackholeTable, forwardingLimits } from "./forwarding-limits.ts";
import { type HostedAddress, localTable, onHostRouting } from "./on-host-routing.ts";
import { devicesToLoosen, looseFilter } from "./reverse-paths.ts";
import type { Preferences, Route, Rule } from "./routes.ts";

const tableBase = 7_000;
/**
 * Has a holder's routes to the peers of its direct links, and no other. The marks without an id that have the role `followed` find it
 * too. A packet with such a mark passes on to the next rule, unless it is for one of these neighbours.
 */
const peersTable = blackholeTable + 1;
const mainTable = 254;
/** The kernel gives a VXLAN device this MTU, whatever the MTU of the network below it is. */
const vxlanDefaultMtu = 1_500;
/** Preference of baton's rules: after the look-up of local addresses, before all other rules. */
export const firstPreference = 1;

/** Whether a routing table belongs to a cluster's agent. */
export function isAgentTable(table: number): boolean {
  return table > tableBase && table <= peersTable;
}

/** Whether a routing table exists only while the agent has links. */
export function isLinkTable(table: number): boolean {
  return (table > tableBase && table < localTable) || table === peersTable;
}

/** A tunnel to another instance. */
export type ChannelDevice = {
  readonly name: string;
  readonly local: IpAddress;
  readonly remote: IpAddress;
  /**
   * Link-local address of the device. Without an address, the kernel's reverse-path filter drops every incoming packet,
   * even in loose mode (fib_validate_source).
   */
  readonly address: IpAddress;
} & (
  | {
      readonly kind: "vxlan";
      readonly vni: number;
      readonly port: number;
      readonly linkAddress: string;
      /** Absent: the kernel's default. */
      readonly mtu?: number;
    }
  | { readonly kind: "ipip" }
  | { readonly kind: "gre"; readonly key: number }
  | {
      readonly kind: "wireguard";
      readonly port: number;
      /** Of the other end, base64. */
      readonly publicKey: string;
      readonly endpoint: IpAddress;
      /** Packets that don't fit into the network's frames with WireGuard's header are sent in fragments. */
      readonly mtu: number;
    }
  /** OpenSSH joins the two devices. It sends packets over TCP, so any size fits. */
  | { readonly kind: "tun"; readonly mtu: number }
);

/** A routing rule that baton has not created. */
export interface HostRule {
  readonly preference: number;
  readonly table: number;
  /** Set if the rule selects packets by their source address alone. */
  readonly source?: Prefix;
}

export interface Neighbour {
  readonly device: string;
  readonly address: IpAddress;
  readonly linkAddress: string;
}

export interface Routing {
  readonly devices: readonly ChannelDevice[];
  readonly hosted: readonly HostedAddress[];
  readonly neighbours: readonly Neighbour[];
  readonly routes: readonly Route[];
  readonly rules: readonly Rule[];
  /** Restored to their previous values when they are no longer wanted. */
  readonly sysctls: readonly Sysctl[];
  /** Devices that need forwarding of IPv4. */
  readonly forwarding: readonly string[];
  readonly guardedIpv6: GuardedDevices;
  readonly loosened?: readonly LoosenedDevice[];
}

export interface RoutingHost extends ForwardingHost {
  readonly marks: MarkLayout;
  readonly rules: readonly HostRule[];
  /** Whether another program or a floating address has IPv4 routing rules for marks. */
  readonly routesByMark?: boolean;
  /** Addresses of holders that don't answer ARP or neighbour discovery. */
  readonly silentPeers?: ReadonlySet<IpAddress>;
  /** Without those of baton. By default the host has only the devices of its private addresses. */
  readonly devices?: readonly AddressedDevice[];
}

/**
 * A direct link whose private address the host has lost gets no route. Everything else of it stays.
 * @param carriers those of the nftables rules, if `state` has only some of their links
 */
export function renderRouting(
  state: AgentState,
  host: RoutingHost,
  carriers: ReadonlyMap<LinkId, Link> = carriersOf(state.links, host),
): Routing {
  const vxlan = state.links.filter((link) => link.kind === "vxlan");
  const neighbours = vxlan.map((link) => ({
    device: channelDeviceName(link),
    address: nextHop(link),
    linkAddress: tunnelLinkAddress(link.id, !link.ownerEnd),
  }));
  const forwardingOf = (family: AddressFamily) => {
    const held = state.links.filter((link) => !link.ownerEnd && familyOf(link.localPrivate) === family);
    const ofClients = held.some((link) => link.hostAddress !== undefined) ? clientDevices(host.devices ?? []) : [];
    const closed = ofClients.filter((name) => host.originalSysctl(`net/ipv${family}/conf/${name}/forwarding`) === "0");
    return [...new Set([...held.flatMap((link) => forwardingDevices(link, host)), ...closed])];
  };
  const forwarding = forwardingOf(4);
  const ipv6 = ipv6Forwarding(forwardingOf(6), host);
  const loosened = devicesToLoosen(state.links, host);
  const limits = forwardingLimits(forwarding, ipv6.guarded, host);
  const preferences = preferencesBefore(host.rules);
  const onHost = onHostRouting(state, host, preferences);
  const owned = ownerRouting(state.links, host, carriers, preferences);
  const held = holderRouting(state.links, host, preferences);
  return {
    devices: state.links.flatMap((link) => channelDevice(link) ?? []),
    hosted: onHost.hosted,
    neighbours,
    routes: [...owned.routes, ...held.routes, ...onHost.routes, ...limits.routes],
    rules: [...owned.rules, ...held.rules, ...onHost.rules, ...limits.rules],
    sysctls: [...sysctls(state, forwarding), ...loosened.map(looseFilter), ...limits.sysctls, ...ipv6.sysctls],
    forwarding,
    guardedIpv6: ipv6.guarded,
    ...(loosened.length > 0 && { loosened }),
  };
}

function channelDevice(link: Link): ChannelDevice | undefined {
  const common = {
    name: channelDeviceName(link),
    local: localEndOf(link),
    remote: link.peerPrivate,
    address: ipAddressFromBytes(Uint8Array.of(169, 254, 64 + (link.id >> 8), link.id & 0xff)),
  };
  switch (link.kind) {
    case "direct":
      return undefined;
    case "vxlan":
      return {
        ...common,
        kind: "vxlan",
        vni: link.id,
        port: vxlanPort,
        linkAddress: tunnelLinkAddress(link.id, link.ownerEnd),
        ...(link.mtu > vxlanDefaultMtu && { mtu: link.mtu }),
      };
    case "ipip":
      return { ...common, kind: "ipip" };
    case "gre":
      return { ...common, kind: "gre", key: link.id };
    case "wireguard":
      return {
        ...common,
        kind: "wireguard",
        port: wireguardPort(link.id),
        publicKey: link.peerKey ?? "",
        endpoint: link.peerEndpoint ?? link.peerPrivate,
        mtu: link.mtu,
      };
    case "ssh":
      return { ...common, kind: "tun", mtu: link.mtu };
    default:
      return link.kind satisfies never;
  }
}

function forwardingDevices(link: Link, host: RoutingHost): string[] {
  return [host.deviceOf.get(localEndOf(link)), deviceName(link, host)].filter((device) => device !== undefined);
}

/** With an MTU in the route, the kernel tells the senders of larger packets: the clients, or this host's own sockets. */
function linkRoute(link: Link, host: RoutingHost, table: number): Route | undefined {
  const device = deviceName(link, host);
  if (device === undefined) return undefined;
  const family = familyOf(link.peerPrivate);
  const destination = link.ownerEnd ? "default" : `${link.peerPrivate}/${family === 4 ? 32 : 128}`;
  // Tunnels of IP packets have no link-layer addresses to find, and only one other end.
  const hasNeighbours = link.kind === "direct" || link.kind === "vxlan";
  return {
    family,
    table,
    destination,
    kind: "unicast",
    device,
    ...(hasNeighbours && needsNextHop(link) && { via: nextHop(link) }),
    ...(link.pathMtu !== undefined && { mtu: link.pathMtu }),
  };
}

/** Whether the packets that enter the channel here have another destination than its other end. */
function needsNextHop({ ownerEnd, hostAddress }: Link): boolean {
  return ownerEnd || hostAddress !== undefined;
}

/** fe80::1. The kernel refuses a global IPv6 address as next hop on one device if it has a route to it through another. */
const tunnelRouter = ipAddressFromBytes(Uint8Array.of(0xfe, 0x80, ...new Uint8Array(13), 1));

function nextHop(link: Link): IpAddress {
  const { kind, peerPrivate } = link;
  return kind === "vxlan" && needsNextHop(link) && familyOf(peerPrivate) === 6 ? tunnelRouter : peerPrivate;
}

type LinkRouting = Pick<Routing, "routes" | "rules">;

function ownerRouting(
  links: readonly Link[],
  host: RoutingHost,
  carriers: ReadonlyMap<LinkId, Link>,
  { ofLinks }: Preferences,
): LinkRouting {
  const answers = ({ peerPrivate }: Link): boolean => !host.silentPeers?.has(peerPrivate);
  const byCarrier = Map.groupBy(
    links.filter(({ ownerEnd }) => ownerEnd),
    (link) => carriers.get(link.id) ?? link,
  );
  const ways = Array.from(byCarrier, ([carrier, same]) => {
    const table = tableBase + carrier.id;
    // Another link gives the next hop if the kernel has refused the carrier's, or if the holder has lost that address.
    const link = same.find(answers) ?? same[0] ?? carrier;
    return { route: linkRoute(link, host, table), rule: linkRule(carrier, "egress", table, host, ofLinks) };
  });
  return { routes: ways.flatMap(({ route }) => route ?? []), rules: ways.map(({ rule }) => rule) };
}

function holderRouting(links: readonly Link[], host: RoutingHost, { ofLinks, ofRoles }: Preferences): LinkRouting {
  const shared = new Map<IpAddress, Route>();
  const routes: Route[] = [];
  const rules: Rule[] = [];
  const joinsShared = (link: Link): boolean => {
    const mayShare = ofRoles !== undefined && link.kind === "direct" && link.pathMtu === undefined;
    const route = mayShare ? linkRoute(link, host, peersTable) : undefined;
    if (route === undefined) return false;
    const first = shared.get(link.peerPrivate) ?? route;
    shared.set(link.peerPrivate, first);
    return first.device === route.device;
  };
  for (const link of links.filter(({ ownerEnd }) => !ownerEnd)) {
    if (!joinsShared(link)) {
      const route = linkRoute(link, host, tableBase + link.id);
      if (route !== undefined) routes.push(route);
      rules.push(linkRule(link, "followed", tableBase + link.id, host, ofLinks));
    }
    for (const uplink of uplinksOf(link, host)) rules.push(linkRule(link, "returned", uplink, host, ofLinks));
  }
  const followed = { mark: packetMark(host.marks, "followed", 0), mask: roleMaskOf(host.marks), table: peersTable };
  for (const family of new Set(Array.from(shared.keys(), familyOf)))
    rules.push({ family, preference: ofRoles ?? ofLinks, ...followed });
  return { routes: [...routes, ...shared.values()], rules };
}

function linkRule(
  { id, localPrivate }: Link,
  role: keyof typeof packetRoles,
  table: number,
  { marks }: RoutingHost,
  preference: number,
): Rule {
  return { family: familyOf(localPrivate), preference, mark: packetMark(marks, role, id), mask: marks.mask, table };
}

/** The host's tables for a link's return traffic. Their rules compare the id, because packets that the host keeps have the same role. */
function uplinksOf(link: Link, host: RoutingHost): number[] {
  const tablesOf = (own: IpAddress): number[] =>
    host.rules.filter(({ source }) => source !== undefined && prefixContains(source, own)).map((each) => each.table);
  const uplinks = tablesOf(link.localPrivate);
  // A rule for the whole private network would send the replies of an address on the host there.
  if (uplinks.length === 0 && link.hostAddress !== undefined && tablesOf(link.peerPrivate).length > 0)
    uplinks.push(mainTable);
  return uplinks;
}

/**
 * If the host has a rule at {@link firstPreference}, baton's rules go to 0. There the kernel puts them after the look-up
 * of local addresses, which is older.
 */
function preferencesBefore(rules: readonly HostRule[]): Preferences {
  const isTaken = (wanted: number): boolean => rules.some(({ preference }) => preference === wanted);
  if (isTaken(firstPreference)) return { ofLinks: 0 };
  return { ofLinks: firstPreference, ...(!isTaken(firstPreference + 1) && { ofRoles: firstPreference + 1 }) };
}

/** Sysctls for the time after which the kernel forgets a silent UDP flow, and their defaults in milliseconds. */
const udpTimeouts = [
  ["nf_conntrack_udp_timeout", kernelUdpTimeoutMs],
  ["nf_conntrack_udp_timeout_stream", 120_000],
] as const;

/**
 * - `tcp_be_liberal` 1: tracking sees only part of a followed connection's packets, so it can't check TCP windows.
 * - `send_redirects` 0: the holder sends packets out of the device on which they arrived, and must not redirect
 *   senders.
 * - `nf_conntrack_udp_timeout` and `…_stream`: the owner's kernel must not forget a UDP flow before its idle time is over.
 * - `ip_nonlocal_bind` 1: a UDP server may name an address as its source that no device has any more.
 * - `fwmark_reflect` 1: see `smallerPaths` and `sharedPeers` in icmp-errors.ts.
 * - `arp_announce` 2: see `askAsHost` in on-host-rules.ts, and `sourceRouteSysctls` in source-routes.ts.
 * - `rp_filter` 2 on a tunnel: the route to the inner source uses another device.
 */
function sysctls(state: AgentState, forwarding: readonly string[]): Sysctl[] {
  const wanted: Sysctl[] = [];
  const perDevice = (device: string, key: string, value: string) =>
    wanted.push({ path: `net/ipv4/conf/${device}/${key}`, value });
  if (state.links.length > 0) wanted.push({ path: "net/netfilter/nf_conntrack_tcp_be_liberal", value: "1" });
  if (forwarding.length > 0) perDevice("all", "send_redirects", "0");
  for (const device of forwarding) {
    perDevice(device, "send_redirects", "0");
    perDevice(device, "forwarding", "1");
  }
  if (state.addresses.some(({ address, onHost }) => onHost && familyOf(address) === 4))
    perDevice("all", "arp_announce", "2");
  const relays = state.addresses.some(({ egress }) => egress.kind === "relay");
  if (state.addresses.some(({ address, onHost }) => onHost && !onHost.announce && familyOf(address) === 6))
    wanted.push({ path: "net/ipv6/ip_nonlocal_bind", value: "1" });
  const reflecting = new Set(Array.from(sharedPeers(state.links), familyOf));
  if (state.links.some((link) => link.ownerEnd && familyOf(link.localPrivate) === 6)) reflecting.add(6);
  for (const family of reflecting) wanted.push({ path: `net/ipv${family}/fwmark_reflect`, value: "1" });
  const idleMs = Math.max(
    0,
    ...state.links.filter(({ ownerEnd }) => ownerEnd || relays).map(({ udp = defaultUdpPolicy }) => udp.idleMs),
  );
  for (const [key, defaultMs] of udpTimeouts)
    if (idleMs > defaultMs) wanted.push({ path: `net/netfilter/${key}`, value: String(Math.ceil(idleMs / 1_000)) });
  for (const link of state.links) if (link.kind !== "direct") perDevice(channelDeviceName(link), "rp_filter", "2");
  return wanted;
}

function deviceName(link: Link, host: RoutingHost): string | undefined {
  return link.kind === "direct" ? host.deviceOf.get(localEndOf(link)) : channelDeviceName(link);
}

/**
 * Computes the locally administered link-layer address of a tunnel's end. Both ends compute the same addresses, so the
 * tunnel needs no ARP.
 */
function tunnelLinkAddress(link: LinkId, ownerEnd: boolean): string {
  const hex = (byte: number) => byte.toString(16).padStart(2, "0");
  return `02:62:61:${hex(link >> 8)}:${hex(link & 0xff)}:${ownerEnd ? "01" : "02"}`;
}
