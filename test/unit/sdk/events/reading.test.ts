/** Subscriptions without a name: where they begin and end, their gaps, and outages of NATS. */
import { ErrorCode, NatsError } from "nats";
import { describe, expect, it, vi } from "vitest";
import type { ConnectionsOptions } from "../../../../src/sdk/events/events.ts";
import {
  address,
  at,
  Cluster,
  delay,
  finish,
  forbidden,
  numbered,
  otherAddress,
  pass,
  single,
  startMs,
} from "./cluster.ts";

const iso = (afterMs: number): string => new Date(startMs + afterMs).toISOString();
const all = { from: "all" } as const;

/** The batches "ab", "c" and "d", a second apart. */
async function threeBatches(): Promise<Cluster> {
  const cluster = new Cluster();
  for (const ids of ["ab", "c", "d"]) {
    cluster.publish(ids);
    await pass(1_000);
  }
  return cluster;
}

describe("the start", () => {
  it.each<[ConnectionsOptions["from"], string]>([
    [undefined, ""],
    ["new", ""],
    ["all", "a b c d"],
    ["latest", "d"],
    [{ after: 1 }, "c d"],
    [{ last: 1 }, "d"],
    [{ last: 9 }, "a b c d"],
    [{ since: new Date(startMs + 500) }, "c d"],
  ])("%j gives the stored events %j", async (from, seen) => {
    expect(await (await threeBatches()).read(from === undefined ? {} : { from })).toBe(seen);
  });

  it.each<[ConnectionsOptions["from"] & {}, string]>([
    ["all", "d"],
    [{ last: 9 }, "d"],
    [{ after: 2 }, "d"],
    [{ after: 1 }, "expired d"],
    [{ since: new Date(startMs + 2_000) }, "d"],
    [{ since: new Date(startMs + 1_999) }, "expired d"],
  ])("%j gives %j after two messages have expired (T7)", async (from, seen) => {
    const cluster = await threeBatches();
    cluster.stream.expire(2);
    expect(await cluster.read({ from })).toBe(seen);
  });

  it("of new events is fixed at the call, not at the loop", async () => {
    const cluster = await threeBatches();
    const subscription = cluster.events.connections({ follow: false });
    await finish(subscription.ready);
    cluster.publish("e");
    expect(await finish(Array.fromAsync(subscription, ({ message }) => message.id))).toEqual(["e"]);
  });

  it.each(["is silent", "has no stream yet"])("of new events is the time of the call if NATS %s", async (fault) => {
    const cluster = await threeBatches();
    const { stream } = cluster;
    if (fault === "is silent") cluster.fail(/^end/);
    else cluster.server.streams.delete(stream.name);
    const subscription = cluster.events.connections({ follow: false });
    cluster.server.streams.has(stream.name) || (await finish(subscription.ready));
    cluster.server.streams.set(stream.name, stream);
    cluster.publish("e");
    expect(await finish(Array.fromAsync(subscription, ({ message }) => message.id))).toEqual(["e"]);
  });
});

describe("an event", () => {
  it("has a sequence after which no event of its batch is skipped", async () => {
    const { got } = await (await threeBatches()).run(all);
    expect(got.map(({ event }) => [event.sequence, event.atMs - startMs])).toEqual([
      [0, 0],
      [1, 0],
      [2, 1_000],
      [3, 2_000],
    ]);
    expect(Object.keys(got[0]?.event ?? {})).toEqual(["message", "sequence", "subject", "atMs", "attempt"]);
  });

  it("can't be retried or set aside without a name", async () => {
    const event = (await (await threeBatches()).run(all)).got[0]?.event;
    expect(() => event?.retry()).toThrow("add the option durable");
    await expect(event?.setAside()).rejects.toThrow("add the option durable");
  });

  it("of another address is left out", async () => {
    const cluster = await threeBatches();
    cluster.publishAt(otherAddress, "x");
    expect(await cluster.read({ ...all, address: ` ${otherAddress} ` })).toBe("x");
    expect(await cluster.read({ ...all, address })).toBe("a b c d");
    expect(() => cluster.events.connections({ address: "vm-a" })).toThrow('"vm-a" is not an IP address');
  });

  it("of a search contains its text, unless the subscription has a name", async () => {
    const cluster = await threeBatches();
    const search = { ...all, containing: ['"id":"b"', '"id":"c"'] };
    expect([await cluster.read(search), cluster.count(/^fetch 512/)]).toEqual(["b c", 1]);
    expect([await cluster.read({ ...search, ...single }), cluster.count(/^fetch 64/)]).toEqual(["a b c d", 1]);
  });
});

describe("the end", () => {
  it.each([0, 1, 64, 65])("comes at once after %i stored messages, and leaves nothing behind", async (count) => {
    const cluster = new Cluster();
    cluster.publish(...numbered(count).map((id) => [id]));
    const { got } = await cluster.run(all, () => cluster.publish("z"));
    expect([got.length, performance.now() < 100]).toEqual([count, true]);
    await pass(10);
    expect([cluster.stream.consumers.size, vi.getTimerCount()]).toEqual([0, 0]);
  });

  it("comes at once if only other addresses have later messages", async () => {
    const cluster = new Cluster();
    cluster.publish("a");
    cluster.publishAt(otherAddress, "x");
    expect([await cluster.read({ ...all, address }), performance.now() < 100]).toEqual(["a", true]);
  });

  it("comes if the stored messages expire before the first fetch", async () => {
    const cluster = await threeBatches();
    cluster.server.fault = (request) => void (request.startsWith("fetch") && cluster.stream.expire());
    expect(await cluster.read({ from: { after: 1 } })).toBe("expired");
  });

  it("does not come by default, and the reader keeps its consumer while it waits", async () => {
    const cluster = new Cluster();
    const reader = cluster.start({});
    await pass(60_000);
    cluster.publish("a");
    await pass(20_000);
    expect([reader.seen, reader.timesOf("a"), cluster.count(/^add/)]).toEqual(["a", [60], 1]);
    // Fetches of five seconds each, and one look at the consumer after each that was empty.
    expect([cluster.count(/^fetch/), cluster.count(/^info/)]).toEqual([16, 14]);
    const [consumer] = cluster.stream.consumers.values();
    expect(consumer?.config).toMatchObject({ mem_storage: true, num_replicas: 1, inactive_threshold: 60e9 });
    const abortedMs = performance.now();
    expect([await reader.stop(), performance.now() - abortedMs]).toEqual([new Error("stopped"), 0]);
    expect(consumer?.pulls.size).toBe(0);
  });

  it.each([
    ["a", "a"],
    ["b", "a b"],
  ])("by the signal at the event %s allows no further event", async (id, seen) => {
    const reader = (await threeBatches()).start(
      all,
      at(id, (_event, own) => own.abort()),
    );
    expect([await finish(reader.ended), reader.seen]).toEqual([new Error("stopped"), seen]);
  });

  it("by a signal that has aborted before asks NATS nothing", async () => {
    const cluster = new Cluster();
    await expect(cluster.run({ ...all, signal: AbortSignal.abort(new Error("early")) })).rejects.toThrow("early");
    expect(cluster.server.requests).toEqual([]);
  });

  it("by a closed connection is an error only if NATS has closed it", async () => {
    const cluster = new Cluster();
    const [closed, revoked] = [cluster.start({}), cluster.start({})];
    await pass(1_000);
    await Promise.all([closed.events[Symbol.asyncDispose](), revoked.connection.close(new Error("revoked"))]);
    expect(await finish(Promise.all([closed.ended, revoked.ended]), 100)).toEqual([undefined, new Error("revoked")]);
    await expect(closed.events.connections(all).next()).rejects.toThrow("the connection to NATS is closed");
  });
});

describe("a gap (T7)", () => {
  it("covers the messages that expire while the reader is slow", async () => {
    const cluster = new Cluster();
    cluster.publish(...numbered(64).map((id) => [id]));
    const reader = cluster.start(
      all,
      at("e63", async () => {
        cluster.publish("x");
        await delay(1_000);
        cluster.publish("y", "z");
        cluster.stream.expire(65);
      }),
    );
    await pass(10_000);
    const [gap, next] = reader.got.slice(64).map(({ event }) => event);
    expect(reader.seen).toMatch(/ e63 expired y z$/);
    expect(gap).toMatchObject({ sequence: 65, message: { from: iso(0), to: new Date(next?.atMs ?? 0).toISOString() } });
  });

  it("has the times from the start to the first stored message, or to now", async () => {
    const cluster = await threeBatches();
    const gapSince = async () => (await cluster.run({ from: { since: new Date(startMs + 5) } })).got[0]?.event;
    cluster.stream.expire(2);
    expect(await gapSince()).toMatchObject({ sequence: 2, message: { from: iso(5), to: iso(2_000) } });
    cluster.stream.expire();
    expect((await gapSince())?.atMs).toBeGreaterThan(startMs + 3_000);
  });

  it("does not come for other addresses' messages, which cost one look for each fetch", async () => {
    const cluster = new Cluster();
    for (const id of "abc") {
      cluster.publishAt(otherAddress, "x");
      cluster.publish(id);
    }
    const looks = async (options: ConnectionsOptions) => {
      const before = cluster.count(/^stream$/);
      await cluster.run({ from: { after: 0 }, ...options });
      return cluster.count(/^stream$/) - before;
    };
    expect((await looks({ address })) - (await looks({}))).toBe(1);
    const reader = cluster.start({ from: { after: 0 }, address });
    cluster.publishAt(otherAddress, "x");
    await pass(20_000);
    cluster.stream.expire();
    await pass(20_000);
    cluster.publish("d");
    await pass(100);
    expect(reader.seen).toBe("a b c d");
  });

  it.each([
    ["fewer", ["x"]],
    ["as many", ["x", "y", "z"]],
  ])("says that the stream was replaced by one with %s messages", async (_name, batches) => {
    const cluster = await threeBatches();
    const reader = cluster.start(all);
    await pass(1_000);
    cluster.addStream();
    cluster.publish(...batches);
    await pass(10_000);
    // The reader continues at the time of its last message.
    expect(reader.seen).toBe(`a b c d stream-lost ${batches.join(" ")}`);
    expect(reader.got[4]?.event.message).toMatchObject({ from: iso(2_000) });
  });

  it.each([
    [30_000, 0, "a"],
    [30_001, 30_001, "a"],
    [30_001, -5_000, "stream-lost a"],
    [30_001, 7, "stream-lost a"],
  ])("for a stream that is %i ms younger than the cluster, since %i ms: %s", async (ageMs, sinceMs, seen) => {
    const cluster = new Cluster();
    await pass(ageMs);
    cluster.addStream();
    cluster.publish("a");
    const from = { since: new Date(startMs + sinceMs) };
    for (const options of [{}, single, { durable: "other", shared: true }]) {
      const reader = await cluster.run({ from, ...options });
      expect(reader.seen).toBe(seen);
      if (seen !== "a")
        expect(reader.got[0]?.event.message).toMatchObject({ from: iso(Math.max(0, sinceMs)), to: iso(ageMs) });
    }
    expect([await cluster.read(all), await cluster.read({ from: { after: 0 } })]).toEqual(["a", "a"]);
  });

  it("for a younger stream comes only once if messages have expired too, and needs the older stream", async () => {
    const cluster = new Cluster();
    await pass(60_000);
    cluster.addStream();
    cluster.publish("a", "b");
    cluster.server.streams.delete("BATON_AUDIT");
    expect(await cluster.read({ from: { since: new Date(startMs) } })).toBe("a b");
    cluster.addStream("BATON_AUDIT");
    cluster.audit.createdMs = startMs;
    cluster.stream.expire(1);
    expect(await cluster.read({ from: { since: new Date(startMs) } })).toBe("expired b");
  });

  it("in another stream is a flag of the next message", async () => {
    const cluster = new Cluster();
    cluster.publishActions("ann", "bob", "cid");
    cluster.audit.expire(1);
    expect(await cluster.readActions({ from: { after: 0 } })).toBe("…bob cid");
  });
});

describe("NATS", () => {
  it.each([1, 3])("loses %i deliveries, and the reader gets each event once, in order", async (count) => {
    for (const follow of [true, false]) {
      const cluster = await threeBatches();
      cluster.server.lostDeliveries = count;
      const reader = cluster.start({ from: { after: 0 }, follow });
      await pass(10_000);
      expect(reader.seen).toBe("a b c d");
    }
  });

  it("is away for ten minutes, and a subscription without an end goes on", async () => {
    const cluster = await threeBatches();
    const reader = cluster.start(all);
    await pass(1_000);
    cluster.fail(/./);
    await pass(600_000);
    expect(cluster.server.requests.length).toBeLessThan(1_300);
    cluster.mend();
    cluster.publish("e");
    await pass(1_000);
    expect(reader.seen).toBe("a b c d e");
  });

  it("is away, and a subscription with an end gives up after 30 s", async () => {
    const cluster = await threeBatches();
    cluster.fail(/^add/);
    await expect(cluster.run(all)).rejects.toThrow("TIMEOUT");
    expect(Math.floor(performance.now() / 1_000)).toBe(33);
  });

  it("reloads its users at the start, which the subscription outlasts for 3 s", async () => {
    const cluster = await threeBatches();
    cluster.fail(/^stream/, 8, () => NatsError.errorForCode(ErrorCode.NoResponders));
    expect(await cluster.read(all)).toBe("a b c d");
    const beginMs = performance.now();
    cluster.fail(/^stream/);
    await expect(cluster.run(all)).rejects.toThrow("TIMEOUT");
    expect(Math.floor((performance.now() - beginMs) / 1_000)).toBe(3);
  });

  it.each([
    [/^stream/, forbidden],
    [/^add/, () => new NatsError("bad filter", "400")],
    [/^fetch/, forbidden],
    [/^fetch/, () => new TypeError("a bug")],
  ])("refuses %s for good, which ends the subscription at once", async (request, error) => {
    const cluster = await threeBatches();
    cluster.fail(request, 1, error);
    expect(await finish(cluster.start(all).ended, 100)).toEqual(error());
  });

  it("is asked for the names of its streams only if the subscription's stream may be off", async () => {
    const cluster = new Cluster();
    await cluster.readActions(all);
    expect(cluster.count(/^streams/)).toBe(0);
  });

  it("lacks a stream, and the error says how to get it", async () => {
    const cluster = new Cluster();
    const [running, ofAudit] = [
      cluster.start({}),
      Array.fromAsync(cluster.events.audit({ signal: AbortSignal.any([]) })),
    ];
    let hasAuditEnded = false;
    ofAudit.finally(() => (hasAuditEnded = true)).catch(() => undefined);
    await pass(1_000);
    cluster.server.streams.clear();
    expect(String(await finish(running.ended, 40_000))).toContain("connection events are off");
    await pass(60_000);
    expect(hasAuditEnded).toBe(false);
    cluster.fail(/^stream$/, 1, forbidden);
    await expect(cluster.run(all)).rejects.toThrow("connection events are off");
    cluster.mend();
    await expect(cluster.readActions(all)).rejects.toThrow("NATS has no stream BATON_AUDIT: start a coordinator");
  });
});
