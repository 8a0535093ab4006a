/** Counters for metrics. Only the state machine changes them. */
export interface GossipCounters {
  probes: number;
  /** Probes whose direct ping was not answered in time. */
  indirectProbes: number;
  /** Probes that were answered by TCP but not by UDP. */
  streamRescues: number;
  probesFailed: number;
  /** Pings that were addressed to another member. */
  misdirectedPings: number;
  probesForOthers: number;
  probesForOthersRefused: number;
  suspicions: number;
  confirmations: number;
  deaths: number;
  refutations: number;
  conflicts: number;
  /** Members beyond the limit, and members without a protocol version in common. */
  refusedMembers: number;
  stalls: number;
  pushPulls: number;
  pushPullsFailed: number;
  reconnects: number;
}

export function noCounts(): GossipCounters {
  return {
    probes: 0,
    indirectProbes: 0,
    streamRescues: 0,
    probesFailed: 0,
    misdirectedPings: 0,
    probesForOthers: 0,
    probesForOthersRefused: 0,
    suspicions: 0,
    confirmations: 0,
    deaths: 0,
    refutations: 0,
    conflicts: 0,
    refusedMembers: 0,
    stalls: 0,
    pushPulls: 0,
    pushPullsFailed: 0,
    reconnects: 0,
  };
}
