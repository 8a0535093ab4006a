/** Timing and limits of the gossip protocol. The defaults are memberlist's for a local network. */

export interface GossipConfig {
  /** Interval between two probes. Only one probe runs at a time. */
  readonly probeIntervalMs: number;
  /** How long a direct ping may take before other members are asked to probe the target. */
  readonly probeTimeoutMs: number;
  readonly indirectProbes: number;
  /** Probe by TCP as well as through other members, because a network may block UDP alone. */
  readonly streamFallback: boolean;
  readonly gossipIntervalMs: number;
  readonly gossipNodes: number;
  /** How long a dead member still receives rumours. If it is alive, it can refute. */
  readonly gossipToTheDeadMs: number;
  /** A member sends each rumour this many times the number of digits of the cluster's size. */
  readonly retransmitMultiplier: number;
  readonly suspicionMultiplier: number;
  /** Lifeguard: an unconfirmed suspicion lasts this many times the minimum. 1 means always the minimum. */
  readonly suspicionMaxMultiplier: number;
  /** Lifeguard: poor local health extends a probe by at most this factor. 1 means that local health is ignored. */
  readonly awarenessMax: number;
  /** Lifeguard: helpers report failed probes. If no report arrives either, the prober's own network may be at fault. */
  readonly nacks: boolean;
  /** Lifeguard's buddy rule: a ping to a suspect includes the suspicion. */
  readonly tellSuspects: boolean;
  /** If a step is late by more than this, this process was stalled, and missing answers prove nothing. 0: disabled. */
  readonly stallMs: number;
  readonly pushPullIntervalMs: number;
  /** Interval at which a dead member or a seed is contacted again. */
  readonly reconnectIntervalMs: number;
  readonly streamTimeoutMs: number;
  /** A dead member's name can be used at another address only after this time. */
  readonly reclaimMs: number;
  /** Dead members and members that left are forgotten after this time. */
  readonly reapMs: number;
  /** Maximum size of a packet's messages, without the envelope. */
  readonly packetBytes: number;
  readonly loadIntervalMs: number;
  /** Number of load reports in each ping and ack, independent of the cluster's size. 0 means none. */
  readonly loadsPerPacket: number;
}

export const lanConfig: GossipConfig = {
  probeIntervalMs: 1_000,
  probeTimeoutMs: 500,
  indirectProbes: 3,
  streamFallback: true,
  gossipIntervalMs: 200,
  gossipNodes: 3,
  gossipToTheDeadMs: 30_000,
  retransmitMultiplier: 4,
  suspicionMultiplier: 4,
  suspicionMaxMultiplier: 6,
  awarenessMax: 8,
  nacks: true,
  tellSuspects: true,
  stallMs: 500,
  pushPullIntervalMs: 30_000,
  reconnectIntervalMs: 10_000,
  streamTimeoutMs: 10_000,
  reclaimMs: 30_000,
  reapMs: 24 * 3_600_000,
  packetBytes: 1_300,
  loadIntervalMs: 30_000,
  loadsPerPacket: 4,
};

/** SWIM as published, for comparison: suspicions of fixed length, and no local health. */
export function withoutLifeguard(config: GossipConfig): GossipConfig {
  return { ...config, suspicionMaxMultiplier: 1, awarenessMax: 1, nacks: false, tellSuspects: false, stallMs: 0 };
}
