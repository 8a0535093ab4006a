/** The sets of the tables for balanced addresses: those that the rules write, and those that the agent writes. */
import { familyOf, type IpAddress } from "../../../core/flow/address.ts";
import type { Protocol } from "../../../core/flow/flow.ts";
import { flowsMax, type KernelSet, kernelSet, keysOf } from "../nft/kernel-set.ts";
import { peerTimeoutsMs, tunnelAnswerMs } from "../nft/peer-protocol.ts";
import type { FamilyWords } from "../nft/rule-family.ts";
import { kindOfSet } from "../nft/table-update.ts";
import { classOf, hopOf, linkAddressOf, messages, type Peer, portKey, portsOf, type SetLayout } from "./layout.ts";

/** While the rules handle a packet, its traffic class has the id of a peer. So all peers share the rules and sets. */
export const peer = "meta priority";

/** A claim outlasts the last new connection by this time, so that the peers already know it at the next move. */
export const lingerMs = 600_000;
const hourMs = 3_600_000;
/** Longer than a packet needs to visit all claimants. */
const visitMs = 2_000;

/** Key and timeout of each set. A set with a timeout from `peerTimeoutsMs` means the same as for floating addresses. */
const noted = {
  /** A connection from outside has begun at this address. */
  used: ["address", lingerMs],
  /** The same, for an address that this node does not claim yet. */
  unclaimed: ["address", 2_000],
  /** The peer has returned a heartbeat of the agent. */
  beating: ["peer", 60_000],

  probed: ["claim", peerTimeoutsMs.probed],
  unanswered: ["claim", peerTimeoutsMs.unanswered],
  prompt: ["claim", tunnelAnswerMs],
  /** The first unanswered probe starts this timer. */
  awaited: ["claim", 1_000],
  /** A probe has left after that time, and has started the timer again. Probes that are lost within a moment prove nothing. */
  missed: ["claim", peerTimeoutsMs.missed],

  undelivered: ["address", peerTimeoutsMs.undelivered],
  delivering: ["address", peerTimeoutsMs.delivering],

  /** A peer has lately handed on a packet of one of this node's flows. */
  keeping: ["protocol", 60_000],
  /** One, two or three checked packets of this client in a row came from a peer, and this node did not deliver them. */
  check_1: ["client", peerTimeoutsMs.check_1],
  check_2: ["client", peerTimeoutsMs.check_2],
  check_3: ["client", peerTimeoutsMs.check_3],
  check_pause: ["client", peerTimeoutsMs.check_pause],
  /** A TCP segment with data has arrived from a peer. */
  segment_seen: ["segment", 10_000],
  /** The segment first arrived so recently that a repetition is no sign of lost replies. */
  segment_young: ["segment", 2_500],
} as const;

export type NotedSet = keyof typeof noted;
export type NotedSets = Readonly<Record<NotedSet, KernelSet>>;

export function notedSets(words: FamilyWords): NotedSets {
  const key = (type: string, fields: string) => ({ type: `type ${type}; size ${flowsMax}`, fields });
  const segment = `${words.saddr} . tcp sport . tcp sequence`;
  const keys = {
    ...keysOf(words),
    address: key(words.addressType, words.daddr),
    segment: { type: `typeof ${segment}; size ${flowsMax}`, fields: segment },
    peer: key("classid", peer),
    claim: key(`${words.addressType} . classid`, `${words.daddr} . ${peer}`),
  };
  return Object.fromEntries(
    Object.entries(noted).map(([name, [kind, ms]]) => [name, kernelSet(name, keys[kind].type, keys[kind].fields, ms)]),
  ) as NotedSets;
}

/** Timeouts of the sets whose key is a flow and a peer. */
const ofFlows = {
  /** This node has handed a packet of the flow to the peer. */
  handed: peerTimeoutsMs.kept,
  /** The peer was alive afterwards, and has not returned the packet. */
  kept: peerTimeoutsMs.kept,
  /** The peer has returned a packet of the flow. This expires before the address can move to that peer and back. */
  refused: 100,
  /** The flow is this node's, and the peer hands its packets on. */
  taken: hourMs,
  /** A packet has come from outside, and visits the claimants. The key has the id of its uplink instead of a peer's. */
  arrived: visitMs,
} as const;

export type FlowSets = Readonly<Record<keyof typeof ofFlows, KernelSet>>;

/** Each protocol has its own sets, because nft allows a key only five fields. */
export function flowSets({ addressType: ip, saddr, daddr }: FamilyWords, protocol: Protocol): FlowSets {
  const type = `type ${ip} . ${ip} . inet_service . inet_service . classid; size ${flowsMax}`;
  const fields = `${daddr} . ${saddr} . ${protocol} sport . ${protocol} dport . ${peer}`;
  return Object.fromEntries(
    Object.entries(ofFlows).map(([name, ms]) => [name, kernelSet(`${name}_${protocol}`, type, fields, ms)]),
  ) as FlowSets;
}

/** The link-layer source of each client whose datagram visits the claimants. nft 1.0.6 can't update a map with a longer key. */
export function linkSources({
  addressType,
  saddr,
}: FamilyWords): Record<"name" | "definition" | "note" | "forget" | "restore", string> {
  const name = "link_sources";
  return {
    name,
    definition: `type ${addressType} : ether_addr; size ${flowsMax}; flags dynamic,timeout; timeout ${visitMs}ms`,
    note: `update @${name} { ${saddr} : ether saddr }`,
    forget: `delete @${name} { ${saddr} : ether saddr }`,
    restore: `ether saddr set ${saddr} map @${name}`,
  };
}

/** What can become of a flow after a move. Each has a set that counts the flows of each port. */
export const fates = ["kept", "peer-dead", "peer-filter", "replies-lost"] as const;
export type Fate = (typeof fates)[number];
export const tallyOf = (fate: Fate): string => `count_${fate.replace("-", "_")}`;

export interface WrittenSet {
  readonly definition: string;
  /** "key", or "key : value". */
  readonly elements: ReadonlySet<string>;
}
export type WrittenSets = ReadonlyMap<string, WrittenSet>;

export function writtenSets({ family, addressType: ip }: FamilyWords, layout: SetLayout): WrittenSets {
  const isOwn = (address: IpAddress): boolean => familyOf(address) === family;
  const ports = layout.ports.filter(({ address }) => isOwn(address));
  const classes = new Map(layout.peers.map(({ address }) => [address, classOf(address)]));
  const ofPeers = (element: (each: Peer, id: string | undefined) => string | string[]): string[] =>
    layout.peers.flatMap((each) => element(each, classes.get(each.address)));
  const successors = [...layout.claimants].flatMap(([address, nodes]) =>
    (isOwn(address) ? nodes.flatMap((node) => classes.get(node) ?? []) : []).map(
      (id, at, ids) => `${ids[at - 1] ?? '"none"'} . ${address} : ${id}`,
    ),
  );
  const set = (name: string, type: string, elements: readonly string[]): [string, WrittenSet] => [
    name,
    { definition: `type ${type}`, elements: new Set(elements) },
  ];
  return new Map([
    set(
      "addresses",
      ip,
      ports.map(({ address }) => address),
    ),
    set("ports", `${ip} . inet_proto . inet_service`, ports.map(portKey)),
    set(
      "uplinks",
      "ifname",
      layout.uplinks.map(({ name }) => `"${name}"`),
    ),
    set("claimed", ip, [...layout.claimed].filter(isOwn)),
    set("claimants", `classid . ${ip} : classid`, successors),
    set("dead", "classid", [...layout.dead].map(classOf)),
    set("skipped", "classid", [...layout.skipped].map(classOf)),
    set("nodes", ip, [...classes.keys()].filter(isOwn)),
    set(
      "senders",
      "ether_addr : classid",
      ofPeers(({ address }, id) => `${linkAddressOf(address)} : ${id}`),
    ),
    set(
      "testers",
      "inet_service . inet_service : classid",
      ofPeers(({ address }, id) => `${portsOf(address).join(" . ")} : ${id}`),
    ),
    set(
      "routed",
      `classid : ${ip}`,
      ofPeers(({ routed }, id) =>
        routed
          .filter(isOwn)
          .slice(0, 1)
          .map((to) => `${id} : ${to}`),
      ),
    ),
    ...messages.map((message) =>
      set(
        `${message}_hops`,
        `classid : ${ip}`,
        ofPeers(({ number }, id) => `${id} : ${hopOf(family, number, message)}`),
      ),
    ),
  ]);
}

/** The commands that change the elements from `present` to `wanted`. Without `present`, they replace all elements. */
export function renderElements(table: string, wanted: WrittenSets, present?: WrittenSets): string {
  const lines = [...wanted].flatMap(([name, { definition, elements }]) => {
    const before = present?.get(name)?.elements;
    const change = (verb: string, some: readonly string[]): string[] =>
      some.length === 0 ? [] : [`${verb} element ${table} ${name} { ${some.join(", ")} }\n`];
    const stale = [...(before ?? [])].filter((each) => !elements.has(each)).map((each) => each.replace(/ : .*/, ""));
    return [
      ...(before === undefined ? [`flush ${kindOfSet(definition)} ${table} ${name}\n`] : change("delete", stale)),
      ...change(
        "add",
        [...elements].filter((each) => !before?.has(each)),
      ),
    ];
  });
  return lines.join("");
}
