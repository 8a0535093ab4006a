/** The largest number of packets within any one second, as a switch with ARP inspection counts them. */
export function peakPerSecond(timesMs: readonly number[]): number {
  const within = (startMs: number): number =>
    timesMs.filter((atMs) => atMs >= startMs && atMs < startMs + 1_000).length;
  return Math.max(0, ...timesMs.map(within));
}
