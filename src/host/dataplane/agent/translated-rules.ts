/**
 * Rules for connections whose addresses the host itself translates, with NAT or IPVS. Their backend is a container, a pod
 * on another machine or another host, so only connection tracking shows that they belong to a private address.
 */

import { protocols } from "../../../core/flow/flow.ts";
import { type AgentAddress, cutsSome, type Link } from "../../../core/node/state.ts";
import type { HookChain, Rule } from "../nft/hook-chains.ts";
import { cutMark, hasRole, segmentMark, setRole } from "../nft/mark.ts";
import { counterName, logGroups } from "../nft/names.ts";
import { keepMasqueraded } from "./container-clients.ts";
import { newFlowsAfterNat } from "./new-flow-rules.ts";
import { acceptOwnClients } from "./on-host-rules.ts";
import { translatedOpens } from "./own-opens.ts";
import { mayTranslate, throughGateway } from "./passing-host.ts";
import { isTracked, type RuleScope } from "./rule-scope.ts";
import { noteAdoptedDatagrams, renewDirectDatagrams } from "./udp-rules.ts";

/** Base chains that run after the host's NAT has changed the destination or the source. */
export function afterTranslation(scope: RuleScope): HookChain[] {
  const { addresses } = scope.state;
  const held = scope.followedLinks;
  const { saddr, daddr } = scope.words;
  const toHandOver = ({ id }: Link): string => `goto ${scope.chain("hand_over_link", id)}`;
  const prerouting = [
    ...scope.byAddress(
      "adopted",
      `ct original ${daddr}`,
      addresses,
      (address) => noteAdoptedDatagrams(scope, address),
      "meta l4proto udp",
    ),
    ...(mayTranslate(scope) ? acceptOwnClients(scope, "prerouting") : []),
    ...translatedEgress(scope),
    ...newFlowsAfterNat(scope),
    ...scope.byLink("followed", scope.markKey("followed"), held, toHandOver, isTracked),
    ...translatedOpens(scope),
  ];
  // Only a holder's rules concern a packet that the host delivers to itself.
  const delivered =
    held.length > 0 || prerouting.length === 0
      ? []
      : scope.listed(
          "delivered",
          addresses.map((own) => own.private),
          (set) => [`${daddr} ${set} accept`],
        );
  const translated = `ct status snat ct direction original ${hasRole(scope.host.marks, "followed")}`;
  const restore = [`${translated} ${saddr} set ct original ${saddr}`, ...restorePort(translated, "sport")];
  const postrouting = held.length === 0 ? [] : [...keepMasqueraded(scope), ...restore];
  return [
    {
      name: "prerouting_translated",
      hook: "type filter hook prerouting priority dstnat + 10",
      rules: [
        ...scope.byAddress(
          "direct",
          daddr,
          addresses,
          (address) => renewDirectDatagrams(scope, address),
          "meta l4proto udp",
        ),
        ...delivered,
        ...prerouting,
      ],
    },
    { name: "output_opens", hook: "type route hook output priority -80", rules: translatedOpens(scope) },
    { name: "postrouting_restored", hook: "type filter hook postrouting priority srcnat + 5", rules: postrouting },
  ];
}

/**
 * Sends a tracked packet into the channel, as the client has sent it. The host's NAT has seen the packet before, because
 * it decides only at the first packet of an entry, and later packets of the flow may stay at this host. The mark has the link's id.
 */
export function handOver(scope: RuleScope, link: Link): string[] {
  const { daddr } = scope.words;
  return [
    setRole(scope.host.marks, "followed"),
    ...restorePort("ct status dnat", "dport"),
    `${daddr} set ${scope.ownOfMark(link.id)} ${scope.count(counterName("entered", link.id), daddr)}`,
    `${daddr} set ${scope.peerOf(link)}`,
    "accept",
  ];
}

export function restorePort(match: string, port: "sport" | "dport"): string[] {
  const original = `ct original ${port === "sport" ? "proto-src" : "proto-dst"}`;
  return protocols.flatMap((protocol) => {
    const packet = `${match} meta l4proto ${protocol}`;
    const restore = `${protocol} ${port} set ${original}`;
    if (protocol === "tcp") return [`${packet} ${restore}`];
    // nft would adjust the checksum 0, which means that the datagram has none.
    return [`${packet} udp checksum != 0 ${restore}`, `${packet} udp checksum 0 ${restore} udp checksum set 0`];
  });
}

/**
 * Finds the packets that will leave with the private address once the host has translated their source: replies to
 * clients, and packets of connections that the host masquerades. Packets to a backend stay out of the channel, unless
 * the backend is behind a gateway too.
 */
export function translatedEgress(scope: RuleScope): Rule[] {
  const { saddr, daddr } = scope.words;
  if (!mayTranslate(scope)) return [];
  const leaving = scope.state.addresses.filter(({ egress }) => egress.kind !== "normal");
  const outward = throughGateway(scope);
  const external = [
    `ct status ! dnat ${scope.outsideFabric(`ct original ${daddr}`)}`,
    ...(outward === undefined ? [] : [outward]),
  ];
  const reply = ({ private: own }: AgentAddress): string => `goto ${scope.chain("egress_reply", own)}`;
  const masqueraded = ({ private: own }: AgentAddress): string[] =>
    external.map((packet) => `${packet} goto ${scope.chain("egress_masqueraded", own)}`);
  const toClient = `ct direction reply ${scope.outsideFabric(`ct original ${saddr}`)}`;
  return [
    ...scope.byAddress("translated_replies", `ct original ${daddr}`, leaving, reply, toClient),
    ...scope.byAddress("translated_sources", `ct reply ${daddr}`, leaving, masqueraded, "ct direction original"),
  ];
}

/** Gives the agent the packets of the connections that it is resetting. It needs their sequence numbers. */
export function catchCut(scope: RuleScope): string[] {
  if (!isCutting(scope)) return [];
  const cut = scope.connectionHas("==", cutMark(scope.host.marks));
  return [`meta l4proto tcp ${cut} log group ${logGroups.cut} drop`];
}

/** The agent's segments for those connections have their final addresses, so the host must not translate them. */
export function untrackSegments(scope: RuleScope): string[] {
  if (!isCutting(scope)) return [];
  return (["peer", "backend"] as const).map((end) => `${isSegment(scope, end)} notrack`);
}

/**
 * Lets the agent's segments take the way of their connection's packets. The change of the mark makes the kernel route
 * them again, by their source address.
 */
export function routeSegments(scope: RuleScope): string[] {
  if (!isCutting(scope)) return [];
  const outward = throughGateway(scope);
  const toPeer = isSegment(scope, "peer");
  const toBackend = isSegment(scope, "backend");
  return [
    `${toPeer} ct state untracked ${scope.setMark(0)}`,
    ...(outward === undefined ? [] : [`${toBackend} ct state untracked ${outward} ${scope.setMark(0)}`]),
    `${toBackend} ct state untracked accept`,
  ];
}

function isSegment(scope: RuleScope, end: "peer" | "backend"): string {
  return `meta l4proto tcp ${scope.hasMark(segmentMark(scope.host.marks, end))}`;
}

function isCutting({ state }: RuleScope): boolean {
  return state.addresses.some((address) => address.cut || cutsSome(address)) || (state.discards ?? []).length > 0;
}
