/**
 * The sets in which the kernel remembers what it has seen. Rules write them, and the agent and the command line read them. A set
 * that an earlier version has keeps its definition, because an upgrade keeps the elements.
 */
import type { IpAddress } from "../../../core/flow/address.ts";
import { flowsMax, type KernelSet, kernelSet, keysOf } from "../nft/kernel-set.ts";
import { addressKey } from "../nft/names.ts";
import { peerTimeoutsMs } from "../nft/peer-protocol.ts";
import type { FamilyWords } from "../nft/rule-family.ts";

const dayMs = 86_400_000;

type SetKind = readonly [key: keyof ReturnType<typeof keysOf>, timeoutMs: number];

/** Sets that a host has once for each address family. */
const hostSets = {
  /** This host does not hold the address. */
  away: ["address", dayMs],
  /** Clients still send to this host, although it does not hold the address. */
  strays: ["address", 3_000],
  /** Clients send to this host, and it holds the address. */
  addressed: ["address", 3_000],
  /** The last sample came from a peer, so clients send there. */
  bypassed: ["address", 3_600_000],
  /** A peer has asked about a packet since this host's last sample. */
  handed_here: ["address", 5_000],
  /** This host has just taken a sample. */
  sampled: ["address", 500],
  /** The address has flows in a peer's set `via`. */
  detoured: ["address", 600_000],
  /** A peer has returned a datagram, and none has reached a server here since. */
  undelivered: ["service", peerTimeoutsMs.undelivered],
  delivering: ["service", peerTimeoutsMs.delivering],
  /** Connections that began here while a peer was silent. */
  opened: ["flow", 3_000],
  /** Connections that a holder has passed on with their first packet. */
  taken: ["flow", 60_000],
  /** Connections that a draining host has opened from a port that is left out. Its keep-alive packets renew idle ones. */
  outgoing: ["flow", 900_000],
  /** Connections that this host has just tried to open while it was idle. */
  refused: ["flow", 1_000],
  /** Connections that this host only routes to the holder. */
  passing: ["flow", dayMs],
  /** Flows whose packets must pass this host's firewall before it searches for their owner, or offers them to a peer. */
  awaits_search: ["flow", 3_000],
  awaits_offer: ["flow", 3_000],
  /** The firewall has just accepted a datagram of the flow. */
  screened: ["flow", 2_000],
  /** The flows that the firewall has accepted, with the destinations that the host's NAT has given them. */
  destinations: ["flow", 3_000],
  /** Hashes of the flows that a holder has let go. */
  notices: ["notice", 10_000],
} as const satisfies Record<string, SetKind>;

/** Sets that a host has for each peer. */
const peerSets = {
  // What the peer has reported.
  /**
   * The peer neither holds the address nor has connections of it. This set outlasts `answering`, so a holder never asks such a peer
   * that has died.
   */
  idle: ["address", 3_500],
  holding: ["address", 2_000],
  released: ["address", 2_000],
  /** One set for each flag of a report. */
  extended: ["address", 2_000],
  confirms: ["address", 1_250],
  no_udp: ["address", dayMs],
  proxies: ["address", dayMs],
  negotiates: ["address", 3_000],
  leaves: ["address", dayMs],
  plans: ["address", dayMs],
  prepared: ["address", 2_000],
  rests: ["address", 2_000],
  /** The peer's questions and answers about listeners. */
  questions: ["notice", 2_000],
  answers: ["notice", 2_000],
  /** The flags of the reports that the peer has returned while this host wants to drain. */
  echoes: ["notice", 1_250],
  /** The peer has sent a sample, so clients send to it. */
  serving: ["address", 3_000],

  // Whether the peer is alive.
  /** This host's agent sends reports about the address to the peer. */
  asking: ["address", 1_250],
  /** A report has left within less than the time between two reports. */
  reported: ["address", 30],
  /** The peer's kernel returns this host's reports. */
  answering: ["address", 2_000],
  /** The peer has returned a report or a probe, so it has baton's rules. */
  known: ["address", dayMs],
  /** The peer has drained while this host held the address. The setting `peerTimeoutMs` adds to the timeout. */
  survived: ["address", 60_000],
  /** A report or a probe has left, and nothing has come back since. */
  unanswered: ["address", peerTimeoutsMs.unanswered],
  /**
   * The first unanswered report or probe starts three timers: `prompt` for any peer, `awaited` for a peer in `known`, and `pausing`
   * for a peer in `survived`.
   */
  prompt: ["address", 100],
  awaited: ["address", 1_500],
  pausing: ["address", 0],
  /** `missed`: the silent peer has got further time to answer. `just_missed`: that time still runs. */
  missed: ["address", peerTimeoutsMs.missed],
  just_missed: ["address", 1_200],
  /** A report was lost. */
  lossy: ["address", 1_000],
  /** This host's kernel has just sent a probe in place of a report. */
  probed: ["address", peerTimeoutsMs.probed],

  // What the path carries.
  /** Reports of full size come back. */
  full_size: ["address", 10_000],
  /**
   * The kernel sends untracked copies of the full-size reports to another port. `any_port_awaited`: the first copy has just left.
   * `any_port_sent`: copies leave. `any_port`: copies come back.
   */
  any_port_awaited: ["protocol", 1_100],
  any_port_sent: ["protocol", 1_250],
  any_port: ["protocol", 3_000],
  /** Samples in a row that have not come back. */
  sample_1: ["address", 600_000],
  sample_2: ["address", 600_000],
  sample_3: ["address", 600_000],
  sample_4: ["address", 600_000],
  /** The peer's source test has arrived: its router takes packets from the address. */
  routed: ["address", 1_250],
  /** The peer has returned this host's source test. */
  heard: ["address", 1_250],
  /** `probe_left`: a probe of a failing flow has passed this host's firewall. `probe_back`: such a probe has come back. */
  probe_left: ["address", 5_000],
  probe_back: ["address", 5_000],
  /**
   * `port_probed`: a probe for the port has just left. `port_silent`: no probe has come back since one left. `port_awaited`: the
   * first unanswered probe may still come back.
   */
  port_probed: ["service", 50],
  port_silent: ["service", 60_000],
  port_awaited: ["service", 100],

  // Whether a flow's packets reach the peer's server.
  /** The peer was asked to confirm a packet. */
  checked: ["client", 5_000],
  /** The peer has just confirmed a packet. The timeout is shorter than TCP's shortest one, so every retransmission is checked. */
  confirmed: ["client", 100],
  /** UDP flows that the peer has confirmed. */
  kept: ["client", peerTimeoutsMs.kept],
  /** Checks in a row that the peer has not confirmed, and the pause after the last one. */
  check_1: ["client", peerTimeoutsMs.check_1],
  check_2: ["client", peerTimeoutsMs.check_2],
  check_3: ["client", peerTimeoutsMs.check_3],
  check_pause: ["client", peerTimeoutsMs.check_pause],
  /** Flows that this host has let go, and their addresses. */
  lost: ["flow", 10_000],
  losing: ["address", 5_000],

  // Other flows.
  /** This host has told the peer that it serves the flow. */
  claimed: ["flow", 2_000],
  /** The trackers name the peer as the owner. The agent adds the flows, and the kernel deletes one that the peer returns. */
  owned: ["flow", 0],
  /** The peer has handed on the flow's last packet, as the holder. */
  via: ["flow", 600_000],
  /**
   * `proxying`: the peer is alive and may have a transparent proxy's connections. `proxied`: the connections that the peer has kept.
   * `unproxied`: the connections that it has returned.
   */
  proxying: ["protocol", 1_250],
  proxied: ["flow", 15_000],
  unproxied: ["flow", 60_000],
} as const satisfies Record<string, SetKind>;

/** Sets that only a host with IPVS has. src/floating/ipvs/takeover.ts explains them. */
const ipvsSets = {
  /** The copies of the sync daemon that this host had when an address left, and the addresses for which it has listed them. */
  ipvs_inherited: ["flow", 0],
  ipvs_listed: ["address", 0],
  /** The holder serves these connections, or this host has cut them. */
  ipvs_disowned: ["flow", 0],
  /** The numbers of the inquiries that a holder has answered. */
  ipvs_answers: ["notice", 10_000],
} as const satisfies Record<string, SetKind>;

export type IpvsSet = keyof typeof ipvsSets;
export type HostSet = keyof typeof hostSets;
export type PeerSet = keyof typeof peerSets;

export const timeoutOf = (kind: HostSet | PeerSet): number => ({ ...hostSets, ...peerSets })[kind][1];

export const peerSet = (kind: PeerSet, peer: IpAddress): string => `${kind}_${addressKey(peer)}`;

function setsOf<Kind extends string>(
  table: Readonly<Record<Kind, SetKind>>,
  words: FamilyWords,
  nameOf: (kind: Kind) => string,
): Record<Kind, KernelSet> {
  const keys = keysOf(words);
  const sets = (Object.keys(table) as Kind[]).map((kind) => {
    const [key, timeoutMs] = table[kind];
    return [kind, kernelSet(nameOf(kind), keys[key].type, keys[key].fields, timeoutMs)];
  });
  return Object.fromEntries(sets);
}

export const setsOfHost = (words: FamilyWords): Record<HostSet, KernelSet> => setsOf(hostSets, words, (kind) => kind);
export const setsOfIpvs = (words: FamilyWords): Record<IpvsSet, KernelSet> => setsOf(ipvsSets, words, (kind) => kind);
export const setsOfPeer = (words: FamilyWords, peer: IpAddress): Record<PeerSet, KernelSet> =>
  setsOf(peerSets, words, (kind) => peerSet(kind, peer));

/** UDP flows in which this host has sent: floating address, client, client's port, port. */
export const udpSet = "udp_flows";
/** Clients with affinity that have connections here: floating address, client. The agent writes it. */
export const clientsSet = "clients";
/** Devices on whose networks an address floats, so that machines there may reply to the holder. The agent writes it. */
export const sharedDevicesSet = "shared_devices";
/** The addresses that rest. The agent writes it for the command line. */
export const restingSet = "resting";

/** The definitions of the sets that the agent writes. */
export function agentSets({ addressType: address }: FamilyWords): [name: string, definition: string][] {
  return [
    [udpSet, `type ${address} . ${address} . inet_service . inet_service; size ${flowsMax}; flags dynamic,timeout`],
    [clientsSet, `type ${address} . ${address}`],
    [sharedDevicesSet, "type ifname"],
    [restingSet, `type ${address}`],
  ];
}
