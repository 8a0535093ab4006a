/** Events that a subscriber or an operator sets aside, discards, or has delivered again. */
import { describe, expect, it } from "vitest";
import { isInDoubt } from "../../../../src/cluster/rpc/client/in-doubt.ts";
import { EventUnavailable } from "../../../../src/sdk/events/failed-events.ts";
import { recordsMax } from "../../../../src/sdk/events/records.ts";
import {
  at,
  bug,
  Cluster,
  delay,
  failing,
  finish,
  forbidden,
  type Handler,
  kinds,
  numbered,
  opened,
  pass,
  shared,
  single,
  startMs,
} from "./cluster.ts";

const key = "connections-1-1";
const settingAside: Handler = ({ setAside }) => setAside(new Error("bad"));
const ask = (cluster: Cluster, verb: "setAside" | "discard" | "redeliver", event = key): Promise<boolean> =>
  finish(cluster.events[verb]("audit", event));

/** The event "b" of the batch "abc" is set aside. */
async function withEventAside(options: object): Promise<Cluster> {
  const cluster = new Cluster();
  cluster.publish("abc");
  expect(await cluster.read(options, at("b", settingAside))).toBe("a b c");
  return cluster;
}

describe.each(kinds)("setting aside, with %s (T16)", (_name, options) => {
  it("passes the event, and lists it with a copy until it is discarded", async () => {
    const cluster = await withEventAside(options);
    cluster.stream.expire();
    expect([await cluster.read(options), await ask(cluster, "setAside")]).toEqual(["", true]);
    expect(await cluster.failedEvents()).toEqual([
      {
        key,
        state: "set-aside",
        attempts: 1,
        changedAtMs: expect.any(Number),
        reason: "Error: bad",
        message: opened("b"),
      },
    ]);
    expect([
      await ask(cluster, "discard", "connections-1-2"),
      await ask(cluster, "discard", " Connections-1-1 "),
    ]).toEqual([false, true]);
    expect([cluster.records(), await ask(cluster, "discard"), await ask(cluster, "setAside")]).toEqual([
      [],
      false,
      false,
    ]);
  });

  it("holds after a later `retry` or exception, and removes the record of the failures", async () => {
    const cluster = new Cluster();
    cluster.publish("ab", "c");
    const asideFirst: Handler = async ({ setAside, retry }) => {
      await setAside();
      retry();
      bug();
    };
    expect(await cluster.read(options, asideFirst)).toBe("a");
    await cluster.run(
      options,
      at("b", (event, own) => (event.attempt === 1 ? event.retry() : settingAside(event, own))),
    );
    expect([cluster.records(), await cluster.read(options)]).toEqual([["aside_1_0-audit", "aside_1_1-audit"], ""]);
    expect((await cluster.failedEvents()).map((event) => [event.attempts, "reason" in event])).toEqual([
      [1, false],
      [2, true],
    ]);
  });

  it("holds if the program does not await it", async () => {
    const cluster = new Cluster();
    cluster.publish("a");
    expect([await cluster.read(options, ({ setAside }) => void setAside()), cluster.records()]).toEqual([
      "a",
      ["aside_1_0-audit"],
    ]);
  });

  it("is refused beyond the limit, and the event has then failed", async () => {
    const cluster = new Cluster();
    cluster.publish(numbered(recordsMax + 1));
    const refusals: unknown[] = [];
    const reader = await cluster.run(options, ({ attempt, setAside }) =>
      setAside("bad").catch((error) => {
        refusals.push(error);
        if (attempt > 1) bug();
      }),
    );
    expect([reader.seen.endsWith(" e99 e100 e100#2"), String(refusals[0])]).toEqual([
      true,
      expect.stringContaining("has 100 events set aside"),
    ]);
    const listed = await cluster.failedEvents();
    expect(listed.map((event) => event.key)).toEqual(
      numbered(recordsMax + 1).map((id) => `connections-1-${id.slice(1)}`),
    );
    expect(listed.at(-1)).toMatchObject({ state: "failed", reason: "bad" });
    const refusal = await ask(cluster, "setAside", "connections-1-100").catch((error: unknown) => error);
    expect([String(refusal), isInDoubt(refusal)]).toEqual([expect.stringContaining("which is the limit"), true]);
  });

  it("is refused by a cluster that lists no consumers, which is asked only once", async () => {
    const cluster = new Cluster();
    cluster.publish("a");
    cluster.fail(/^names/, Number.POSITIVE_INFINITY, forbidden);
    let refusal: unknown;
    const reader = await cluster.run(options, async ({ setAside }) => (refusal ??= await setAside().catch(String)));
    expect([reader.got.length, refusal, cluster.records()]).toEqual([
      2,
      expect.stringContaining("upgrade the coordinators"),
      [],
    ]);
    expect(cluster.count(/^names/)).toBe(1);
  });

  it("by an operator lets a waiting subscriber pass within seconds", async () => {
    const cluster = new Cluster();
    cluster.publish("abc");
    const reader = cluster.start({ ...options, follow: false }, at("b", failing(99)));
    await pass(8_000);
    expect(await ask(cluster, "discard")).toBe(false);
    expect(await finish(cluster.events.setAside("audit", key, { reason: "ticket\n7" }))).toBe(true);
    await finish(reader.ended, options === single ? 2_100 : 9_000);
    expect([reader.notices.at(-1), reader.seen.includes("c"), cluster.records()]).toEqual([
      `the subscription audit passes the event ${key}, which is set aside`,
      true,
      ["aside_1_1-audit"],
    ]);
    expect(await cluster.failedEvents()).toMatchObject([{ attempts: 4, reason: "ticket 7", message: { id: "b" } }]);
  });

  it("by an operator holds if the event is discarded before the subscriber has passed it", async () => {
    const cluster = new Cluster();
    cluster.publish("abc");
    await cluster.run(options, at("b", bug));
    await ask(cluster, "setAside");
    expect(await cluster.failedEvents()).toMatchObject([
      { state: "set-aside", reason: "the loop ended at this event" },
    ]);
    await ask(cluster, "discard");
    expect([await cluster.failedEvents(), await ask(cluster, "setAside")]).toEqual([[], false]);
    const reader = await cluster.run(options);
    expect([reader.seen, reader.notices, cluster.records()]).toEqual(["c", [], []]);
  });
});

describe("an answer", () => {
  it("comes too late after the loop has asked for the next event, or has ended", async () => {
    const cluster = new Cluster();
    cluster.publish("ab");
    const { got } = await cluster.run(single, at("b", bug));
    for (const { event } of got) {
      expect(() => event.retry()).toThrow("retry() came too late");
      await expect(event.setAside()).rejects.toThrow("setAside() came too late");
    }
  });

  it.each([
    [2_500, true],
    [2_501, false],
  ])("for an event of %i bytes stores a copy: %s, beside the longest reason", async (bytes, hasCopy) => {
    const cluster = new Cluster();
    const by = "x".repeat(bytes - JSON.stringify({ action: "a", at: new Date(), by: "" }).length);
    cluster.publishActions(by);
    await finish(
      (async () => {
        for await (const { setAside } of cluster.events.audit({ ...single, follow: false }))
          await setAside("€".repeat(5_000));
      })(),
    );
    expect((await cluster.failedEvents()).map((event) => "message" in event)).toEqual([hasCopy]);
  });

  it("that discards a gap does not hide a later gap with the same beginning", async () => {
    const cluster = new Cluster();
    await cluster.run(single);
    cluster.publish("a", "b");
    cluster.stream.expire(1);
    await cluster.run(single, bug);
    await ask(cluster, "setAside", "connections-0-0");
    await ask(cluster, "discard", "connections-0-0");
    expect(await cluster.read(single)).toBe("expired b");
  });
});

describe.each(kinds)("a redelivery to %s (T16)", (_name, options) => {
  it("comes in the next run as the event came first, and leaves the list", async () => {
    const cluster = await withEventAside(options);
    expect([await ask(cluster, "redeliver", "connections-1-0"), await ask(cluster, "redeliver")]).toEqual([
      false,
      true,
    ]);
    expect(await cluster.failedEvents()).toMatchObject([
      { key, state: "failed", attempts: 0, reason: "Error: bad", redelivery: true },
    ]);
    expect([await ask(cluster, "discard"), cluster.records()]).toEqual([
      false,
      ["aside_1_1-audit", "failed_1_1-audit+redelivery"],
    ]);
    const beginMs = performance.now();
    const { got } = await cluster.run(options);
    expect(got.map(({ event }) => ({ ...event }))).toEqual([
      { message: opened("b"), sequence: 0, subject: "baton.connections.203-0-113-10.vm-a", atMs: startMs, attempt: 1 },
    ]);
    expect([performance.now() - beginMs < 200, cluster.records(), await cluster.read(options)]).toEqual([true, [], ""]);
  });

  it("reaches a running subscriber within about five seconds, in the order of the stream", async () => {
    const cluster = new Cluster();
    cluster.publish(numbered(11), "x");
    await cluster.run(options, settingAside);
    const reader = cluster.start(options);
    await pass(100);
    for (const event of ["2-0", "1-10", "1-2"]) await ask(cluster, "redeliver", `connections-${event}`);
    await pass(5_100);
    expect([reader.seen, cluster.server.subscriptions.size]).toEqual(["e2 e10 x", options === single ? 1 : 0]);
  });

  it("that fails comes again ever later, holds up no other event, and is awaited at the end", async () => {
    const cluster = await withEventAside(options);
    await ask(cluster, "redeliver");
    cluster.publish("d");
    const reader = cluster.start({ ...options, follow: false }, at("b", failing(4)));
    await pass(6_000);
    expect(await ask(cluster, "redeliver")).toBe(true);
    expect(await cluster.failedEvents()).toMatchObject([
      { state: "failed", attempts: 3, reason: "Error: not now", redelivery: true },
    ]);
    await finish(reader.ended);
    expect([reader.seen, cluster.records()]).toEqual(["b d b#2 b#3 b#4 b#5", []]);
    expect(reader.timesOf("b").at(-1)).toBeGreaterThanOrEqual(15);
    expect(cluster.count(/^names/)).toBeLessThan(40);
  });

  it("can be set aside again by the subscriber", async () => {
    const cluster = await withEventAside(options);
    await ask(cluster, "redeliver");
    expect(await cluster.read(options, ({ setAside }) => setAside("still bad"))).toBe("b");
    expect([await cluster.failedEvents(), cluster.records()]).toMatchObject([
      [{ state: "set-aside", reason: "still bad" }],
      ["aside_1_1-audit"],
    ]);
  });

  it("is withdrawn by an operator, also while the subscriber fails at it", async () => {
    const cluster = await withEventAside(options);
    await ask(cluster, "redeliver");
    await ask(cluster, "setAside");
    expect([cluster.records(), await cluster.read(options)]).toEqual([["aside_1_1-audit"], ""]);
    await ask(cluster, "redeliver");
    const reader = await cluster.run(options, async ({ retry }, own) => {
      await own.events.setAside("audit", key);
      retry();
    });
    expect([reader.seen, cluster.records()]).toEqual(["b", ["aside_1_1-audit"]]);
  });

  it("outlasts a crash, which counts for no other event", async () => {
    const cluster = await withEventAside(options);
    cluster.start(options, async (event, own) => {
      if (event.message.id === "b") await own.crash();
      await own.events.redeliver("audit", key);
      await delay(2_000);
    });
    cluster.publish("d");
    await pass(10_000);
    expect([await cluster.read(options), cluster.records()]).toEqual(["b#2", []]);
  });

  it("comes only once if the subscriber has not passed the event yet", async () => {
    const cluster = new Cluster();
    cluster.publish("abc");
    await cluster.run(options, at("b", bug));
    expect(await ask(cluster, "redeliver")).toBe(false);
    await ask(cluster, "setAside");
    await ask(cluster, "redeliver");
    expect([await cluster.read(options), cluster.records()]).toEqual(["b c", []]);
  });

  it.each(["removed", "replaced"])(
    "is never the list's copy, which any user can write, if NATS has %s the message",
    async (how) => {
      const cluster = await withEventAside(options);
      const [message] = cluster.stream.messages;
      if (how === "removed" || message === undefined) cluster.stream.expire();
      else cluster.stream.messages = [{ ...message, atMs: startMs - 2, text: message.text.replaceAll('"b"', '"x"') }];
      await expect(ask(cluster, "redeliver")).rejects.toThrow(EventUnavailable);
      expect(await cluster.failedEvents()).toMatchObject([{ state: "set-aside", message: opened("b") }]);
    },
  );

  it("can't be a gap, which has no message", async () => {
    const cluster = new Cluster();
    await cluster.run(options);
    cluster.publish("a");
    cluster.stream.expire();
    await cluster.run(options, settingAside);
    await expect(ask(cluster, "redeliver", "connections-0-0")).rejects.toThrow(EventUnavailable);
  });

  it("in another stream needs the message, and leaves the event set aside without it", async () => {
    const cluster = new Cluster();
    cluster.publishActions("ann", "bob", "cid");
    await finish(
      (async () => {
        for await (const { setAside } of cluster.events.audit({ ...options, follow: false })) await setAside();
      })(),
    );
    cluster.audit.expire(1);
    await expect(ask(cluster, "redeliver", "audit-1-0")).rejects.toThrow(EventUnavailable);
    for (const event of ["audit-2-0", "audit-3-0"]) await ask(cluster, "redeliver", event);
    cluster.audit.expire(2);
    const notices: string[] = [];
    expect(await cluster.readActions({ ...options, onNotice: (text) => notices.push(text) })).toBe("cid");
    expect(notices).toEqual(["NATS has removed the event audit-2-0, so the subscription audit leaves it set aside"]);
    expect(await cluster.failedEvents()).toMatchObject(Array(2).fill({ state: "set-aside" }));
  });

  it("lapses if version 0.7.0 has discarded the event", async () => {
    const cluster = await withEventAside(options);
    await ask(cluster, "redeliver");
    cluster.stream.consumers.delete("aside_1_1-audit");
    expect([await cluster.failedEvents(), await cluster.read(options), cluster.records()]).toEqual([[], "", []]);
  });
});

describe("a redelivery (T16)", () => {
  it.each(["processes", "loops of one process"])("goes to one of several %s, however long it takes", async (kind) => {
    const cluster = await withEventAside(shared);
    await ask(cluster, "redeliver");
    const ids: string[] = [];
    const loop = async (): Promise<void> => {
      const events = kind === "processes" ? cluster.connect() : cluster.events;
      for await (const { message } of events.connections({ ...shared, follow: false })) {
        ids.push(message.id);
        await delay(40_000);
      }
    };
    const loops = Promise.all([loop(), loop(), loop()]);
    await pass(20_000);
    const [listed] = await finish(cluster.events.subscriptions());
    expect([listed?.reader, listed?.failedEvents]).toMatchObject([undefined, [{ state: "running", redelivery: true }]]);
    await finish(loops);
    expect([ids, cluster.server.subscriptions.size]).toEqual([["b"], 0]);
  });

  it("is refused without a copy of a removed event, and beyond the limit of requests", async () => {
    const cluster = await withEventAside(single);
    for (let index = 0; index < recordsMax; index++) await cluster.store(`failed_9_${index}-audit+redelivery`, "");
    await expect(ask(cluster, "redeliver")).rejects.toThrow("has 100 requests for events");
    await cluster.store("aside_1_1-audit", { ...cluster.stored("aside_1_1-audit"), message: undefined });
    cluster.stream.expire();
    await expect(ask(cluster, "redeliver")).rejects.toThrow(`NATS has removed the event ${key}`);
  });

  it("is withdrawn also within the millisecond in which the event was set aside", async () => {
    const cluster = await withEventAside(single);
    await cluster.store("aside_1_1-audit", { ...cluster.stored("aside_1_1-audit"), changedAtMs: startMs + 1e6 });
    await ask(cluster, "redeliver");
    await ask(cluster, "setAside");
    expect(cluster.stored("aside_1_1-audit")["changedAtMs"]).toBe(startMs + 1e6 + 1);
  });
});
