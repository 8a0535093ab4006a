/** Judges whether processes and store have grown between two measurements of a chaos run. Pure. */

/** Figures by their owner, which is a service or the store, and by their name. */
export type Counts = Readonly<Record<string, Readonly<Record<string, number>>>>;

/** What has happened between the measurements. */
export interface Work {
  readonly remaps: number;
  readonly faults: number;
}

/** How much each figure may rise. A figure without an entry may not rise at all. */
const allowances: Readonly<Record<string, (work: Work, then: number) => number>> = {
  // Node.js compiles more code as it runs, and coordinators keep the newest 1,000 remaps.
  heapKiB: ({ remaps }) => 6_144 + 10 * Math.min(remaps, 1_000),
  // Node.js returns free memory late.
  residentKiB: () => 65_536,
  // Services connect to a tracker or a coordinator when they first need it.
  files: () => 8,
  // LevelDB starts a thread at its first compaction.
  threads: () => 1,
  // Each of the 32 shards has two copies. Some may be missing after a fault.
  "flow consumers": (_, then) => 64 - then,
  // The store keeps one record of each of the newest 1,000 remaps, and the newest 100 requests (R17).
  "keys remap": ({ remaps }) => Math.min(remaps, 1_000) + 100,
  "keys inventory": ({ remaps }) => Math.min(remaps, 1_000),
  // A fault may cause takeovers and new epochs. The store keeps the newest 1,000 of each.
  "keys lease": ({ faults }) => 2 * faults,
  "keys history": ({ faults }) => 2 * faults,
  // A tracker that returns gets its copies back four at a time, with an epoch for each step (P7).
  "keys epoch": ({ faults }) => Math.min(16 * faults, 1_000),
};

/**
 * One line for each figure that has risen too far. Services of one kind exchange their roles, as a leader and a follower do. So
 * each is compared with the highest earlier figure of its kind.
 */
export function growthOf(before: Counts, after: Counts, work: Work): string[] {
  return Object.entries(after).flatMap(([owner, figures]) =>
    Object.entries(figures).flatMap(([name, now]) => {
      const peers = Object.keys(before).filter((other) => kindOf(other) === kindOf(owner));
      const then = Math.max(0, ...peers.map((peer) => before[peer]?.[name] ?? 0));
      const allowed = allowances[name]?.(work, then) ?? 0;
      return now <= then + allowed ? [] : [`${owner}: ${name} rose from ${then} to ${now}, by more than ${allowed}`];
    }),
  );
}

function kindOf(owner: string): string {
  return owner.replace(/[-\d].*/, "");
}

export function describeCounts(before: Counts, after: Counts): string {
  const lines = Object.entries(after).map(([owner, figures]) => {
    const changes = Object.entries(figures).map(([name, now]) => `${name} ${before[owner]?.[name] ?? 0} to ${now}`);
    return `  ${owner}: ${changes.join(", ")}`;
  });
  return lines.join("\n");
}
