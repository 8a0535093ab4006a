import { expect, test, vi } from "vitest";
import { TrackerCandidates } from "../../../src/coordinator/shards/candidates.ts";
import { placeShards } from "../../../src/coordinator/shards/placing.ts";
import { assignShards } from "../../../src/core/placement/next-assignment.ts";
import { SharedEpochs } from "../../support/epochs.ts";
import { Believed, member } from "../../support/membership.ts";
import { MemoryBus } from "../../support/memory-bus.ts";
import { countOf } from "../../support/placement.ts";
import { SimulatedClock } from "../../support/simulated-clock.ts";
import { quietLog } from "../../support/tracker.ts";

const shards = 4;
const trackers = ["t1", "t2", "t3"].map((name) => ({ name, endpoint: `${name}:1` }));

test("a coordinator waits for the first epoch, then reassigns the shards of dead trackers (H10, P5)", async () => {
  const clock = new SimulatedClock();
  const stop = new AbortController();
  const epochs = new SharedEpochs();
  const bus = new MemoryBus();
  const published: { readonly [field: string]: unknown }[] = [];
  using _listener = bus.listen("baton.cluster.shard-placed", (data) =>
    published.push(JSON.parse(Buffer.from(data).toString())),
  );
  const membership = new Believed(
    "c1",
    trackers.map(({ name }) => member(name)),
  );
  const moves: string[] = [];
  let asked = 0;
  const answering = new Set(["t1:1", "t2:1", "t3:1"]);
  const peers = {
    async report(endpoint: string) {
      asked++;
      const [name = ""] = endpoint.split(":");
      return answering.has(endpoint) ? { name, endpoint, epoch: 1n, replicas: new Map() } : undefined;
    },
    async *rows() {},
  };
  const running = placeShards(
    {
      ...{ name: "c1", shards, epochs: epochs.view(), membership, peers, bus, log: quietLog },
      clock,
      random: () => 0,
      onMove: ({ reason }) => moves.push(reason.kind),
    },
    stop.signal,
  );
  await clock.advance(20_000);
  expect(epochs.created).toEqual([]);
  epochs.create(assignShards(1n, shards, trackers));
  await clock.until("all trackers to be queried", () => asked >= trackers.length);
  membership.become([member("t1"), member("t2"), member("t3", "dead")]);
  membership.happens({ kind: "dead", member: member("t3", "dead") });
  answering.delete("t3:1");
  await clock.until(
    "t3 to have no shard",
    () => epochs.created.length > 1 && countOf(epochs.created.at(-1), "t3") === 0,
  );
  expect(epochs.created[0]?.epoch).toBe(1n);
  expect(published).toContainEqual(expect.objectContaining({ event: "shard-placed", by: "c1", epoch: 2, from: "t3" }));
  expect(new Set(moves)).toEqual(new Set(["member-left", "promoted"]));
  stop.abort();
  await running;
});

test("a coordinator creates the first epoch if only agents can host trackers (H10)", async () => {
  const clock = new SimulatedClock();
  const stop = new AbortController();
  const epochs = new SharedEpochs();
  const hosts = ["vm-a", "vm-b"].map((name) => ({ ...member(name), roles: ["tracker", "agent"] as const }));
  const peers = { report: async () => undefined, async *rows() {} };
  const running = placeShards(
    {
      ...{
        name: "c1",
        shards,
        epochs: epochs.view(),
        membership: new Believed("c1", hosts),
        peers,
        bus: new MemoryBus(),
      },
      ...{ clock, log: quietLog, random: () => 0, onMove: () => undefined, beginMs: 20 },
    },
    stop.signal,
  );
  await clock.until("the first epoch", () => epochs.created.length > 0);
  expect(epochs.created[0]?.epoch).toBe(1n);
  expect(["vm-a", "vm-b"].map((name) => countOf(epochs.created[0], name))).toEqual([shards, shards]);
  stop.abort();
  await running;
});

test("placement learns of a drain at once, and not at its next interval (P17)", async () => {
  const stop = new AbortController();
  const listeners = new Set<() => void>();
  const candidates = new TrackerCandidates({
    membership: new Believed("c1", []),
    epochs: new SharedEpochs().view(),
    peers: { report: async () => undefined, async *rows() {} },
    clock: new SimulatedClock(),
    onDrained(listener) {
      listeners.add(listener);
      return { [Symbol.dispose]: () => void listeners.delete(listener) };
    },
  });
  const changed = vi.fn();
  using _changes = candidates.onChange(changed);
  const running = candidates.run(stop.signal);
  for (const listener of listeners) listener();
  expect(changed).toHaveBeenCalledOnce();
  stop.abort();
  await running;
  expect(listeners.size).toBe(0);
});
