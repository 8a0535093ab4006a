/**
 * Rules for addresses that the instances have themselves, as on a LAN.
 *
 * Packets keep the address in the channel, so any number of addresses can share the hosts' own ones. The holder's kernel
 * would not forward a packet to or from an address of its own. So the packet has the owner's address while it is routed.
 */

import { familyOf, type IpAddress, parsePrefix } from "../../../core/flow/address.ts";
import { type AgentAddress, type AgentState, hasSwitched, hostAddressOf, type Link } from "../../../core/node/state.ts";
import { type HookChain, type Listed, listed, type Rule } from "../nft/hook-chains.ts";
import { hasRole, isFollowedOriginal, keptMark } from "../nft/mark.ts";
import { addressKey, counterName, setName } from "../nft/names.ts";
import type { AgentHost } from "./agent-host.ts";
import { notePassedContainers, passContainers } from "./container-clients.ts";
import type { Chain, RuleScope } from "./rule-scope.ts";

const loopbacks = ["127.0.0.0/8", "::1/128"].flatMap((text) => parsePrefix(text) ?? []);

/** The addresses and links of one form. Clients of an address on the host may be within the fabric. */
export function stateOfForm(state: AgentState, form: "translated" | "on-host"): AgentState {
  const isOnHost = form === "on-host";
  const addresses = state.addresses.filter(({ onHost }) => (onHost !== undefined) === isOnHost);
  const links = state.links.filter(({ hostAddress }) => (hostAddress !== undefined) === isOnHost);
  return { ...state, addresses, links, ...(isOnHost && { fabric: loopbacks, spares: [] }) };
}

/** Leaves out what concerns the whole host. The rules of the translated addresses have it. */
export function withoutHostRules(host: AgentHost): AgentHost {
  return { ...host, guardedDevices: [], guardedIpv6: [], hostedPorts: [], trackExternalOnly: false };
}

export function onHostChains(scope: RuleScope): HookChain[] {
  const addresses = scope.state.addresses.filter(({ onHost }) => onHost !== undefined);
  const held = scope.state.links.filter(({ hostAddress, ownerEnd }) => hostAddress !== undefined && !ownerEnd);
  const unannounced = addresses.flatMap(({ address, onHost }) => (onHost?.announce === undefined ? address : []));
  return [
    {
      name: "prerouting_local",
      hook: "type filter hook prerouting priority filter",
      rules: [...passContainers(scope), ...deliver(scope, unannounced)],
    },
    notePassedContainers(scope),
    {
      name: "output_local",
      hook: "type route hook output priority mangle + 5",
      rules: [
        ...deliverOwn(scope, unannounced),
        ...scope.byAddress("own", scope.words.daddr, addresses, (address) => followOwn(scope, address)),
      ],
    },
    {
      name: "input_returned",
      hook: "type filter hook input priority raw",
      rules: scope.byLink("sources", scope.markKey("returned"), held, (link) => restoreSource(scope, link)),
    },
    {
      name: "postrouting_followed",
      hook: "type filter hook postrouting priority srcnat + 10",
      rules: [
        ...scope.byLink("destinations", scope.idKey, held, (link) => restoreDestination(scope, link)),
        ...askAsHost(scope, addresses),
      ],
    },
  ];
}

/** A host that does not announce the address has no local route for it, except for packets with a mark (routing.ts). */
function deliver(scope: RuleScope, unannounced: readonly IpAddress[]): Rule[] {
  const keep = `${scope.hasMark(0)} ${scope.setMark(keptMark(scope.host.marks))}`;
  return scope.listed("unannounced", unannounced, (set) => [`${scope.words.daddr} ${set} ${keep}`]);
}

/** Owner: keeps the connections that it has opened to itself. Those that it opens now go to the holder. */
function deliverOwn(scope: RuleScope, unannounced: readonly IpAddress[]): Rule[] {
  return toItself(scope, "unannounced", unannounced, scope.keep);
}

/** Applies the rest of a rule to the packets that one of these addresses sends to itself. */
function toItself({ words }: RuleScope, name: string, addresses: readonly IpAddress[], rest: string): Listed[] {
  const { saddr, daddr, addressType } = words;
  const pairs = addresses.map((address) => `${address} . ${address}`);
  return listed(name, `${addressType} . ${addressType}`, pairs, (set) => [`${saddr} . ${daddr} ${set} ${rest}`]);
}

/**
 * Owner: its own programs may be clients of the address. The answers to them never enter the channel, so they would look lost
 * if they counted as return traffic. `output` has the answers of this host, and `prerouting` those of the holder.
 */
export function acceptOwnClients(scope: RuleScope, hook: "output" | "prerouting"): Rule[] {
  const left = scope.state.addresses.flatMap(({ address, onHost, egress }) =>
    onHost && hasSwitched(egress) ? address : [],
  );
  if (hook === "output") return toItself(scope, "own_clients", left, "ct state established accept");
  return scope.listed("own_clients", left, (set) => [
    `${scope.words.saddr} ${set} ct direction reply fib daddr type local accept`,
  ]);
}

/** Holder: follows the connections that it has opened to the owner as a client. */
function followOwn(scope: RuleScope, { follows }: AgentAddress): string[] {
  const { saddr, daddr, flowIn, datagramIn } = scope.words;
  const keys = { follow: flowIn, learnt: flowIn, half: flowIn, closing: flowIn, udp: datagramIn } as const;
  return [
    ...follows.slice(0, 1).map(({ link }) => `${saddr} . ${daddr} ${scope.table("own_pairs", link)} return`),
    ...follows.flatMap(({ link }) =>
      (Object.keys(keys) as (keyof typeof keys)[]).map(
        (kind) => `${keys[kind]} ${scope.set(setName.ofLink(kind, link))} goto ${scope.chain("own_client_link", link)}`,
      ),
    ),
  ];
}

/** Takes the packets that {@link followOwn} has found, and those of the host's containers. */
export function ownClientChains(scope: RuleScope, { id, hostAddress }: Link): Chain[] {
  if (hostAddress === undefined) return [];
  const [identify] = scope.markAs("followed", id, scope.words.daddr);
  return [{ name: scope.chain("own_client_link", id), rules: [identify, `goto ${scope.chain("hand_over_link", id)}`] }];
}

/**
 * Asks for neighbours from the host's own address. A question from the announced one would draw its packets to a holder that
 * returns after a failover, and does not know of it yet. IPv4 has a sysctl for this.
 */
function askAsHost(scope: RuleScope, addresses: readonly AgentAddress[]): Rule[] {
  const announced = addresses.filter(({ address, onHost }) => onHost?.announce === "lan" && familyOf(address) === 6);
  return [...Map.groupBy(announced, hostAddressOf)].flatMap(([own, same]) =>
    scope.listed(
      `at_${addressKey(own)}`,
      same.map(({ address }) => address),
      (set) => [`icmpv6 type nd-neighbor-solicit ip6 saddr ${set} ip6 saddr set ${own}`],
    ),
  );
}

function restoreSource(scope: RuleScope, { id, peerPrivate }: Link): string {
  const { saddr } = scope.words;
  return `${saddr} ${peerPrivate} ${saddr} set ${scope.ownOfMark(id)}`;
}

function restoreDestination(scope: RuleScope, { id, peerPrivate }: Link): string[] {
  const { daddr } = scope.words;
  const restore = `${daddr} ${peerPrivate} ${daddr} set ${scope.ownOfMark(id)}`;
  return [
    `${isFollowedOriginal(scope.host.marks)} ${restore} ${scope.count(counterName("left", id), daddr)} accept`,
    ...(["followed", "probe"] as const).map((role) => `${hasRole(scope.host.marks, role)} ${restore}`),
  ];
}
