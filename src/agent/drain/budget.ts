/** The budget of a remap's source: the share of one processor for each periodic job whose cost grows with the connections. */
export const drainBudget = {
  /** Counting the sockets. */
  sockets: 0.02,
  /** Counting translated connections and UDP flows, for which the kernel walks its whole connection table. */
  entries: 0.01,
  /** Grouping the flows by port, network and age. */
  summaries: 0.005,
  keepAlives: 0.025,
  /** Searching all sockets for new BGP sessions. */
  sessions: 0.005,
} as const;

/** Cheap rounds get a larger share, so that a small drain is counted several times a second. */
const small = { costMs: 25, share: 0.05 } as const;

/** The share for a round of a job that has taken so long. */
export function shareOf(job: keyof typeof drainBudget, tookMs: number): number {
  return tookMs <= small.costMs ? small.share : drainBudget[job];
}

/** No job takes less time for a connection. */
const connectionCostMs = 0.001;

/** The least time between two rounds. It holds from the first round on, whose own time proves nothing. */
export function leastPeriodMs(job: keyof typeof drainBudget, connections: number): number {
  const costMs = connections * connectionCostMs;
  return costMs / shareOf(job, costMs);
}
