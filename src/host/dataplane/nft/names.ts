/** Names of everything that baton creates in the kernel. baton finds and removes its objects by these names. */
import type { IpAddress } from "../../../core/flow/address.ts";
import type { Protocol } from "../../../core/flow/flow.ts";
import type { Link, LinkId } from "../../../core/node/state.ts";
import type { FamilyWords } from "./rule-family.ts";

export const tableName = "inet baton";

/** nflog groups. */
export const logGroups = {
  /** No rule logs to it: see src/host/kernel/host-lock.ts. */
  hostLock: 7700,
  unknown: 7701,
  proofAtOwner: 7702,
  proofAtGateway: 7703,
  refused: 7704,
  resend: 7706,
  cut: 7709,
  proofAtHolder: 7710,
} as const;

/**
 * The size of a set with one element for each link. It has room for the links before and after a change. With a size, the kernel
 * chooses a hash table whose look-ups are much faster.
 */
export const linkEntriesMax = 3_072;
export const ofLinksSize = `size ${linkEntriesMax}`;

/** Maximum sizes of the sets, elements. */
export const followEntriesMax = 1_048_576;
const handshakeEntriesMax = 65_536;
/** The most flows that the agent adds to `follow` in one step. */
export const addingEntriesMax = 4_096;
const portEntriesMax = 65_536;
const clientEntriesMax = 262_144;
const untrackedSeconds = 300;
const askedEntriesMax = 65_536;
/** A later answer to a question still reaches the owner if no socket of the holder has its port. */
const askedSeconds = 10;
/** A learnt flow expires if the owner sends nothing for this long. The tracker still knows the flow if it is open. */
const learntSeconds = 86_400;
/** Longer than TIME_WAIT at the owner (60 s), so that the last packets of a flow are not learnt as a new one. */
const closingSeconds = 120;
/** About how long a SYN-ACK is retransmitted (tcp_synack_retries 5: 1+2+4+8+16+32 s). */
export const halfSeconds = 64;
/**
 * How long the holder remembers a handshake that it has accepted. During this time the owner may still have a half-open
 * connection with the same tuple, and must not answer for it.
 */
export const ownSynSeconds = 128;
/** An instance refuses a flow within this time. */
const offeredSeconds = 2;
/** After this time, an instance that has refused a flow gets the next one to that port, and may listen again. */
const refusedSeconds = 3;
/** Longer than a client waits before it repeats its SYN for the first or second time. */
const repeatedSynSeconds = 8;
/** Longer than the end of a flow takes from its owner through the trackers to the holder. */
const cutSeconds = 5;

/** Fields of a set's key. `address` has the type of the set's family. */
type KeyField = "address" | "inet_service" | "inet_proto" | "nf_proto" | "mark";

interface SetKind {
  readonly name: string;
  /** The fields after the host's own address, with which every key begins. A set without any has counters or limits. */
  readonly key: readonly KeyField[];
  readonly options?: string;
}

const tuple = ["address", "inet_service", "inet_service"] as const;

export function definitionOf(kind: SetKind, words: FamilyWords): string {
  return hostWideDefinitionOf({ ...kind, key: ["address", ...kind.key] }, words);
}

/** For a set that all addresses share, and whose keys lack the own address. */
export function hostWideDefinitionOf({ key, options }: SetKind, { addressType }: FamilyWords): string {
  const type = `type ${key.map((field) => (field === "address" ? addressType : field)).join(" . ")}`;
  return options === undefined ? type : `${type}; ${options}`;
}

/**
 * Sets of (peer's address, peer's port, local port) at the holder. Each link, and so each owner, has one of each kind.
 */
export const followSets = [
  /** Flows that the tracker knows. Only the agent changes this set. */
  { name: "follow", key: tuple, options: `size ${followEntriesMax}; flags dynamic` },
  /** Flows that the agent is about to add to `follow`. The holder accepts no SYN of theirs. Only the agent changes this set. */
  { name: "adding", key: tuple, options: `size ${addingEntriesMax}` },
  /** Flows that the kernel has learnt from the owner's packets. */
  {
    name: "learnt",
    key: tuple,
    options: `size ${followEntriesMax}; flags dynamic,timeout; timeout ${learntSeconds}s`,
  },
  /** Handshakes that the owner has answered. */
  { name: "half", key: tuple, options: `size ${handshakeEntriesMax}; flags dynamic,timeout` },
  /** Flows whose end the owner has confirmed. */
  {
    name: "closing",
    key: tuple,
    options: `size ${followEntriesMax}; flags dynamic,timeout; timeout ${closingSeconds}s`,
  },
  /** Handshakes that the holder has accepted itself. */
  { name: "own_syn", key: tuple, options: `size ${handshakeEntriesMax}; flags dynamic,timeout` },
  /** Connections that the owner has opened during its drain. */
  { name: "opened", key: tuple, options: `size ${followEntriesMax}; flags dynamic,timeout` },
  /** Addresses that the owner has sent UDP questions to during its drain. Their answers go to the owner. */
  { name: "asked", key: tuple, options: `size ${askedEntriesMax}; flags dynamic,timeout; timeout ${askedSeconds}s` },
  /**
   * Connections that the holder had when it started to follow. Only the agent changes this set, so the host's sockets bound it.
   * With a size, the kernel would allocate 16 MB of buckets at once.
   */
  { name: "own", key: tuple },
  /** Connections of the holder that connection tracking has known. They stay here if their entries vanish. */
  { name: "own_tracked", key: tuple, options: `size ${followEntriesMax}; flags dynamic,timeout` },
  /** UDP flows that the tracker knows. Only the agent changes this set. */
  { name: "udp", key: tuple, options: `size ${followEntriesMax}; flags dynamic` },
  /** UDP flows that the kernel has learnt from the owner's packets. */
  { name: "udp_learnt", key: tuple, options: `size ${followEntriesMax}; flags dynamic,timeout` },
  /** UDP flows in which the holder itself has sent. They are not learnt. */
  { name: "udp_own", key: tuple, options: `size ${followEntriesMax}; flags dynamic,timeout` },
  /** QUIC packets of unknown peers that are shown to the owner now, and those that were shown to it. */
  { name: "quic_trying", key: tuple, options: `size ${handshakeEntriesMax}; flags dynamic,timeout` },
  { name: "quic_tried", key: tuple, options: `size ${handshakeEntriesMax}; flags dynamic,timeout` },
  /**
   * Contains the protocol UDP for a short time after the switch has settled. It has no size, because the kernel counts an
   * expired element until it collects it, and a link can settle again before that.
   */
  { name: "udp_settling", key: ["inet_proto"], options: "flags timeout" },
] as const;

/** The holder's limits. Each element has its own rate, so a flood at one address harms no other. */
export const rateSets = [
  /** Unknown packets above this rate are dropped. Real connections retransmit theirs, and those of scans don't matter. */
  { name: "unknown_rate", key: [], options: "limit rate over 20000/second burst 5000 packets" },
  /** Unknown packets about which the agent asks the trackers. */
  { name: "lookup_rate", key: [], options: "limit rate 2000/second burst 2000 packets" },
  /** New connections to ports without a listener, most of them of scans. Those above this rate are refused here. */
  { name: "unserved_rate", key: [], options: "limit rate over 1000/second burst 1000 packets" },
  /** Datagrams for ports without a socket. Those of scans would otherwise all be forwarded. */
  { name: "unheard_rate", key: [], options: "limit rate 20000/second burst 5000 packets" },
  /** Refusals of offers that the agent gets. */
  { name: "report_rate", key: [], options: "limit rate 500/second burst 500 packets" },
] as const;

/** Sets of one link at the owner's end. */
export const ownerSets = [
  /** Flows whose client has recently sent a new SYN with the same ports. */
  { name: "reopening", key: tuple, options: `size ${handshakeEntriesMax}; flags dynamic,timeout` },
  /** Containers, each with a destination for which the host's NAT gives it the private address. */
  {
    name: "translated",
    key: ["address", "address"],
    options: `size ${clientEntriesMax}; flags dynamic,timeout; timeout ${learntSeconds}s`,
  },
  /** The UDP flows of the owner: it has sent in them within the idle time. */
  { name: "udp_sent", key: tuple, options: `size ${followEntriesMax}; flags dynamic,timeout` },
  /** Untracked UDP flows in which the owner has got a datagram within the idle time. */
  { name: "udp_heard", key: tuple, options: `size ${followEntriesMax}; flags dynamic,timeout` },
  /** Ports in the range of clients at which the owner has had UDP flows. Only the agent changes this set. */
  { name: "udp_served", key: ["inet_service"], options: `size ${portEntriesMax}` },
] as const;

/** At the owner's end of a link whose edge flips at an unknown moment. It has an element from that moment. */
export const flippedSet = {
  name: "flipped",
  key: ["nf_proto"],
  options: `size ${portEntriesMax}; flags dynamic`,
} as const;

/** Holder: has an element once a dead owner has sent a packet. The agent notices its return only later. */
export const revivedSet = { ...flippedSet, name: "revived" } as const;

/** Further sets at the owner's end of a link with direct return. */
export const answeringOwnerSets = [
  /**
   * Flows whose client has opened a new connection with the same ports at the holder. The owner's packets for them are
   * dropped.
   */
  { name: "muted", key: tuple, options: `size ${handshakeEntriesMax}; flags dynamic,timeout` },
] as const;

/** Further sets at the owner's end of a link whose drain has had a cut of some flows. */
export const cuttingOwnerSets = [
  /** UDP flows that were cut. The owner's datagrams are dropped until the holder has learnt of their end. */
  { name: "udp_cut", key: tuple, options: expiring(followEntriesMax, cutSeconds) },
] as const;

/** Further sets at the holder for owners whose clients' new flows go to the owner, too. */
export const affinitySets = [
  /** Clients that have flows at the owner. */
  { name: "clients", key: ["address"], options: `size ${followEntriesMax}; flags timeout` },
] as const;

export const addressSets = [
  /**
   * Ports that have a listener bound to exactly this address. For them, a matching socket does not prove a connection.
   */
  { name: "bound", key: ["inet_service"], options: `size ${portEntriesMax}` },
  /** Ports at which a socket has lately got packets without connection tracking. */
  {
    name: "untracked",
    key: ["inet_proto", "inet_service"],
    options: `size ${portEntriesMax}; flags dynamic,timeout; timeout ${untrackedSeconds}s`,
  },
] as const;

/** Connections of this host that need another port, by their ends before its NAT. One more set has those of all addresses. */
export const clashingSet = {
  name: "clashing",
  key: ["address", "inet_service", "address", "inet_service", "inet_proto"],
  options: `size ${handshakeEntriesMax}; flags dynamic,timeout; timeout ${ownSynSeconds}s`,
} as const;

/** Host-wide: containers, each with a destination, whose first packet is on its way from routing to the host's NAT. */
export const divertedSet = {
  name: "diverted",
  key: ["address", "address"],
  options: expiring(clientEntriesMax, askedSeconds),
} as const;

/** Host-wide, one for each bit of a link's id: see agent/recalled-links.ts. */
export const recalledBitSet = {
  name: "recalled_bit",
  key: ["address", "address"],
  options: expiring(clientEntriesMax, learntSeconds),
} as const;

/** Further sets of an address from which another instance sends, too. */
export const sharedAddressSets = [
  /** Connections that the holder has opened. */
  { name: "own_open", key: tuple, options: `size ${followEntriesMax}; flags dynamic,timeout` },
  // nft knows keys of at most five fields, so the own address takes the place of the protocol.
  { ...clashingSet, key: ["address", "inet_service", "address", "inet_service"] },
] as const;

/** Clients that have flows at this host, if they stay here. */
const ownClients = {
  name: "own_clients",
  key: ["address"],
  options: `size ${followEntriesMax}; flags timeout`,
} as const;

/** Further sets of an address with a share of clients. */
export const clientShareSets = [
  /** Clients that the share has lately given to the target. Their flows may be too short for the trackers. */
  { name: "shared_clients", key: ["address"], options: `size ${clientEntriesMax}; flags dynamic,timeout` },
] as const;

/** Further sets of an address at a relay that still serves connections of its own. */
export const drainingRelaySets = [
  /** Connections that the holder has refused. They stay at the relay, although the trackers report them as the holder's. */
  {
    name: "taken",
    key: tuple,
    options: `size ${handshakeEntriesMax}; flags dynamic,timeout; timeout ${closingSeconds + halfSeconds}s`,
  },
] as const;

/** Sets for each instance to which a host offers new flows (offer-rules.ts). */
export const offerSets = [
  /** Flows whose first packets the instance has just got. */
  { name: "offered_tcp", key: tuple, options: expiring(handshakeEntriesMax, offeredSeconds) },
  { name: "offered_udp", key: tuple, options: expiring(handshakeEntriesMax, offeredSeconds) },
  /** Ports at which it has just refused a flow. */
  { name: "refused_tcp", key: ["inet_service"], options: expiring(portEntriesMax, refusedSeconds) },
  { name: "refused_udp", key: ["inet_service"], options: expiring(portEntriesMax, refusedSeconds) },
  /** Flows that it has refused, or that began while their port was refused. It gets no later packet of them. */
  { name: "declined_tcp", key: tuple, options: expiring(handshakeEntriesMax, repeatedSynSeconds) },
  { name: "declined_udp", key: tuple, options: expiring(handshakeEntriesMax, askedSeconds) },
  /** Clients whose datagram to a port it has refused. Their next one is declined, whichever port it comes from. */
  { name: "retrying", key: ["address", "inet_service"], options: expiring(handshakeEntriesMax, askedSeconds) },
] as const;

/** Further sets of an address whose clients have affinity. */
export const affinityAddressSets = [
  /** Peers and protocols other than TCP and UDP in which the holder has sent. Affinity does not apply to them. */
  { name: "holder_protocols", key: ["address", "inet_proto"], options: expiring(clientEntriesMax, askedSeconds) },
] as const;

function expiring(entries: number, seconds: number): string {
  return `size ${entries}; flags dynamic,timeout; timeout ${seconds}s`;
}

export type OfferSet = (typeof offerSets)[number]["name"];
export type RateSet = (typeof rateSets)[number]["name"];
export type FollowSet = (typeof followSets)[number]["name"];
export type OwnerSet =
  | (typeof ownerSets | typeof answeringOwnerSets | typeof cuttingOwnerSets)[number]["name"]
  | (typeof flippedSet | typeof revivedSet)["name"];
export type AffinitySet = (typeof affinitySets)[number]["name"];
export type AddressSet = (
  | typeof addressSets
  | typeof sharedAddressSets
  | typeof drainingRelaySets
  | typeof affinityAddressSets
  | typeof clientShareSets
  | [typeof ownClients]
)[number]["name"];

/** Such a name stands for the elements of one link or address. pools.ts finds their set. */
export const setName = {
  ofLink: (kind: RateSet | FollowSet | OwnerSet | AffinitySet | OfferSet, link: LinkId): string => `${kind}_${link}`,
  ofAddress: (kind: AddressSet | OfferSet, address: IpAddress): string => `${kind}_${addressKey(address)}`,
};

/** The chains that a group has for each of its links, and for its addresses. */
export type LinkChain =
  | `${"follow" | "opening" | "unserved" | "probe" | "learn" | "hand_over" | "return" | "arrival" | "clash" | "remember"}_link`
  | `${"offer" | "offer_translated"}_${Protocol}`
  | ("error_link" | "own_client_link" | "tracked_return_link");
export type AddressChain =
  | ("decide" | "syn" | "new" | "unknown" | "errors" | "other" | "without_tracking")
  | ("resets" | "unreachable" | "refusal" | `offer_${Protocol}`)
  | `egress${"" | "_reply" | "_masqueraded" | "_diverted"}`
  | ("own_clash" | "resend" | "sent" | "staying")
  | ("udp" | "udp_unknown");

/**
 * Counters, one of each kind per link.
 *
 * At the holder, `followed` and `returned` count packets of flows that the owner has confirmed, `unknown` packets of
 * unknown flows, `refused` the owner's packets for handshakes that the holder has accepted, and `answered` probes that
 * the owner's kernel has answered.
 *
 * `entered` and `left` count the same forwarded packets, before and after the hooks of the host's firewall.
 *
 * `passed_on` and `passed_back` count at both ends what has passed the host, towards the server and towards the client.
 *
 * At the owner, `followed` counts packets from the channel, `returned` the replies, `superseded` connections that ended
 * because their client has reused the ports, and `refused`, with direct return, attempts to open a connection.
 */
export const counterKinds = [
  "followed",
  "returned",
  "unknown",
  "refused",
  "superseded",
  "answered",
  "entered",
  "left",
  "passed_on",
  "passed_back",
] as const;
export type CounterKind = (typeof counterKinds)[number];

export function counterName(kind: CounterKind, link: LinkId): string {
  return `${kind}_packets_${link}`;
}

/** Owner: packets from a channel that have passed IPVS. They no longer show their address, so they count as `passed_on` of every link. */
export const balancedCounter = "passed_balanced_packets";

/** Source behind a driver, until the flip: the packets of clients. */
export function oldPathCounter(link: LinkId): string {
  return `old_path_packets_${link}`;
}

/** How a side of a share answers its clients. */
export const answerKinds = ["accepted", "refused", "resets"] as const;

/** A holder counts these after it has given the packet the address of the channel. Their keys have that address. */
const onwardKinds: readonly CounterKind[] = ["left", "passed_on"];

function counterSets(kinds: readonly string[]): SetKind[] {
  return kinds.map((kind) => ({ name: `${kind}_packets`, key: [], options: `${ofLinksSize}; counter` }));
}

/** The sets that a link or an address gets and loses together. `answers`: those of an address in one remap. */
const pooledSets = {
  address: { of: "address", sets: addressSets },
  shared: { of: "address", sets: sharedAddressSets },
  own_clients: { of: "address", sets: [ownClients] },
  draining_relay: { of: "address", sets: drainingRelaySets },
  client_share: { of: "address", sets: clientShareSets },
  other_protocols: { of: "address", sets: affinityAddressSets },
  relay_offers: { of: "address", sets: offerSets },
  answers: { of: "answers", sets: counterSets(answerKinds) },
  link: { of: "link", sets: counterSets(counterKinds.filter((kind) => !onwardKinds.includes(kind))) },
  onward: { of: "link", sets: counterSets(onwardKinds) },
  follow: { of: "link", sets: [...followSets, ...rateSets] },
  affinity: { of: "link", sets: affinitySets },
  offers: { of: "link", sets: offerSets },
  flip: { of: "link", sets: [flippedSet] },
  old_path: { of: "link", sets: counterSets(["old_path"]) },
  dead_owner: { of: "link", sets: [revivedSet] },
  owner: { of: "link", sets: ownerSets },
  cutting_owner: { of: "link", sets: cuttingOwnerSets },
  answering_owner: { of: "link", sets: answeringOwnerSets },
} as const;
export type PoolKind = keyof typeof pooledSets;
export const poolKinds: Readonly<
  Record<PoolKind, { readonly of: "address" | "link" | "answers"; readonly sets: readonly SetKind[] }>
> = pooledSets;

/** Each pool has one, with the id of each member. */
export const membersSet: SetKind = { name: "members", key: ["mark"] };

/** The end of the names that stand for a member's sets and counters. */
export function suffixOf(kind: PoolKind, own: IpAddress, id: number): string {
  const { of } = poolKinds[kind];
  return of === "link" ? `${id}` : of === "address" ? addressKey(own) : `${addressKey(own)}_${id}`;
}

/** The name under which the fast path's share of a counter is read. */
export function fastShareOf(counter: string): string {
  return `fast ${counter}`;
}

export function addressKey(address: IpAddress): string {
  return address.replaceAll(/[.:]/g, "_");
}

/** A device's name as a part of a chain's name. */
export function deviceKey(device: string): string {
  return device.replaceAll(/[^A-Za-z0-9]/g, (character) => `_${character.charCodeAt(0)}_`);
}

/** OpenSSH accepts only a number for the name of its device, so the number is one that nobody else uses. */
const sshDeviceBase = 7_000_000;
const sshPortBase = 46_000;

export function channelDeviceName({ id, kind }: Pick<Link, "id" | "kind">): string {
  return kind === "ssh" ? `tun${sshDeviceNumber(id)}` : `baton${id}`;
}

export function sshDeviceNumber(link: LinkId): number {
  return sshDeviceBase + link;
}

/** TCP port of the server at the owner's end. */
export function sshPort(link: LinkId): number {
  return sshPortBase + link;
}

/** Whether a device belongs to a channel. */
export function isChannelDevice(name: string): boolean {
  return /^baton\d{1,4}$|^tun700[01]\d{3}$/.test(name);
}

/** @param name without the family */
export function isOwnTable(name: string): boolean {
  return /^baton(_|$)/.test(name);
}
