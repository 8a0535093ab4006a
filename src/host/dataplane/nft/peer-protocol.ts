/** The values that the rules of floating addresses and those of Services have in common. A change here affects both. */

const dayMs = 86_400_000;

/** By the name of a set. floating/sets.ts says what each set means. */
export const peerTimeoutsMs = {
  probed: 100,
  unanswered: dayMs,
  missed: dayMs,
  undelivered: 60_000,
  delivering: 100,
  kept: 120_000,
  check_1: 60_000,
  check_2: 60_000,
  check_3: 60_000,
  check_pause: 150,
} as const;

/** A peer behind a tunnel is silent if its answer takes longer. */
export const tunnelAnswerMs = 250;
/** Reports and heartbeats go to the port of the discard service. */
export const reportPort = 9;
/** Each DNS question stands alone, so it goes to the holder. */
export const dnsPort = 53;
/** The source ports of a tunnel. Each takes an entry in a host's connection tracking. */
export const sourcePorts = { from: 61_000, to: 61_064 } as const;
