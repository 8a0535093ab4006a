/** A durable subscription with one reader: its position, its lock, and the events at which it fails. */
import { describe, expect, it, vi } from "vitest";
import {
  address,
  at,
  bug,
  Cluster,
  delay,
  failing,
  finish,
  forbidden,
  forEver,
  type Handler,
  numbered,
  otherAddress,
  pass,
  shared,
  single,
  startMs,
} from "./cluster.ts";

const subject = "baton.connections.>";

describe("the position (T6)", () => {
  it("is where the next run continues, also within a batch", async () => {
    const cluster = new Cluster();
    cluster.publish("abc", "d");
    const first = cluster.start(
      single,
      at("b", (_event, own) => own.abort()),
    );
    await finish(first.ended);
    expect(cluster.stored("position-audit")).toEqual({ sequence: 1, atMs: startMs, handled: 2, subject });
    expect([first.seen, await cluster.read(single), await cluster.read(single)]).toEqual(["a b", "c d", ""]);
    expect(cluster.stored("position-audit")).toEqual({ sequence: 2, atMs: startMs, subject });
    await pass(10);
    expect([cluster.records(), cluster.server.subscriptions.size, vi.getTimerCount()]).toEqual([[], 0, 0]);
  });

  it("is written once a second while events come, and not while none comes", async () => {
    const cluster = new Cluster();
    cluster.publish(numbered(100));
    cluster.start(single, () => delay(100));
    await pass(5_500);
    expect(cluster.stored("position-audit")).toMatchObject({ handled: 50, crashes: 1 });
    await pass(10_000);
    const writes = cluster.count(/^update position/);
    await pass(60_000);
    expect([writes, cluster.count(/^update position/)]).toEqual([11, 11]);
  });

  it("is written when the program closes its connection in the loop's body", async () => {
    const cluster = new Cluster();
    cluster.publish("ab");
    await cluster.run(
      single,
      at("b", (_event, own) => own.events.close()),
    );
    expect(await cluster.read(single)).toBe("b");
  });

  it("is written at the end if NATS has refused it before", async () => {
    const cluster = new Cluster();
    cluster.publish("a");
    const reader = cluster.start(single, () => cluster.fail(/^update position/, 1));
    await pass(3_000);
    await reader.stop();
    expect(await cluster.read(single)).toBe("");
  });

  it("says after a regular end that the run has not crashed, unless the subscription is removed", async () => {
    const cluster = new Cluster();
    for (const isRemoved of [false, true]) {
      cluster.publish("a");
      const reader = cluster.start(single);
      await pass(3_000);
      if (isRemoved) await finish(cluster.events.forget("audit"));
      await reader.stop();
      if (isRemoved) expect(cluster.stream.consumers.has("position-audit")).toBe(false);
      else expect(cluster.stored("position-audit")).not.toHaveProperty("crashes");
    }
  });

  it("passes the messages of other addresses, so their expiry is no gap", async () => {
    const cluster = new Cluster();
    cluster.publish("a");
    cluster.publishAt(otherAddress, "x");
    expect(await cluster.read({ ...single, address })).toBe("a");
    cluster.stream.expire();
    expect(await cluster.read({ ...single, address })).toBe("");
  });

  it.each([
    ["new", 1, { sequence: 1, atMs: startMs }],
    ["all", 0, { sequence: 0 }],
    ["all", 1, undefined],
    [{ since: new Date(5) }, 1, undefined],
    [{ since: new Date(5) }, 3, { sequence: 0, atMs: 5 }],
    [{ since: new Date(startMs) }, 3, undefined],
  ] as const)(
    "of the start %j among %i messages is stored before the first event as %j",
    async (from, count, position) => {
      const cluster = new Cluster();
      cluster.publish(...numbered(count).map((id) => [id]));
      if (count > 1) cluster.stream.expire(1);
      cluster.fail(/^add lock/, 1, forbidden);
      await expect(cluster.run({ ...single, from })).rejects.toThrow("not permitted");
      const stored = cluster.stream.consumers.has("position-audit") ? cluster.stored("position-audit") : undefined;
      expect(stored).toEqual(position && { ...position, subject });
    },
  );

  it("belongs to one address, and must be valid", async () => {
    const cluster = new Cluster();
    await cluster.run(single);
    await expect(cluster.run({ ...single, address })).rejects.toThrow(
      "audit reads baton.connections.>, not baton.conn",
    );
    await cluster.store("position-audit", "{}");
    await expect(cluster.run(single)).rejects.toThrow("audit has no valid position");
  });

  it("stays before a gap until the subscriber has handled that (T7)", async () => {
    const cluster = new Cluster();
    await cluster.run(single);
    cluster.publish("a", "b");
    cluster.stream.expire(1);
    expect(await cluster.read(single, bug)).toBe("expired");
    expect(await cluster.failedEvents()).toMatchObject([{ key: "connections-0-0", state: "failed" }]);
    expect([await cluster.read(single, at("b", bug)), await cluster.read(single)]).toEqual(["expired#2 b", "b#2"]);
  });

  it("stays before a gap in another stream until a message has told of it (T7)", async () => {
    const cluster = new Cluster();
    await cluster.readActions(single);
    cluster.publishActions("ann");
    cluster.audit.expire();
    expect(await cluster.readActions(single)).toBe("");
    cluster.publishActions("bob", "cid");
    await finish(
      (async () => {
        for await (const _event of cluster.events.audit(single)) break;
      })(),
    );
    expect([await cluster.readActions(single), await cluster.readActions(single)]).toEqual(["…bob cid", ""]);
  });

  it("is continued by replicas, and back", async () => {
    const cluster = new Cluster();
    const seen: string[] = [];
    for (const [id, options] of [
      ["a", shared],
      ["b", single],
      ["c", shared],
    ] as const) {
      cluster.publish(id);
      seen.push(await cluster.read(options));
    }
    expect(seen).toEqual(["a", "b", "c"]);
  });

  it("notices writes that NATS has lost, but not a rounded time (T7)", async () => {
    const cluster = new Cluster();
    cluster.publish("a");
    await cluster.store("position-audit", { sequence: 1, atMs: startMs - 1, subject });
    expect(await cluster.read(single)).toBe("");
    await cluster.store("position-audit", { sequence: 1, atMs: startMs - 2, subject });
    expect(await cluster.read(single)).toBe("stream-lost a");
  });
});

describe("the lock", () => {
  it("lets a second process wait and say so, and take over within a second", async () => {
    const cluster = new Cluster();
    const first = cluster.start(single);
    await pass(100);
    const second = cluster.start(single);
    await pass(400);
    expect(second.notices).toEqual([]);
    await pass(60_000);
    cluster.publish("a");
    await pass(2_000);
    expect(cluster.count(/lock/)).toBeLessThan(200);
    first.connection.kill();
    cluster.publish("b");
    await pass(1_000);
    expect([first.seen, second.seen, first.notices]).toEqual(["a", "b", []]);
    expect(second.notices).toEqual([
      expect.stringMatching(/^process \d+ on \S+ reads the durable subscription audit; waiting until it stops$/),
      "the durable subscription audit continues in this process",
    ]);
  });

  it("goes to a waiting process 20 s after its holder has frozen, which then waits itself", async () => {
    const cluster = new Cluster();
    const first = cluster.start(single);
    await pass(100);
    first.connection.freeze();
    const second = cluster.start(single);
    cluster.publish("a");
    await pass(25_000);
    expect(second.timesOf("a")).toEqual([20]);
    first.connection.thaw();
    await pass(5_000);
    cluster.publish("b");
    await pass(5_000);
    expect([second.seen, first.seen.includes("b"), first.notices.length]).toEqual(["a b", false, 1]);
    await second.stop();
    cluster.publish("c");
    await pass(1_000);
    expect(first.seen).toMatch(/^(?:a )?c$/);
  });

  it("keeps a process that has lost it from writing its old position", async () => {
    const cluster = new Cluster();
    cluster.publish("a");
    const first = cluster.start(
      single,
      at("b", () => delay(10_000)),
    );
    await pass(2_000);
    cluster.publish("b", "c");
    await pass(100);
    cluster.stream.consumers.delete("lock-audit");
    await cluster.run({ ...single, follow: false }, () => delay(2_000));
    await pass(10_000);
    expect([first.seen, cluster.stored("position-audit")["sequence"]]).toEqual(["a b", 3]);
  });

  it("outlasts an outage, also in a process that waits for it", async () => {
    const cluster = new Cluster();
    const first = cluster.start(single);
    await pass(100);
    const second = cluster.start(single);
    await pass(1_000);
    cluster.fail(/./);
    await pass(120_000);
    cluster.mend();
    await first.stop();
    cluster.publish("a");
    await pass(2_000);
    expect(second.seen).toBe("a");
  });

  it("is free when a waiting process stops, or when the signal aborts while the loop's body hangs", async () => {
    const cluster = new Cluster();
    cluster.publish("a");
    const first = cluster.start(single, forEver);
    await pass(100);
    const second = cluster.start(single);
    await pass(100);
    expect([await second.stop(), cluster.server.subscriptions.size]).toEqual([new Error("stopped"), 1]);
    first.abort();
    await pass(10_000);
    expect([cluster.server.subscriptions.size, cluster.records(), vi.getTimerCount()]).toEqual([0, [], 0]);
  });

  it("does not make a program wait for a loop that it has abandoned", async () => {
    const cluster = new Cluster();
    cluster.publish("a");
    await finish(cluster.events.connections(single).next());
    expect((await finish(cluster.events.connections(single).next(), 100)).value?.message.id).toBe("a");
  });

  it("is replaced after 2 s if nobody holds it and NATS refuses to change it", async () => {
    const cluster = new Cluster();
    await cluster.run(single);
    cluster.publish("a");
    cluster.fail(/^update lock/);
    expect((await cluster.run(single)).timesOf("a")).toEqual([2]);
  });
});

describe("a failed event (T15)", () => {
  it("comes again after `retry` with a delay that doubles, and keeps the order", async () => {
    const cluster = new Cluster();
    cluster.publish("abc");
    const reader = await cluster.run(single, at("b", failing(4)));
    expect([reader.seen, reader.timesOf("b"), cluster.records()]).toEqual([
      "a b b#2 b#3 b#4 b#5 c",
      [0, 1, 3, 7, 15],
      [],
    ]);
    expect(reader.notices).toEqual(
      [2, 3, 4].map((count) =>
        expect.stringContaining(`waits at the event connections-1-1, which has failed ${count} times`),
      ),
    );
  });

  it("comes at once in the next loop after a `break` or an exception, and is counted", async () => {
    const cluster = new Cluster();
    cluster.publish("ab");
    const runs = [];
    for (let run = 0; run < 5; run++) runs.push(await cluster.run(single, at("b", bug)));
    expect(runs.map(({ seen }) => seen)).toEqual(["a b", "b#2", "b#3", "b#4", "b#5"]);
    expect([performance.now() < 500, runs.flatMap(({ notices }) => notices)]).toEqual([true, []]);
    expect(await cluster.failedEvents()).toMatchObject([{ attempts: 5, reason: "the loop ended at this event" }]);
  });

  it("keeps the delay of `retry` in the next loop", async () => {
    const cluster = new Cluster();
    cluster.publish("a");
    await cluster.run(single, ({ retry }) => {
      retry("later");
      bug();
    });
    expect(await cluster.failedEvents()).toMatchObject([{ attempts: 1, reason: "later", message: { id: "a" } }]);
    expect((await cluster.run(single)).timesOf("a")).toEqual([0]);
    expect(Math.floor(performance.now() / 100)).toBe(10);
  });

  it("waits only for its delay if the clock of the record's writer was ahead", async () => {
    const cluster = new Cluster();
    await cluster.run(single);
    cluster.publish("a");
    await cluster.store("failed_1_0-audit", {
      state: "failed",
      attempts: 3,
      atMs: cluster.stream.last.atMs,
      changedAtMs: startMs + 1e6,
    });
    expect((await cluster.run(single)).timesOf("a")).toEqual([4]);
  });

  it("is not one at which the signal has aborted the loop, unless it has failed before", async () => {
    const cluster = new Cluster();
    cluster.publish("a");
    const stopping: Handler = (_event, own) => {
      own.abort();
      bug();
    };
    await cluster.run(single, stopping);
    expect(await cluster.failedEvents()).toEqual([]);
    await cluster.run(single, (event, own) => {
      event.retry();
      stopping(event, own);
    });
    expect([await cluster.read(single, stopping), await cluster.read(single)]).toEqual(["a#2", "a#3"]);
    expect(performance.now()).toBeLessThan(1_500);
  });

  it("is delayed and counted in the process while NATS stores no record", async () => {
    const cluster = new Cluster();
    cluster.publish("ab");
    cluster.fail(/^add failed/);
    const reader = await cluster.run(single, at("a", failing(3)));
    expect([reader.seen, reader.timesOf("a")]).toEqual(["a a#2 a#3 a#4 b", [0, 1, 3, 7]]);
  });

  it("waits for NATS to read its record", async () => {
    const cluster = new Cluster();
    cluster.publish("a");
    const reader = cluster.start(single, failing(1));
    cluster.fail(/^info failed/, 200);
    await pass(120_000);
    expect(reader.seen).toBe("a a#2");
  });

  it("has a record of its own, which a later message with its sequence does not inherit", async () => {
    const cluster = new Cluster();
    await cluster.run(single);
    cluster.publish("a");
    await cluster.store("aside_1_0-audit", { attempts: 3, atMs: 5, changedAtMs: 5 });
    await cluster.store("aside_1_0-other", { attempts: 3, atMs: cluster.stream.last.atMs, changedAtMs: 5 });
    expect(await cluster.read(single)).toBe("a");
  });

  it("loses its record when the position has passed it, and all lose theirs with the position", async () => {
    const cluster = new Cluster();
    cluster.publish("a");
    await cluster.run(single);
    const kept = ["aside_1_0-audit", "failed_0_5-audit", "failed_1_0-other", "failed_2_0-audit"];
    for (const name of [...kept, "failed_1_0-audit", "batch_1_0-audit"]) await cluster.store(name, "");
    await cluster.run(single);
    expect(cluster.records()).toEqual(kept);
    cluster.stream.consumers.delete("position-audit");
    await cluster.run(single);
    expect(cluster.records()).toEqual(["failed_0_5-audit", "failed_1_0-other"]);
  });

  it("that is invalid ends each loop, until an operator sets it aside", async () => {
    const cluster = new Cluster();
    cluster.audit.publish("baton.audit.a", "no JSON");
    cluster.publishActions("ann");
    await expect(cluster.readActions(single)).rejects.toThrow(
      /^message 1 of BATON_AUDIT is not valid: Unexpected token/,
    );
    expect(await cluster.failedEvents()).toEqual([
      {
        key: "audit-1-0",
        state: "failed",
        attempts: 1,
        changedAtMs: expect.any(Number),
        reason: expect.stringContaining("not valid"),
      },
    ]);
    await finish(cluster.events.setAside("audit", "audit-1-0"));
    expect(await cluster.readActions(single)).toBe("ann");
  });
});

describe("a slow event", () => {
  it("is listed as running after some seconds, for as long as it runs", async () => {
    const cluster = new Cluster();
    cluster.publish("ab");
    const reader = cluster.start(
      single,
      at("a", () => delay(60_000)),
    );
    await pass(3_900);
    expect(cluster.records()).toEqual([]);
    await pass(50_000);
    expect(await cluster.failedEvents()).toEqual([
      {
        key: "connections-1-0",
        state: "running",
        attempts: 1,
        changedAtMs: expect.any(Number),
        message: expect.anything(),
      },
    ]);
    await pass(30_000);
    expect([reader.seen, cluster.records()]).toEqual(["a b", []]);
  });

  it("is not one that has succeeded, or that waits for its delay", async () => {
    const cluster = new Cluster();
    cluster.publish("a");
    cluster.start(
      single,
      at("b", (event) => event.retry()),
    );
    await pass(20_000);
    expect(cluster.count(/failed/)).toBe(0);
    cluster.publish("b");
    await pass(14_000);
    expect(await cluster.failedEvents()).toMatchObject([{ state: "failed", attempts: 4 }]);
  });
});

describe("a crash (T15)", () => {
  async function crashes(cluster: Cluster, id: string, count: number): Promise<string[]> {
    const seen: string[] = [];
    for (let run = 0; run < count; run++) {
      const reader = cluster.start(
        single,
        at(id, (_event, own) => own.crash()),
      );
      await pass(3_000);
      seen.push(reader.seen.split(" ").slice(-2).join(" "));
    }
    return seen;
  }

  it("counts for its event from the second one on, and for no other event", async () => {
    const cluster = new Cluster();
    cluster.publish("ab", "c!d");
    expect(await crashes(cluster, "!", 4)).toEqual(["c !", "c !", "!#2", "!#3"]);
    await pass(10_000);
    expect(await cluster.failedEvents()).toMatchObject([
      { state: "failed", attempts: 3, reason: "its process ended or hung" },
    ]);
    const reader = await cluster.run(single);
    expect([reader.seen, cluster.records()]).toEqual(["!#4 d", []]);
  });

  it("counts only for the event after the stored position, and not for one with its index in another batch", async () => {
    const cluster = new Cluster();
    cluster.publish("ab", "cd");
    await cluster.store("position-audit", {
      sequence: 1,
      atMs: startMs,
      handled: 0,
      subject,
      crashes: 1,
      trying: true,
    });
    expect(await cluster.read(single)).toBe("a#2 b c d");
  });

  it("at an event that comes again repeats no event before it", async () => {
    const cluster = new Cluster();
    cluster.publish("abc");
    await cluster.store("position-audit", { sequence: 0, subject });
    await cluster.store("failed_1_2-audit", { state: "failed", attempts: 1, atMs: startMs, changedAtMs: 0 });
    cluster.start(
      single,
      at("c", (_event, own) => own.crash()),
    );
    await pass(100);
    expect(await cluster.read(single)).toBe("c#3");
  });

  it("does not reset the count of an event that was slow before", async () => {
    const cluster = new Cluster();
    cluster.publish("a");
    const { atMs } = cluster.stream.last;
    await cluster.store("position-audit", { sequence: 1, atMs, handled: 0, subject, crashes: 2, trying: true });
    await cluster.store("failed_1_0-audit", { state: "running", attempts: 5, atMs, changedAtMs: atMs });
    const reader = await cluster.run(single);
    expect([reader.seen, reader.timesOf("a")]).toEqual(["a#6", [0]]);
  });

  it.each([
    [0, 1],
    [1, 250],
    [2, 300],
  ])(
    "after %i of them, the reader stores its position before %i of 300 stored events, and no later one",
    async (count, writes) => {
      const cluster = new Cluster();
      cluster.publish(numbered(300));
      await cluster.store("position-audit", { sequence: 0, subject, crashes: count });
      const counts: unknown[] = [];
      cluster.start(
        single,
        at("e0", () => counts.push(cluster.stored("position-audit")["crashes"])),
      );
      await pass(600);
      cluster.publish("xyz");
      await pass(100);
      expect([counts, cluster.count(/^update position/)]).toEqual([[count + 1], writes]);
    },
  );
});
