/**
 * Rules for addresses that the instances have themselves, as on a LAN.
 *
 * Packets keep the address in the channel, so any number of addresses can share the hosts' own ones. The holder's kernel
 * would not forward a packet to or from an address of its own. So the packet has the owner's address while it is routed.
 */

import { familyOf, parsePrefix } from "../../../core/flow/address.ts";
import { type AgentAddress, type AgentState, hasSwitched, hostAddressOf, type Link } from "../../../core/node/state.ts";
import { each, type HookChain, type Rule } from "../nft/hook-chains.ts";
import { formatMark, keptMark, packetMark } from "../nft/mark.ts";
import { chainFor, setName } from "../nft/names.ts";
import { oneOf } from "../nft/one-of.ts";
import type { AgentHost, RuleScope } from "./rule-scope.ts";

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

/** Holder: gives a packet from the owner the source with which it is routed. */
export function asPeer({ words: { saddr } }: RuleScope, { hostAddress, peerPrivate }: Link): string[] {
  return hostAddress === undefined ? [] : [`${saddr} set ${peerPrivate}`];
}

export function onHostChains(scope: RuleScope): HookChain[] {
  const addresses = scope.state.addresses.filter(({ onHost }) => onHost !== undefined);
  const held = scope.state.links.filter(({ hostAddress, ownerEnd }) => hostAddress !== undefined && !ownerEnd);
  return [
    {
      name: "prerouting_local",
      hook: "type filter hook prerouting priority filter",
      rules: each("kept", addresses, (address) => deliver(scope, address)),
    },
    {
      name: "output_local",
      hook: "type route hook output priority mangle + 5",
      rules: each("own", addresses, (address) => [...deliverOwn(scope, address), ...followOwn(scope, address)]),
    },
    {
      name: "input_returned",
      hook: "type filter hook input priority raw",
      rules: each("sources", held, (link) => restoreSource(scope, link)),
    },
    {
      name: "postrouting_followed",
      hook: "type filter hook postrouting priority srcnat + 10",
      rules: [...each("destinations", held, (link) => restoreDestination(scope, link)), ...askAsHost(addresses)],
    },
  ];
}

/** A host that does not announce the address has no local route for it, except for packets with a mark (routing.ts). */
function deliver(scope: RuleScope, { address, onHost }: AgentAddress): string[] {
  const { marks } = scope.host;
  if (onHost?.announce !== undefined) return [];
  return [
    `${scope.words.daddr} ${address} meta mark & ${formatMark(marks.mask)} == 0 ${scope.setMark(keptMark(marks))}`,
  ];
}

/** Owner: keeps the connections that it has opened to itself. Those that it opens now go to the holder. */
function deliverOwn(scope: RuleScope, { address, onHost }: AgentAddress): string[] {
  const { saddr, daddr } = scope.words;
  return onHost?.announce === undefined ? [`${saddr} ${address} ${daddr} ${address} ${scope.keep}`] : [];
}

/**
 * Owner: its own programs may be clients of the address. The answers to them never enter the channel, so they would look lost
 * if they counted as return traffic. `output` has the answers of this host, and `prerouting` those of the holder.
 */
export function acceptOwnClients({ words, state }: RuleScope, hook: "output" | "prerouting"): Rule[] {
  const left = state.addresses.filter(({ onHost, egress }) => onHost !== undefined && hasSwitched(egress));
  return each("own_clients", left, ({ address }) => {
    const isOwn =
      hook === "output" ? `${words.daddr} ${address} ct state established` : "ct direction reply fib daddr type local";
    return `${words.saddr} ${address} ${isOwn} accept`;
  });
}

/** Holder: follows the connections that it has opened to the owner as a client. */
function followOwn({ words }: RuleScope, { address, follows }: AgentAddress): string[] {
  const keys = {
    follow: words.inbound,
    learnt: words.inbound,
    half: words.inbound,
    closing: words.inbound,
    udp: words.inboundDatagram,
  } as const;
  return follows.flatMap(({ link }) =>
    (Object.keys(keys) as (keyof typeof keys)[]).map(
      (kind) =>
        `${words.daddr} ${address} ${words.saddr} != ${address} ${keys[kind]} ${scope.set(setName.ofLink(kind, link))} goto ${scope.chain("hand_over_link", link)}`,
    ),
  );
}

/**
 * Asks for neighbours from the host's own address. A question from the announced one would draw its packets to a holder that
 * returns after a failover, and does not know of it yet. IPv4 has a sysctl for this.
 */
function askAsHost(addresses: readonly AgentAddress[]): string[] {
  const announced = addresses.filter(({ address, onHost }) => onHost?.announce === "lan" && familyOf(address) === 6);
  return Array.from(
    Map.groupBy(announced, hostAddressOf),
    ([own, same]) =>
      `icmpv6 type nd-neighbor-solicit ip6 saddr ${oneOf(same.map(({ address }) => address))} ip6 saddr set ${own}`,
  );
}

function restoreSource(scope: RuleScope, { id, localPrivate, peerPrivate }: Link): string {
  const { saddr } = scope.words;
  return `${scope.hasMark(packetMark(scope.host.marks, "returned", id))} ${saddr} ${peerPrivate} ${saddr} set ${localPrivate}`;
}

function restoreDestination(scope: RuleScope, { id, localPrivate, peerPrivate }: Link): string[] {
  const { daddr } = scope.words;
  return (["followed", "probe"] as const).map(
    (role) =>
      `${scope.hasMark(packetMark(scope.host.marks, role, id))} ${daddr} ${peerPrivate} ${daddr} set ${localPrivate}`,
  );
}
