/** A watch of the store that stays open, and brings nothing more. */

import { test } from "vitest";
import type { KvBucket, KvChange } from "../../../src/cluster/bus/kv.ts";
import { Coordinator, type CoordinatorOptions } from "../../../src/coordinator/coordinator.ts";
import { encodeEntry, leaseKey } from "../../../src/coordinator/store/stored.ts";
import type { Clock } from "../../../src/runtime/clock.ts";
import { SimulatedClock } from "../../support/simulated-clock.ts";

const released = encodeEntry({ leader: "c2", endpoint: "e", process: "p2", beat: 0, released: true }, "p2");

/** The first watch stalls, before or after it has read the store. With `rival`, it then misses the lease of another coordinator. */
function stallingStore(completes: boolean, rival: boolean, clock: Clock): Partial<KvBucket> {
  const stored: KvChange[] = [];
  let watches = 0;
  let watcher: ((change: KvChange) => void) | undefined;
  return {
    extent: async () => ({ keys: 0, revision: 0 }),
    read: async () => undefined,
    removeMarkers: async () => false,
    async create(key, value) {
      if (stored.some((change) => change.key === key)) return { kind: "taken" };
      const revision = stored.length + 1;
      stored.push({ key, value, revision });
      watcher?.({ key, value, revision });
      return { kind: "created" };
    },
    async watchAll(onChange, onComplete, signal) {
      const stalls = watches++ === 0;
      for (const change of stored) onChange(change);
      if (completes || !stalls) onComplete();
      if (!stalls) watcher = onChange;
      else if (rival) stored.push({ key: leaseKey(1n), value: released, revision: 1 });
      await clock.sleep(60_000, signal).catch(() => undefined);
    },
  };
}

test.for([
  { when: "while it reads the store", completes: false, rival: false, leases: ["hold"] },
  { when: "before its own lease", completes: true, rival: false, leases: ["hold", "release", "hold"] },
  { when: "before the lease of another one", completes: true, rival: true, leases: ["hold"] },
])(
  "a coordinator whose watch stalls $when reads the store again, and leads (F11)",
  async ({ completes, rival, leases }, { expect }) => {
    const clock = new SimulatedClock();
    const bucket = stallingStore(completes, rival, clock);
    const [logged, orders]: [string[], string[]] = [[], []];
    const coordinator = new Coordinator({
      openBucket: async () => bucket,
      onStoreLost: () => new DisposableStack(),
      renewal: {
        ready: Promise.resolve(),
        ageMs: () => 0,
        nowMs: () => 0,
        hold: () => orders.push("hold"),
        release: () => orders.push("release"),
      },
      ...{ name: "c1", endpoint: "e", process: "p1", leaseMs: 100, shards: 8, firstAddresses: [] },
      projection: { fabric: [], publicPrefixes: [] },
      events: { takenOver: () => undefined },
      onWrite: () => undefined,
      clock,
      random: () => 0,
      newLease: () => "ab".repeat(12),
      log: { info: () => undefined, error: ({ error }: { error: Error }) => logged.push(error.message) },
    } as unknown as CoordinatorOptions);
    const end = new AbortController();
    const running = coordinator.run(end.signal);
    try {
      await clock.until("a leader", () => coordinator.leader, 8_000);
      expect(logged).toEqual([expect.stringContaining("no change of the store")]);
      expect(orders).toEqual(leases);
    } finally {
      end.abort();
      await running;
    }
  },
);
