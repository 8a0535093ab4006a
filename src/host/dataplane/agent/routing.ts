/**
 * Computes the devices, neighbours, routes, rules and sysctls that the agent needs from its desired state.
 *
 * A packet's mark selects the routing table of its link. The rules come before all rules of the host: a host with
 * several uplinks selects tables by source address, and would send an owner's replies past the channel. Other traffic
 * is not affected, because the rules match only baton's marks.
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
import { type ForwardingHost, type GuardedDevices, ipv6Forwarding, type Sysctl } from "../nft/ipv6-forwarding.ts";
import { type MarkLayout, packetMark, type packetRoles } from "../nft/mark.ts";
import { channelDeviceName } from "../nft/names.ts";
import { vxlanPort, wireguardPort } from "./channel-ports.ts";
import { type AddressedDevice, clientDevices } from "./client-devices.ts";
import { blackholeTable, forwardingLimits } from "./forwarding-limits.ts";
import { type HostedAddress, onHostRouting } from "./on-host-routing.ts";
import { devicesToLoosen, looseFilter } from "./reverse-paths.ts";
import type { Route, Rule } from "./routes.ts";
import type { LoosenedDevice } from "./rule-scope.ts";

const tableBase = 7_000;
const mainTable = 254;
/** The kernel gives a VXLAN device this MTU, whatever the MTU of the network below it is. */
const vxlanDefaultMtu = 1_500;
/** Preference of baton's rules: after the look-up of local addresses, before all other rules. */
export const firstPreference = 1;

/** Whether a routing table belongs to a cluster's agent. */
export function isAgentTable(table: number): boolean {
  return table > tableBase && table <= blackholeTable;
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
  /** Without those of baton. By default the host has only the devices of its private addresses. */
  readonly devices?: readonly AddressedDevice[];
}

/** A direct link whose private address the host has lost gets no route. Everything else of it stays. */
export function renderRouting(state: AgentState, host: RoutingHost): Routing {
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
  const onHost = onHostRouting(state, host, preferenceBefore(host.rules));
  return {
    devices: state.links.flatMap((link) => channelDevice(link) ?? []),
    hosted: onHost.hosted,
    neighbours,
    routes: [...state.links.flatMap((link) => linkRoute(link, host) ?? []), ...onHost.routes, ...limits.routes],
    rules: [...state.links.flatMap((link) => linkRules(link, host)), ...onHost.rules, ...limits.rules],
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
function linkRoute(link: Link, host: RoutingHost): Route | undefined {
  const device = deviceName(link, host);
  if (device === undefined) return undefined;
  const family = familyOf(link.peerPrivate);
  const destination = link.ownerEnd ? "default" : `${link.peerPrivate}/${family === 4 ? 32 : 128}`;
  // Tunnels of IP packets have no link-layer addresses to find, and only one other end.
  const hasNeighbours = link.kind === "direct" || link.kind === "vxlan";
  return {
    family,
    table: tableBase + link.id,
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

function linkRules(link: Link, host: RoutingHost): Rule[] {
  const preference = preferenceBefore(host.rules);
  const rule = (role: keyof typeof packetRoles, table: number): Rule => ({
    family: familyOf(link.localPrivate),
    preference,
    mark: packetMark(host.marks, role, link.id),
    mask: host.marks.mask,
    table,
  });
  const table = tableBase + link.id;
  if (link.ownerEnd) return [rule("egress", table)];
  const tablesOf = (own: IpAddress): number[] =>
    host.rules.filter(({ source }) => source !== undefined && prefixContains(source, own)).map((each) => each.table);
  const uplinks = tablesOf(link.localPrivate);
  // A rule for the whole private network would send the replies of an address on the host there.
  if (uplinks.length === 0 && link.hostAddress !== undefined && tablesOf(link.peerPrivate).length > 0)
    uplinks.push(mainTable);
  return [rule("followed", table), rule("probe", table), ...uplinks.map((uplink) => rule("returned", uplink))];
}

/**
 * If the host has a rule at {@link firstPreference}, baton's rules go to 0. There the kernel puts them after the look-up
 * of local addresses, which is older.
 */
function preferenceBefore(rules: readonly HostRule[]): number {
  return rules.some(({ preference }) => preference === firstPreference) ? 0 : firstPreference;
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
 * - `fwmark_reflect` 1: see `smallerPaths` in icmp-errors.ts.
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
  if (state.links.some((link) => link.ownerEnd && familyOf(link.localPrivate) === 6))
    wanted.push({ path: "net/ipv6/fwmark_reflect", value: "1" });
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
