/** Replicas that share a durable subscription: what they tell NATS of each batch, and how they pass failed, slow and fatal events. */
import { describe, expect, it, vi } from "vitest";
import { recordsMax } from "../../../../src/sdk/events/records.ts";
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
  startMs,
} from "./cluster.ts";

/** With delays in whole seconds, and without the signs of life. */
function answers({ stream }: Cluster): string[] {
  const final = stream.consumer("shared-audit").answers.filter((answer) => !answer.startsWith("working"));
  return final.map((answer) => answer.replace(/(?<=nak \d+ )\d+/, (ms) => String(Math.round(Number(ms) / 1_000))));
}

const fetchSizes = ({ server }: Cluster): number[] =>
  server.requests.flatMap((request) => /^fetch (\d+)/.exec(request)?.[1] ?? []).map(Number);
const batchesOf = (count: number): string[][] => numbered(count).map((id) => [id]);
const crashing: Handler = (_event, own) => own.crash();

/** Leaves no room for a record of this kind. */
async function fill(cluster: Cluster, kind: string): Promise<void> {
  for (let index = 0; index < recordsMax; index++) await cluster.store(`${kind}_999_${index}-audit`, "");
}

describe("while all goes well", () => {
  it("each event goes to one replica, nothing is recorded, and nothing is left behind (T6)", async () => {
    const cluster = new Cluster();
    cluster.publish(...batchesOf(40));
    const replicas = await Promise.all([0, 1].map(() => cluster.start({ ...shared, follow: false }, () => delay(60))));
    await finish(Promise.all(replicas.map(({ ended }) => ended)));
    expect(replicas.flatMap(({ seen }) => seen.split(" ")).sort()).toEqual(numbered(40).sort());
    expect(replicas.map(({ got }) => got.length > 10)).toEqual([true, true]);
    expect([cluster.count(/ (?:failed|batch|aside|lock)/), cluster.stored("position-audit")]).toEqual([
      0,
      { sequence: 40, atMs: startMs, subject: "baton.connections.>" },
    ]);
    expect([answers(cluster).length, vi.getTimerCount(), await cluster.read(shared)]).toEqual([40, 0, ""]);
  });

  it.each([
    [0, [1, 2, 4, 8, 16, 32, 64, 64]],
    [20, [1, 2, 4, 5, 5, 5, 5, 5]],
    [300, [1, 1, 1, 1, 1, 1, 1, 1]],
  ])("a replica that needs %i ms for a batch fetches %j at a time", async (workMs, sizes) => {
    const cluster = new Cluster();
    cluster.publish(...batchesOf(200));
    cluster.start(shared, () => workMs > 0 && delay(workMs));
    await pass(3_000);
    expect(fetchSizes(cluster).slice(0, 8)).toEqual(sizes);
    expect(cluster.count(/^names/)).toBeLessThan(6);
  });

  it("an idle replica fetches once a second, and writes no position", async () => {
    const cluster = new Cluster();
    cluster.publish("a");
    cluster.start(shared);
    await pass(5_000);
    cluster.server.requests.length = 0;
    await pass(20_000);
    expect([fetchSizes(cluster), cluster.count(/^(?:update|add)/), cluster.count(/^names/)]).toEqual([
      Array(20).fill(1),
      0,
      10,
    ]);
  });

  it("the position moves while events keep coming", async () => {
    const cluster = new Cluster();
    cluster.publish(...batchesOf(100));
    cluster.start(shared, () => delay(100));
    await pass(2_500);
    expect(cluster.stored("position-audit")["sequence"]).toBe(20);
  });

  it.each([
    ["all", "b c"],
    [{ since: new Date(startMs + 1_500) }, "c"],
    [{ since: new Date(startMs + 9_000) }, ""],
    [{ after: 2 }, "c"],
  ] as const)("the first run from %j gets %j", async (from, seen) => {
    const cluster = new Cluster();
    for (const id of "abc") {
      cluster.publish(id);
      await pass(1_000);
    }
    cluster.stream.expire(1);
    expect(await cluster.read({ ...shared, from })).toBe(seen);
    expect([...cluster.stream.consumers.keys()].sort()).toEqual(["position-audit", "shared-audit"]);
  });

  it("the position passes other addresses' messages, and no message that waits (T6)", async () => {
    const cluster = new Cluster();
    cluster.publishAt(otherAddress, "x");
    cluster.publish("a");
    cluster.publishAt(otherAddress, "y");
    const replica = cluster.start({ ...shared, address, from: { after: 0 } }, failing(3));
    await pass(5_000);
    expect(cluster.stored("position-audit")["sequence"]).toBe(1);
    await pass(5_000);
    cluster.stream.expire();
    await pass(5_000);
    expect([cluster.stored("position-audit")["sequence"], replica.seen]).toEqual([3, "a a#2 a#3 a#4"]);
  });

  it("a replica that stops gives back the rest of its batch and its other batches at once", async () => {
    const cluster = new Cluster();
    cluster.publish("a", "bcd", "e");
    const first = cluster.start(
      shared,
      at("c", (_event, own) => own.abort()),
    );
    expect([await finish(first.ended), first.seen]).toEqual([new Error("stopped"), "a b c"]);
    expect(answers(cluster)).toEqual(["ack 1", "nak 3 0", "nak 2 0"]);
    expect([await cluster.read(shared), cluster.records()]).toEqual(["d e", []]);
  });

  it.each([
    ["a", [], "a b"],
    ["b", ["batch_1_0-audit"], "b"],
  ])("a loop that the signal ends at the event %s counts no failure", async (id, records, rest) => {
    const cluster = new Cluster();
    cluster.publish("ab");
    const first = await cluster.run(
      shared,
      at(id, (_event, own) => {
        own.abort();
        bug();
      }),
    );
    expect([cluster.records(), answers(cluster), first.notices]).toEqual([records, ["nak 1 0"], []]);
    expect(await cluster.read(shared)).toBe(rest);
  });

  it("a connection that closes in the loop's body ends the loop without an error", async () => {
    const cluster = new Cluster();
    cluster.publish("a", "b", "c");
    expect(
      await cluster.read(
        shared,
        at("b", (_event, own) => own.events.close()),
      ),
    ).toBe("a b");
    expect(await cluster.read(shared)).toBe("b c");
  });
});

describe("a failed event (T15)", () => {
  it("comes again ever later, and the other events come only once and don't wait", async () => {
    const cluster = new Cluster();
    cluster.publish("abc", "d");
    const replica = await cluster.run(shared, at("b", failing(3)));
    expect([replica.seen, replica.timesOf("b")]).toEqual(["a b c d b#2 b#3 b#4", [0, 1, 3, 7]]);
    expect(answers(cluster)).toEqual(["nak 1 1", "ack 2", "nak 1 2", "nak 1 4", "ack 1"]);
    expect([cluster.records(), replica.notices, cluster.count(/^update batch/)]).toEqual([[], [], 1]);
  });

  it("has its own delay beside another one of its batch", async () => {
    const cluster = new Cluster();
    cluster.publish("ab");
    const replica = await cluster.run(shared, async (event, own) => {
      if (event.message.id === "b" && event.attempt === 1) await delay(500);
      return failing(event.message.id === "a" ? 3 : 1)(event, own);
    });
    expect([replica.seen, replica.timesOf("a")]).toEqual(["a b a#2 b#2 a#3 a#4", [0, 1, 3, 7]]);
    expect(replica.got[3]?.atSeconds).toBeCloseTo(1.5, 0);
    expect([answers(cluster).length, cluster.records()]).toEqual([4, []]);
  });

  it("comes again in the same delivery if the rest of its batch takes longer than its delay", async () => {
    const cluster = new Cluster();
    cluster.publish("ab");
    const seen = await cluster.read(shared, (event, own) =>
      event.message.id === "a" ? failing(1)(event, own) : delay(1_500),
    );
    expect([seen, answers(cluster), cluster.records()]).toEqual(["a b a#2", ["ack 1"], []]);
  });

  it("that ends the loop has a delay, and comes after the rest of its batch", async () => {
    const cluster = new Cluster();
    cluster.publish("abc");
    expect([await cluster.read(shared, at("b", bug)), answers(cluster)]).toEqual(["a b", ["nak 1 0"]]);
    const next = await cluster.run(shared);
    expect([next.seen, Math.round(next.got[1]?.atSeconds ?? 0)]).toEqual(["c b#2", 1]);
  });

  it("that is due comes after the rest of its batch, and the replica keeps its other batches", async () => {
    const cluster = new Cluster();
    cluster.publish("a", "bc");
    await cluster.run(shared, at("b", bug));
    await pass(5_000);
    await cluster.store("failed_4_0-audit", { state: "failed", attempts: 1, atMs: Date.now() + 1, changedAtMs: 0 });
    cluster.publish("d", "e", "f");
    expect(await cluster.read(shared)).toBe("c b#2 d e#2 f");
    expect(answers(cluster).slice(2)).toEqual(["ack 2", "ack 3", "ack 4", "ack 5"]);
  });

  it("is not delayed further by a replica that stops at another event of its batch", async () => {
    const cluster = new Cluster();
    await cluster.run(shared);
    cluster.publish("ab");
    await cluster.store("batch_1_0-audit", { atMs: Date.now(), next: 2, open: [0], delivery: 0 });
    cluster.fail(/^add failed/);
    await cluster.run(shared, (_event, own) => {
      own.abort();
      bug();
    });
    expect([answers(cluster), await cluster.read(shared)]).toEqual([["nak 1 0"], "a"]);
  });

  it("keeps its count if the record of its batch is lost, or names events that the batch lacks", async () => {
    const cluster = new Cluster();
    cluster.publish("abc");
    await cluster.run(shared, at("b", bug));
    cluster.stream.consumers.delete("batch_1_0-audit");
    expect(await cluster.read(shared)).toBe("a c b#2");
    cluster.publish("de");
    await cluster.store("batch_2_0-audit", { atMs: cluster.stream.last.atMs, next: 2, open: [1, 2], delivery: 0 });
    expect([await cluster.read(shared), cluster.records()]).toEqual(["e", []]);
  });

  it("without room for its record holds up its batch, with a growing delay and one notice a minute", async () => {
    const cluster = new Cluster();
    await cluster.run(shared);
    await fill(cluster, "failed");
    cluster.publish("abc", "d");
    const replica = cluster.start(
      shared,
      at("b", ({ retry }) => performance.now() < 70_000 && retry()),
    );
    await pass(130_000);
    expect([replica.seen, replica.timesOf("b")]).toEqual(["a b b d b b b b b b c", [0, 1, 3, 7, 15, 31, 63, 123]]);
    expect(replica.notices).toEqual(Array(2).fill(expect.stringContaining("can't record a further failed event")));
    expect(answers(cluster).at(-1)).toBe("ack 1");
  });

  it("without room for its record makes the replica pause, and give its other batches back", async () => {
    const cluster = new Cluster();
    await cluster.run(shared);
    await fill(cluster, "failed");
    cluster.publish("a", "b", "c");
    cluster.start(shared, at("b", failing(1)));
    await pass(900);
    expect(answers(cluster)).toEqual(["ack 1", "nak 2 1", "nak 3 0"]);
  });

  it("that has a record comes first in a batch that waits for room", async () => {
    const cluster = new Cluster();
    await cluster.run(shared);
    await fill(cluster, "failed");
    cluster.stream.consumers.delete("failed_999_0-audit");
    cluster.publish("abc");
    const seen = await cluster.read(
      shared,
      ({ attempt, retry }) => attempt === 1 && performance.now() < 2_500 && retry(),
    );
    expect(seen).toMatch(/^a b a#2 b c /);
  });

  it("whose record NATS can't renew waits for the delay of its batch", async () => {
    const cluster = new Cluster();
    cluster.publish("ab");
    let count = 0;
    const replica = await cluster.run(
      shared,
      at("a", ({ retry }) => {
        if (++count === 2) cluster.fail(/^update failed/, 1);
        if (count < 3) retry();
      }),
    );
    expect([replica.seen, answers(cluster), replica.notices.length]).toEqual([
      "a b a#2 a#3",
      ["nak 1 1", "nak 1 2", "nak 1 2", "nak 1 2", "nak 1 2", "nak 1 2", "ack 1"],
      1,
    ]);
  });

  it("without room for the record of its batch causes repeats, and loses nothing", async () => {
    const cluster = new Cluster();
    await cluster.run(shared);
    await fill(cluster, "batch");
    cluster.publish("ab");
    const replica = await cluster.run(shared, at("a", failing(1)));
    expect([replica.seen, answers(cluster), replica.notices.length]).toEqual(["a b b a#2", ["nak 1 1", "ack 1"], 1]);
  });
});

describe("a slow event (T15)", () => {
  it("that is alone in its batch keeps that for as long as it runs", async () => {
    const cluster = new Cluster();
    cluster.publish("a", "b", "c");
    const first = cluster.start(
      shared,
      at("b", () => delay(60_000)),
    );
    await pass(100);
    const second = cluster.start(shared);
    await pass(70_000);
    expect([first.seen, second.seen, second.timesOf("c")]).toEqual(["a b", "c", [1]]);
    expect([answers(cluster), cluster.records()]).toEqual([["ack 1", "nak 3 0", "ack 3", "ack 2"], []]);
  });

  it.each([
    ["succeeds", () => undefined, "c"],
    ["fails", failing(1), "c b#2"],
    ["is set aside", ({ setAside }) => setAside(), "c"],
  ] satisfies [string, Handler, string][])(
    "gives the rest of its batch to another replica, and then %s",
    async (name, end, seen) => {
      const cluster = new Cluster();
      cluster.publish("abc");
      const first = cluster.start(
        shared,
        at("b", async (event, own) => {
          await delay(30_000);
          await end(event, own);
          own.abort();
        }),
      );
      await pass(100);
      const second = await cluster.run(shared);
      expect([first.seen, second.seen, second.timesOf("c")]).toEqual(["a b", seen, [3]]);
      expect([answers(cluster).slice(0, 2), answers(cluster).at(-1)]).toEqual([["nak 1 0", "nak 1 2"], "ack 1"]);
      expect([cluster.records(), second.notices.length]).toEqual(
        name === "is set aside" ? [["aside_1_1-audit"], 0] : [[], 0],
      );
    },
  );

  it("at the end of its batch gives a failed event before it to another replica", async () => {
    const cluster = new Cluster();
    cluster.publish("ab");
    const first = cluster.start(shared, (event, own) =>
      event.message.id === "a" ? failing(1)(event, own) : delay(20_000),
    );
    await pass(100);
    const second = cluster.start(shared);
    await pass(30_000);
    expect([first.seen, second.seen, second.timesOf("a"), cluster.records()]).toEqual(["a b", "a#2", [3], []]);
  });

  it("that comes again and is the last open one keeps its batch", async () => {
    const cluster = new Cluster();
    cluster.publish("ab");
    await cluster.run(
      shared,
      at("a", ({ attempt, retry }) => (attempt === 1 ? retry() : delay(20_000))),
    );
    expect(answers(cluster)).toEqual(["nak 1 1", "ack 1"]);
  });

  it.each(["failed", "batch"])("keeps its batch if there is no room for a record `%s`", async (kind) => {
    const cluster = new Cluster();
    await cluster.run(shared);
    await fill(cluster, kind);
    cluster.publish("ab");
    expect([
      await cluster.read(
        shared,
        at("a", () => delay(20_000)),
      ),
      answers(cluster),
    ]).toEqual(["a b", ["ack 1"]]);
  });

  it("gives its batch back later if NATS has refused the first record of the batch", async () => {
    const cluster = new Cluster();
    cluster.publish("ab");
    cluster.fail(/^add batch/, 1);
    cluster.start(shared, forEver);
    await pass(100);
    const second = cluster.start(shared);
    await pass(20_000);
    expect([second.seen, second.timesOf("b"), cluster.count(/^update batch/)]).toEqual(["b", [5], 4]);
  });

  it.each(["update failed", "add failed", "update batch", "add batch"])(
    "that ends during the request `%s` comes only once, like the rest of its batch",
    async (request) => {
      const cluster = new Cluster();
      cluster.publish("ab");
      const reached = Promise.withResolvers<void>();
      cluster.server.fault = (made) => void (made.startsWith(request) && reached.resolve());
      const seen = await cluster.read(
        shared,
        at("a", () => reached.promise),
      );
      expect([seen, cluster.records(), answers(cluster).length]).toEqual([
        "a b",
        [],
        request.endsWith("batch") ? 2 : 1,
      ]);
    },
  );

  it("goes to another replica when its signal has aborted, although the loop's body hangs", async () => {
    const cluster = new Cluster();
    cluster.publish("a", "b", "c");
    cluster.start(
      shared,
      at("b", (_event, own) => {
        own.abort();
        return forEver();
      }),
    );
    await pass(100);
    const second = await cluster.run(shared);
    expect([second.seen, second.timesOf("c"), second.timesOf("b"), vi.getTimerCount()]).toEqual(["c b", [0], [10], 0]);
  });
});

describe("a crash (T15)", () => {
  it("counts for its event from the second one on, and the rest of the batch goes first", async () => {
    const cluster = new Cluster();
    cluster.publish("a!b");
    const seen: string[] = [];
    for (let run = 0; run < 4; run++) {
      const replica = cluster.start(shared, at("!", crashing));
      await pass(run === 0 ? 11_000 : 15_000);
      seen.push(replica.seen);
    }
    expect(seen).toEqual(["a !", "a !", "b !#2", "!#3"]);
    expect([await cluster.read(shared), cluster.records()]).toEqual(["!#4", []]);
  });

  it("is not repeated while the replica holds other batches", async () => {
    const cluster = new Cluster();
    await cluster.run(shared);
    cluster.publish("a", "!", "b");
    const crashed = { state: "crashed", attempts: 1, atMs: cluster.stream.last.atMs, changedAtMs: startMs - 5_000 };
    await cluster.store("failed_2_0-audit", crashed);
    cluster.start(shared, at("!", crashing));
    await pass(100);
    expect((await cluster.run(shared)).timesOf("b")).toEqual([0]);
  });

  it("does not reset the count of an event that has a record", async () => {
    const cluster = new Cluster();
    await cluster.run(shared);
    cluster.publish("ab");
    const { atMs } = cluster.stream.last;
    await cluster.store("batch_1_0-audit", { atMs, next: 0, open: [], delivery: 0, state: "trying" });
    await cluster.store("failed_1_0-audit", { state: "running", attempts: 3, atMs, changedAtMs: atMs });
    const replica = await cluster.run(shared);
    expect([replica.seen, replica.timesOf("a")]).toEqual(["b a#4", [10]]);
  });

  it.each([
    [1, 2],
    [2, 2],
    [3, 6],
  ])("is suspected of batches after %i deliveries without a trace, with %i writes", async (deliveries, writes) => {
    const cluster = new Cluster();
    await cluster.run(shared);
    cluster.publish("ab", "cd", "ef");
    const consumer = cluster.stream.consumer("shared-audit");
    for (let round = 0; round < deliveries; round++) {
      consumer.pulls.add({ left: 3, deliver: () => undefined });
      consumer.deliver();
      await pass(10_000);
    }
    expect([await cluster.read(shared), cluster.count(/^update batch/), cluster.records()]).toEqual([
      "a b c d e f",
      writes,
      [],
    ]);
  });

  it("is suspected of a further batch after five seconds, and a write that fails is not repeated for each event", async () => {
    const cluster = new Cluster();
    const replica = cluster.start(shared);
    const lose = async (ids: string): Promise<void> => {
      cluster.server.lostDeliveries = 1;
      cluster.publish(ids);
      await pass(12_000);
    };
    for (const ids of ["ab", "cd"]) await lose(ids);
    expect(cluster.count(/^add batch/)).toBe(2);
    cluster.fail(/^add batch/);
    await lose("efg");
    expect([replica.seen, cluster.count(/^add batch/)]).toEqual(["a b c d e f g", 3]);
  });

  it("is not suspected of a batch that a replica has given back with a record", async () => {
    const cluster = new Cluster();
    cluster.publish("abcd");
    await finish(cluster.start(shared, (_event, own) => own.abort()).ended);
    expect([await cluster.read(shared), cluster.count(/^update batch/)]).toEqual(["b c d", 1]);
  });
});

describe("a gap (T7)", () => {
  async function afterExpiry(): Promise<Cluster> {
    const cluster = new Cluster();
    await cluster.run(shared);
    cluster.publish("a", "b");
    cluster.stream.expire(1);
    return cluster;
  }

  it("comes once for the messages that have expired", async () => {
    const cluster = await afterExpiry();
    expect([await cluster.read(shared), await cluster.read(shared)]).toEqual(["expired b", ""]);
  });

  it("that fails comes again ever later, while the later events go on", async () => {
    const cluster = await afterExpiry();
    const replica = await cluster.run(shared, (event, own) => event.message.event === "gap" && failing(3)(event, own));
    expect(replica.seen).toBe("expired b expired#2 expired#3 expired#4");
    expect([Math.round(replica.got[4]?.atSeconds ?? 0), cluster.records(), await cluster.read(shared)]).toEqual([
      7,
      [],
      "",
    ]);
  });

  it("that is set aside is passed", async () => {
    const cluster = await afterExpiry();
    await cluster.run(shared, bug);
    await finish(cluster.events.setAside("audit", "connections-0-0"));
    expect([await cluster.read(shared), await cluster.read(shared)]).toEqual(["b", ""]);
  });

  it("comes for a failed event that expires, also between two looks at the stream", async () => {
    const cluster = new Cluster();
    await cluster.run(shared);
    cluster.publish("a", "b");
    await cluster.run(shared, bug);
    cluster.server.fault = (request) => void (request === "info shared-audit" && cluster.stream.expire(1));
    expect((await cluster.read(shared)).split(" ").sort()).toEqual(["b", "expired"]);
  });

  it("says that NATS has lost writes, and the replicas get the messages that use their sequences", async () => {
    const cluster = new Cluster();
    cluster.publish("a");
    await pass(1_000);
    cluster.publish("b");
    await cluster.run(shared);
    cluster.stream.rollBack(1);
    cluster.publish("x");
    expect([await cluster.read(shared), await cluster.read(shared)]).toEqual(["stream-lost x", ""]);
  });

  it("in another stream stays a flag until the subscriber has handled a message with it", async () => {
    const cluster = new Cluster();
    await cluster.readActions(shared);
    cluster.publishActions("ann", "bob");
    cluster.audit.expire(1);
    const flags: unknown[] = [];
    const loop = async (): Promise<void> => {
      for await (const { afterGap, attempt, retry } of cluster.events.audit({ ...shared, follow: false }))
        if (flags.push(afterGap) > 0 && attempt < 3) retry();
    };
    await finish(loop());
    expect([flags, cluster.stored("position-audit", cluster.audit)["sequence"]]).toEqual([[true, true, true], 2]);
  });

  it("says that the stream was replaced under a running replica", async () => {
    const cluster = new Cluster();
    cluster.publish("a", "b");
    const replica = cluster.start(shared);
    await pass(3_000);
    cluster.addStream();
    cluster.publish("x");
    await pass(3_000);
    expect(replica.seen).toBe("a b stream-lost x");
  });

  it.each(["expired", "lost"])("in another stream, whose messages are %s, is a flag of one message", async (how) => {
    const cluster = new Cluster();
    cluster.publishActions("ann");
    await cluster.readActions(shared);
    if (how === "lost") cluster.audit.rollBack(0);
    else {
      cluster.publishActions("bob");
      cluster.audit.expire();
      expect(await cluster.readActions(shared)).toBe("");
    }
    cluster.publishActions("cid", "dan");
    expect([await cluster.readActions(shared), await cluster.readActions(shared)]).toEqual(["…cid dan", ""]);
    cluster.publishActions("eve");
    expect(await cluster.readActions(shared)).toBe("eve");
  });
});

describe("an outage of NATS", () => {
  it("ends only the replica that has an end", async () => {
    const cluster = new Cluster();
    cluster.publish("a");
    const [endless, ending] = [true, false].map((follow) => cluster.start({ ...shared, follow }, at("a", failing(9))));
    await pass(500);
    cluster.fail(/./);
    await pass(120_000);
    expect(String(await ending?.ended)).toContain("TIMEOUT");
    cluster.mend();
    cluster.publish("b");
    await pass(2_000);
    expect(endless?.seen).toContain("b");
  });

  it("is not outlasted if NATS forbids the request", async () => {
    const cluster = new Cluster();
    cluster.fail(/^fetch/, 1, forbidden);
    expect(await finish(cluster.start(shared).ended)).toEqual(forbidden());
  });
});
