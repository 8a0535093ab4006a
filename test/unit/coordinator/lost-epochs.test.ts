/** A coordinator whose store has an older epoch than the trackers (SPEC H7). */
import pino from "pino";
import { expect, it } from "vitest";
import { adoptLostEpochs } from "../../../src/coordinator/shards/lost-epochs.ts";
import type { Assignment } from "../../../src/core/placement/assignment.ts";
import { publicA } from "../../support/fake-cluster.ts";
import { MemoryEpochLog } from "../../support/memory-epoch-log.ts";
import { SimulatedClock } from "../../support/simulated-clock.ts";

const heldBy = (name: string): Assignment["holders"] =>
  Array.from({ length: 4 }, () => ({ primary: { name, endpoint: `${name}:1` } }));
const layouts = new Map([[publicA, { buckets: 2, generation: 3 }]]);

it.each([
  ["takes the epoch of a dedicated tracker", "t2", 9n, { epoch: 9n, holders: heldBy("t2"), layouts }],
  [
    "takes only number and layouts from a tracker beside an agent",
    "vm-a",
    9n,
    { epoch: 10n, holders: heldBy("t1"), layouts },
  ],
  ["ignores a number that is too far ahead", "t2", 2_000_000n, { epoch: 3n, holders: heldBy("t1") }],
  ["ignores an older epoch", "t2", 2n, { epoch: 3n, holders: heldBy("t1") }],
])("a coordinator with a restored store %s (F12)", async (_what, name, epoch, expected) => {
  using clock = new SimulatedClock();
  const end = new AbortController();
  const epochs = new MemoryEpochLog({ shards: 4 });
  await epochs.create({ epoch: 3n, holders: heldBy("t1") }, end.signal);
  const running = adoptLostEpochs(
    {
      ...{ epochs, clock, log: pino({ level: "silent" }) },
      reports: async () => [{ name, endpoint: `${name}:1`, epoch }],
      assignmentAt: async () => ({ epoch, holders: heldBy(name), layouts }),
      dedicated: () => ["t1:1", "t2:1"],
    },
    end.signal,
  );
  await clock.advance(60_000);
  end.abort();
  await running;
  expect(epochs.current).toMatchObject(expected);
});
