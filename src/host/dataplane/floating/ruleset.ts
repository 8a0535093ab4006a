/**
 * The rules for floating addresses. They are the same whichever host holds an address, so a move needs no reaction.
 *
 * A packet stays at the host that knows its connection. A new connection goes to the holder. Sockets say which TCP
 * connections a host knows, and a set says which UDP flows. So the rules need no connection tracking.
 */
import { type AddressFamily, addressFamilies, familyOf } from "../../../core/flow/address.ts";
import { isIcmpError } from "../nft/icmp-errors.ts";
import { formatMark, keptMark } from "../nft/mark.ts";
import { type FamilyWords, familyWords } from "../nft/rule-family.ts";
import type { Chain, TableContent } from "../nft/table-update.ts";
import {
  detouredSet,
  type FloatingAddress,
  type FloatingLayout,
  floatingTable,
  handedCounter,
  ownedSet,
  peerSet,
  peerSets,
  peersOf,
  sharedWith,
  straySet,
  udpSet,
  viaSet,
} from "./layout.ts";
import { noteAsking, probesOf } from "./liveness-rules.ts";
import { askOwners, peerChain, peerChains, search } from "./peer-rules.ts";
import { hops, reportPort } from "./reports.ts";
import { carries, copyTo, flowKeyType, fromPeer, isHolder, isNoHolder, matchOf, type Scope, setMark } from "./scope.ts";
import { type TunnelRules, tunnelRules } from "./tunnel-rules.ts";

export const udpFlowsMax = 262_144;
/** Flows in each peer's {@link ownedSet} and {@link viaSet}. */
export const peerFlowsMax = 262_144;
/** Each DNS question stands alone, so it goes to the holder. */
const dnsPort = 53;
const strayMs = 3_000;
const refusalsChain = "refusals";
const errorLimit = "limit rate 1000/second burst 1000 packets";

const opensConnection = "tcp flags & (syn | ack) == syn";
const withinConnection = "tcp flags & (syn | ack) != syn";
/**
 * `tcp flags set` also writes the header's length, which newer kernels refuse. This form leaves the checksum, which the device
 * computes later for packets of this host and its containers.
 */
const setOnlyAck = "@th,104,8 set 0x10";
/** Turns an address into one that no host has, and back. */
const inversion: Readonly<Record<AddressFamily, string>> = { 4: "255.255.255.255", 6: "ffff:ffff::" };

/** The content of the family's table. The layout must have an address of the family. */
export function floatingRules(layout: FloatingLayout, family: AddressFamily): TableContent {
  const words = familyWords[family];
  const addresses = ofFamily(layout.addresses, family);
  const peers = layout.peers
    .filter((peer) => familyOf(peer.address) === family)
    .map((peer) => ({ ...peer, addresses: sharedWith(peer.address, addresses) }))
    .map((peer) => ({ ...peer, shared: matchOf(peer.addresses) }));
  const scope = { words, layout, peers, floating: matchOf(addresses.map(({ address }) => address)) };
  const type = words.addressType;
  const ofAddresses = `type ${type}; size 1024; flags dynamic,timeout`;
  const ofFlows = `type ${flowKeyType(words)}; size ${peerFlowsMax}; flags dynamic,timeout`;
  const tunnels = tunnelRules(scope);
  const flowSets = [
    ...(layout.hasOwnerSets ? peersOf(addresses).map(ownedSet) : []),
    ...peers.filter(({ returnPath }) => returnPath === "channel").map(({ address }) => viaSet(address)),
  ];
  return {
    chains: [...incoming(scope, tunnels), ...connections(scope), ...outgoing(scope, tunnels), ...tunnels.chains],
    sets: new Map([
      [udpSet, `type ${type} . ${type} . inet_service . inet_service; size ${udpFlowsMax}; flags dynamic,timeout`],
      [straySet, ofAddresses],
      [detouredSet, ofAddresses],
      ...flowSets.map((name) => [name, ofFlows] as const),
      ...peersOf(addresses).flatMap((peer) => peerSets.map((kind) => [peerSet(kind, peer), ofAddresses] as const)),
    ]),
    counters: peersOf(addresses).map(handedCounter),
  };
}

/** Decides before the host's NAT about everything but the packets within a TCP connection. */
function incoming(scope: Scope, tunnels: TunnelRules): Chain[] {
  const { words, layout, peers, floating } = scope;
  const { family, saddr, daddr, ttl } = words;
  const decidedLater = `${carries(words, "tcp")} ${withinConnection} accept`;
  const knownFlow = `${carries(words, "udp")} ${daddr} . ${saddr} . udp sport . udp dport @${udpSet} accept`;
  const isError = isIcmpError(family);
  const prerouting = [
    ...tunnels.foreign,
    `${daddr} != ${floating} accept`,
    ...(family === 6 ? ["icmpv6 type { nd-neighbor-solicit, nd-neighbor-advert } accept"] : []),
    // The mark selects a routing table in which the address is local, also at a host that does not hold it.
    `${setKept(layout)} ${ttl} >= ${hops.probeReturned} jump from_peers`,
    ...tunnels.arriving,
    decidedLater,
    knownFlow,
    "goto unclaimed",
    // Never reached. The kernel reassembles fragments while such a rule exists, and only the first fragment has the ports.
    "meta l4proto udp tproxy to :1",
  ];
  const fromPeers = peers.flatMap((peer) => [
    `${ttl} ${hops.returned} ${fromPeer(peer)} goto ${peerChain.returned(peer)}`,
    `${fromPeer(peer)} ${ttl} { ${hops.askedByOther}, ${hops.askedByHolder} } goto ${peerChain.asked(peer)}`,
    ...probesOf(words, peer),
  ]);
  // Without tunnels it does not matter which peer has handed on a packet that this host keeps.
  const handedOn = peers.some(({ tunnel }) => tunnel !== undefined) ? [] : [decidedLater, knownFlow];
  // A host that is no peer in this configuration must not count as a client that still sends here.
  const strangersReport = `${ttl} ${hops.askedByHolder} tcp dport ${reportPort} drop`;
  const unclaimed = [
    `udp dport != ${dnsPort} goto search`,
    `${isError} goto errors`,
    `${isHolder} accept`,
    "goto search",
  ];
  // Every host that may have the connection gets the error. Kernels ignore errors about connections that they don't have.
  const errors = peers.map(
    (peer) =>
      `${daddr} ${peer.shared} ${daddr} != @${peerSet("idle", peer.address)} ${errorLimit} ${copyTo(words, peer, hops.askedByHolder)}`,
  );
  const stray = `${isNoHolder} update @${straySet} { ${daddr} timeout ${strayMs}ms }`;
  return [
    { name: "prerouting", hook: "type filter hook prerouting priority mangle", rules: prerouting },
    {
      name: "from_peers",
      rules: [...handedOn.map((rule) => `${ttl} ${hops.askedByHolder} ${rule}`), ...fromPeers, strangersReport],
    },
    { name: "outside", rules: [decidedLater, knownFlow, "goto unclaimed"] },
    { name: "unclaimed", rules: unclaimed },
    { name: "errors", rules: [...errors, "accept"] },
    { name: "search", rules: [stray, ...askOwners(scope), ...search(words, peers)] },
    ...peerChains(scope, (peer) => [...tunnels.asked(peer), decidedLater, knownFlow, `${isError} accept`]),
  ];
}

/**
 * Decides about the packets within a TCP connection. By now the kernel has looked for the connection's socket (early
 * demultiplexing), and the host's NAT has taken the packets of its containers elsewhere.
 */
function connections({ words, layout, peers, floating }: Scope): Chain[] {
  const { family, saddr, daddr, ttl } = words;
  const invert = `${daddr} set ${daddr} ^ ${inversion[family]}`;
  const input = [
    `${carries(words, "!= tcp")} accept`,
    // Nearly all packets of all connections.
    "meta skuid >= 0 accept",
    `${daddr} != ${floating} accept`,
    `${opensConnection} accept`,
    `${ttl} ${hops.returned} accept`,
    `iif lo ${saddr} ${floating} accept`,
    // Finds sockets without an owner, such as closed ones that still send. If the kernel has found none, `socket` searches
    // again. With another destination it can find only a listener on all addresses.
    invert,
    "socket wildcard 1 goto unknown",
    `socket transparent { 0, 1 } ${invert} accept`,
    "goto unknown",
  ];
  const unknown = [
    invert,
    ...peers.flatMap((peer) => [
      `${fromPeer(peer)} ${ttl} ${hops.askedByHolder} goto ${peerChain.refuse(peer)}`,
      `${fromPeer(peer)} ${ttl} ${hops.askedByOther} ${isNoHolder} goto ${peerChain.refuse(peer)}`,
    ]),
    "goto search",
  ];
  // Connection tracking would take such a packet for a new connection, and the host's NAT would send it to a container.
  const untranslated = [
    `${daddr} != ${floating} accept`,
    `${ttl} ${hops.returned} accept`,
    `${peers.map(({ address }) => `${daddr} @${peerSet("idle", address)} `).join("")}${isHolder} accept`,
    `${withinConnection} dnat to ${daddr}`,
  ];
  return [
    { name: "input", hook: "type filter hook input priority mangle", rules: input },
    { name: "unknown", rules: unknown },
    ...(layout.isTracking
      ? [{ name: "untranslated", hook: "type nat hook prerouting priority dstnat - 20", rules: untranslated }]
      : []),
  ];
}

/** Runs after the host's NAT, which gives the replies of containers the floating address. */
function outgoing({ words, layout, peers, floating }: Scope, tunnels: TunnelRules): Chain[] {
  const { saddr, daddr } = words;
  const flow = `${saddr} . ${daddr} . udp dport . udp sport`;
  const sent = [
    ...refusals(words).map((refusal) => `${refusal} goto ${refusalsChain}`),
    ...tunnels.sent,
    `${daddr} ${floating} accept`,
    `${carries(words, "udp")} udp sport != ${dnsPort} update @${udpSet} { ${flow} timeout ${layout.udpIdleMs}ms }`,
    // The move has interrupted a handshake. A client that still waits for the answer repeats its SYN to the new holder, and
    // ignores a plain acknowledgement. A client that has the answer takes that for a keep-alive, and acknowledges again.
    `${carries(words, "tcp")} tcp flags & (syn | ack) == (syn | ack) fib saddr type != local ${setOnlyAck}`,
  ];
  const postrouting = [
    ...tunnels.leaving,
    `${carries(words, "tcp")} tcp flags & (syn | rst) == 0 accept`,
    `${saddr} ${floating} goto sent`,
    `${daddr} ${floating} goto reports`,
  ];
  return [
    { name: "postrouting", hook: "type filter hook postrouting priority srcnat + 20", rules: postrouting },
    { name: "sent", rules: sent },
    { name: refusalsChain, rules: [] },
    { name: "reports", rules: peers.flatMap((peer) => noteAsking(words, peer)) },
  ];
}

/**
 * The guard, which other programs can't remove (see guard-table.ts). Without the main table a holder would refuse the
 * packets of its peers' connections. The guard drops refusals that the main table has not marked.
 */
export function floatingGuard({ addresses, marks }: Pick<FloatingLayout, "addresses" | "marks">): string {
  const unmarked = `meta mark & ${formatMark(marks.mask)} != ${formatMark(keptMark(marks))}`;
  // A table for both families would have to test the family of each packet.
  const commands = addressFamilies.flatMap((family) => {
    const words = familyWords[family];
    const table = `${floatingTable(family)}_guard`;
    const own = ofFamily(addresses, family).map(({ address }) => address);
    const add = `add table ${table} { flags owner; }`;
    if (own.length === 0) return [add, `delete table ${table}`];
    return [
      add,
      `add chain ${table} postrouting { type filter hook postrouting priority srcnat + 30; policy accept; }`,
      `flush chain ${table} postrouting`,
      ...refusals(words).map(
        (refusal) => `add rule ${table} postrouting ${refusal} ${words.saddr} ${matchOf(own)} ${unmarked} drop`,
      ),
    ];
  });
  return `${commands.join("\n")}\n`;
}

/**
 * Lets the family's refusals pass the guard. This needs a transaction after the one that writes the table: a packet that
 * has arrived without the table may be refused when the table is back.
 */
export function allowRefusals(layout: FloatingLayout, family: AddressFamily): string {
  return `add rule ${floatingTable(family)} ${refusalsChain} ${setKept(layout)}\n`;
}

function refusals(words: FamilyWords): string[] {
  const { icmp } = words;
  return [
    `${carries(words, "tcp")} tcp flags & rst == rst`,
    `${carries(words, icmp)} ${icmp} type destination-unreachable`,
  ];
}

function setKept({ marks }: FloatingLayout): string {
  return setMark(marks, keptMark(marks));
}

function ofFamily(addresses: readonly FloatingAddress[], family: AddressFamily): FloatingAddress[] {
  return addresses.filter(({ address }) => familyOf(address) === family);
}
