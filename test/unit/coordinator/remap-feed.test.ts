import pino from "pino";
import { describe, expect, it } from "vitest";
import type { Bus } from "../../../src/cluster/bus/bus.ts";
import { Outbox, type OutgoingMessage } from "../../../src/cluster/bus/outbox.ts";
import { auditStreamName, RemapFeed, remapStreamName } from "../../../src/coordinator/events/remap-feed.ts";
import { unpublishedAudits, unpublishedEnds } from "../../../src/coordinator/events/unpublished.ts";
import type { Remap } from "../../../src/core/api/remap.ts";
import { systemClock } from "../../../src/runtime/clock.ts";
import { waitFor } from "../../../src/runtime/retry.ts";
import { FakeCluster, publicA } from "../../support/fake-cluster.ts";
import { MemoryBus } from "../../support/memory-bus.ts";
import { SimulatedClock } from "../../support/simulated-clock.ts";

async function wholeLife(): Promise<readonly Remap[]> {
  const cluster = new FakeCluster();
  cluster.connectAll();
  await cluster.settle();
  await cluster.addAddress(publicA, "vm-a");
  const { id } = await cluster.created(publicA, "vm-b");
  await cluster.until(() => cluster.remap(id).phase === "completed");
  return cluster.published;
}

function outboxOn(bus: Pick<Bus, "publish">, onDrop: () => void = () => undefined): Outbox {
  return new Outbox({ bus, onDrop, clock: systemClock, log: pino({ level: "silent" }) });
}

const anyMessage = (text: string) => ({ subject: "s", text, id: text, stable: true });

describe("queued messages", () => {
  it("are all stored before a process ends, unless the time limit expires (E17)", async () => {
    const bus = new MemoryBus();
    const end = new AbortController();
    const limits = { maxAgeMs: 1e6, maxBytes: 1e6, duplicateWindowMs: 1e6, replicas: 1 };
    await bus.ensureStream({ name: "S", subjects: ["s"], ...limits }, end.signal);
    const outbox = outboxOn(bus);
    for (let i = 0; i < 20; i++) outbox.push(anyMessage(`${i}`));
    const running = outbox.run(end.signal);
    await outbox.drained(AbortSignal.timeout(5_000));
    expect([outbox.waiting, (await bus.streamRange("S", end.signal)).last]).toEqual([0, 20n]);
    bus.setConnected(false);
    outbox.push(anyMessage("late"));
    await outbox.drained(AbortSignal.timeout(50));
    expect(outbox.waiting).toBe(1);
    end.abort();
    await running;
  });

  it("are dropped and counted, oldest first, when the queue is full", () => {
    let dropped = 0;
    const outbox = outboxOn({ publish: async () => 1n }, () => dropped++);
    for (let i = 0; i < 10_003; i++) outbox.push(anyMessage(`${i}`));
    expect([outbox.waiting, dropped]).toEqual([10_000, 3]);
  });
});

describe("the feed of remaps", () => {
  it("gives stored changes the same message id whichever leader publishes them (E17)", async () => {
    const [first] = await wholeLife();
    if (first === undefined) throw new Error("no remap");
    const ids = (process: string): string[] => {
      const pushed: OutgoingMessage[] = [];
      const feed = new RemapFeed({ push: (message) => pushed.push(message) }, process, systemClock);
      feed.changed(first, 4);
      feed.changed({ ...first, phase: "arming" }, 5);
      feed.changed({ ...first, phase: "arming", requestedBy: "else" }, 5);
      const action = { action: "address-add", entry: { by: "me" }, atMs: 0 };
      feed.audit({ ...action, key: "inventory.7" });
      feed.audit(action);
      return pushed.map(({ id }) => id);
    };
    expect(ids("p")).toEqual([`${first.id}.4`, `${first.id}.5`, "p.1", "audit inventory.7", "p.2"]);
    expect(ids("q")).toEqual([`${first.id}.4`, `${first.id}.5`, "q.1", "audit inventory.7", "q.2"]);
  });

  it("finds ends of remaps and actions that were stored but not published (E17)", async () => {
    const bus = new MemoryBus();
    const { signal } = new AbortController();
    const limits = { maxAgeMs: 1e6, maxBytes: 1e6, duplicateWindowMs: 1e6, replicas: 1 };
    await bus.ensureStream({ name: remapStreamName, subjects: ["baton.remaps.*"], ...limits }, signal);
    await bus.ensureStream({ name: auditStreamName, subjects: ["baton.audit.*"], ...limits }, signal);
    const life = await wholeLife();
    const [last] = life.slice(-1);
    if (last === undefined) throw new Error("no remap");
    const ended = ["a", "b", "c"].map((id) => ({ remap: { ...last, id }, step: 9 }));
    const audits = [1, 2, 3].map((n) => ({ action: "address-add", entry: { n }, atMs: n, key: `inventory.${n}` }));
    expect(await unpublishedAudits(bus, audits, signal)).toEqual(audits);
    const publish = async (subject: string, text: string): Promise<void> =>
      void (await bus.publish(subject, new TextEncoder().encode(text), { messageId: text, signal }));
    await publish("baton.remaps.a", '{"phase":"completed"}');
    await publish("baton.remaps.b", '{"phase":"draining"}');
    await publish("baton.audit.address-add", '{"record":"inventory.2"}');
    await publish("baton.audit.address-add", "no JSON");
    expect(await unpublishedEnds(bus, ended, signal)).toEqual(ended.slice(1));
    expect((await unpublishedAudits(bus, audits, signal)).map(({ key }) => key)).toEqual([
      "inventory.1",
      "inventory.3",
    ]);
  });

  it("publishes every phase in order, even if the bus is slow and sometimes fails", async () => {
    const seen: string[] = [];
    let calls = 0;
    const bus: Pick<Bus, "publish"> = {
      async publish(subject, data) {
        if (++calls % 3 === 0) throw new Error("offline");
        seen.push(`${subject} ${(JSON.parse(new TextDecoder().decode(data)) as Remap).phase}`);
        return BigInt(calls);
      },
    };
    const outbox = outboxOn(bus);
    const feed = new RemapFeed(outbox, "p", systemClock);
    const end = new AbortController();
    const life = await wholeLife();
    for (const remap of life) feed.changed(remap, 1);
    const running = outbox.run(end.signal);
    const id = life[0]?.id;
    await waitFor(() => seen.at(-1)?.endsWith("completed"), { signal: end.signal, timeoutMs: 5_000, what: "the end" });
    end.abort();
    await running;
    const phases = seen.filter((line, index) => line !== seen[index - 1]);
    expect(phases).toEqual(
      ["preparing", "arming", "switching", "draining", "finalizing", "completed"].map((p) => `baton.remaps.${id} ${p}`),
    );
    expect(seen.length).toBeLessThan(life.length);
  });

  it("publishes few of a long drain's figures, the last ones too, and other changes at once", async () => {
    const draining = (await wholeLife()).find(({ phase }) => phase === "draining") as Remap;
    using clock = new SimulatedClock();
    const texts: string[] = [];
    const feed = new RemapFeed({ push: ({ text }) => texts.push(text) }, "p", clock);
    let watched = 0;
    using _watch = feed.watch(draining.id, () => watched++);
    const change = (requestedBy: string) => feed.changed({ ...draining, requestedBy }, 4);
    for (let count = 1; count <= 1_000; count++) {
      change(`figure ${count}`);
      await clock.advance(1_000);
    }
    expect(watched).toBe(1_000);
    expect(texts.length).toBeLessThan(70);
    await clock.advance(300_000);
    expect(texts.at(-1)).toContain("figure 1000");

    change("words 1");
    change("words 2");
    feed.endTerm();
    await clock.advance(300_000);
    expect(texts.at(-1)).toContain("words 1");
  });

  it("calls a watcher for changes only", async () => {
    const feed = new RemapFeed({ push: () => undefined }, "p", systemClock);
    const [first, second] = await wholeLife();
    if (first === undefined || second === undefined) throw new Error("no remap");
    const seen: Remap[] = [];
    const watch = feed.watch(first.id, (remap) => seen.push(remap));
    for (const remap of [first, first, { ...first, phase: "arming" as const }]) feed.changed(remap, 1);
    watch[Symbol.dispose]();
    feed.changed(second, 1);
    expect(seen.map(({ phase }) => phase)).toEqual(["preparing", "arming"]);
  });
});
