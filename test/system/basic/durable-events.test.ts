/** Durable subscriptions and `connections()` on real NATS servers, with the permissions of a person who may only view. */
import { once } from "node:events";
import { type AddressInfo, createConnection, createServer } from "node:net";
import { pipeline } from "node:stream";
import { ErrorCode, type JetStreamManager, NatsError } from "nats";
import { afterAll, beforeAll, beforeEach, describe, expect, it, vi } from "vitest";
import { natsConfiguration } from "../../../src/cluster/authority/nats-configuration.ts";
import { connectionStreamName as stream } from "../../../src/core/api/connection-events.ts";
import { connectionTopic } from "../../../src/sdk/events/connection-topic.ts";
import { deliver } from "../../../src/sdk/events/delivery.ts";
import { BatonEvents, type ConnectionEvent, type Received } from "../../../src/sdk/events/events.ts";
import { startNatsServer } from "../../support/nats-server.ts";
import { replaceStream } from "../../support/replace-stream.ts";
import { type SecureNats, startSecureNats } from "../../support/secure-nats.ts";
import { soon } from "../dual-lab.ts";
import { opened, servers, wordOf } from "../subscribers/event-source.ts";

const address = "203.0.113.10";
const other = "2001:db8::10";
const at = "2026-01-31T12:00:00.000Z";

describe.each(servers)("a subscriber at %s nats-server", (_name, program) => {
  let nats: SecureNats;
  let manager: JetStreamManager;
  let events: BatonEvents;

  const connect = (): Promise<BatonEvents> =>
    BatonEvents.connect(nats.server.servers, { identity: nats.identityFile("view"), reconnectTimeWait: 50 });
  const send = (text: string, to = address): Promise<unknown> =>
    manager.jetstream().publish(`baton.connections.${to.replace(/[.:]/g, "-")}.vm-a`, text);
  /** One batch, with an event for each letter. */
  const publish = (ids: string, to = address): Promise<unknown> =>
    send(JSON.stringify({ events: [...ids].map((id) => opened(id, to)) }), to);
  const stored = async (options: Parameters<BatonEvents["connections"]>[0]): Promise<string> =>
    (await Array.fromAsync(events.connections({ ...options, follow: false }), wordOf)).join(" ");
  const next = async (subscription: AsyncIterator<Received<ConnectionEvent>>): Promise<string> =>
    wordOf((await subscription.next()).value);
  const replace = (): Promise<void> => replaceStream(manager, stream, ["baton.connections.>"]);
  const keepOnly = (count: number): Promise<unknown> => manager.streams.update(stream, { max_msgs: count });

  beforeAll(async () => {
    nats = await startSecureNats(undefined, program);
    manager = await (await nats.connection("coordinator")).jetstreamManager();
    events = await connect();
  });
  beforeEach(replace);
  afterAll(async () => {
    await events?.close();
    await nats?.[Symbol.asyncDispose]();
  });

  it("gets the events of one address, in any spelling, or of all", async () => {
    expect(await stored({ from: "all" })).toBe("");
    await publish("ab");
    await publish("c", other);
    await publish("d");
    expect(await stored({ from: "all" })).toBe("a b c d");
    expect(await stored({ from: { since: new Date(0) }, address })).toBe("a b d");
    expect(await stored({ from: "all", address: "2001:DB8:0::10" })).toBe("c");
    expect(await stored({ from: { since: new Date(Date.now() + 1) } })).toBe("");
    expect(() => events.connections({ address: "*" })).toThrow('"*" is not an IP address');
  });

  it("continues at the event that its loop had not finished, also within a batch (T6)", async () => {
    await publish("abc");
    let after = -1;
    for await (const { message, sequence } of events.connections({ durable: "audit" })) {
      after = sequence;
      if (message.id === "b") break;
    }
    await publish("d");
    expect(await stored({ from: { after } })).toBe("a b c d");
    expect(await stored({ durable: "audit" })).toBe("b c d");
    expect(await stored({ durable: "audit" })).toBe("");
    expect([await events.forget("audit"), await events.forget("audit")]).toEqual([true, false]);
    expect(await stored({ durable: "audit" })).toBe("a b c d");
  });

  it("keeps its position when its connection is closed and NATS is killed", async () => {
    await publish("a");
    expect(await stored({ durable: "audit", from: "new" })).toBe("");
    await publish("bc");
    const first = await connect();
    const subscription = first.connections({ durable: "audit", from: "new" });
    expect([await next(subscription), await next(subscription)]).toEqual(["b", "c"]);
    await first.close();
    expect((await subscription.next()).done).toBe(true);
    await nats.server.kill();
    await nats.server.start();
    await Promise.all([
      expect.poll(async () => (await nats.connection("coordinator")).rtt(), soon).toBeTypeOf("number"),
      events.close(),
    ]);
    events = await connect();
    expect(await stored({ durable: "audit", from: "new" })).toBe("c");
  });

  it("gets one gap for what has expired in its absence (T7)", async () => {
    await publish("a");
    await stored({ durable: "audit" });
    await keepOnly(1);
    await publish("b");
    expect(await stored({ durable: "audit" })).toBe("b");
    for (const id of "cd") await publish(id);
    expect(await stored({ durable: "audit" })).toBe("expired d");
    expect(await stored({ durable: "audit" })).toBe("");
    expect(await stored({ from: "all" })).toBe("d");
  });

  it("gets a gap for what expires while it reads too slowly", async () => {
    await Promise.all(Array.from({ length: 200 }, () => publish("a")));
    await publish("b");
    const subscription = events.connections({ from: "all", follow: false });
    await next(subscription);
    await keepOnly(1);
    expect((await Array.fromAsync(subscription, wordOf)).join(" ")).toMatch(/^(?:a )*expired b$/);
  });

  it("gets a gap only for a time that is beyond the retention", async () => {
    await manager.streams.update(stream, { max_age: 3600e9 });
    for (const id of "ab") await publish(id);
    await keepOnly(1);
    const { time } = await manager.streams.getMessage(stream, { seq: 2 });
    expect(await stored({ from: { since: new Date(0) } })).toBe("expired b");
    expect(await stored({ from: { since: time } })).toBe("b");
  });

  it("gets no gap for a quiet address when the events of others expire", async () => {
    await publish("a");
    const subscription = events.connections({ durable: "audit", address });
    await next(subscription);
    for (const id of "bc") await publish(id, other);
    const waiting = next(subscription);
    const position = async (): Promise<unknown> =>
      (await manager.consumers.info(stream, "position-audit@the-view")).config.description;
    await expect.poll(position, { ...soon, timeout: 60_000, interval: 200 }).toContain('"sequence":3');
    await keepOnly(1);
    await publish("d");
    expect(await waiting).toBe("d");
    await subscription.return();
  });

  it("gets a gap and all new events if the stream is replaced (T7)", async () => {
    await publish("a");
    const subscription = events.connections({ from: "all" });
    await next(subscription);
    await replace();
    for (const id of "bc") await publish(id);
    for (const word of ["stream-lost", "b", "c"]) expect(await next(subscription)).toBe(word);
    await subscription.return();
  });

  it("gets a gap for events that are invalid or name another instance, and skips those of later versions", async () => {
    await send("no JSON");
    await send(JSON.stringify({ events: [opened("a"), { ...opened("b"), instance: "vm-b" }, null] }));
    await send(JSON.stringify({ events: [{ event: "paused" }, opened("c")] }));
    expect(await stored({ from: "all" })).toBe("unreadable a unreadable c");
  });

  it("is durable in the other streams, which mark the message after a gap", async () => {
    await manager.streams.add({ name: "BATON_CLUSTER", subjects: ["baton.cluster.*"], max_msgs: 1 });
    const unpin = (shard: number): Promise<unknown> =>
      manager
        .jetstream()
        .publish("baton.cluster.shard-unpin", JSON.stringify({ event: "shard-unpin", at, shard, epoch: 1, by: "ops" }));
    const options = { durable: "others", follow: false };
    await unpin(1);
    expect(await Array.fromAsync(events.cluster(options))).toMatchObject([{ message: { shard: 1 } }]);
    for (const shard of [2, 3]) await unpin(shard);
    expect(await Array.fromAsync(events.cluster(options))).toMatchObject([{ message: { shard: 3 }, afterGap: true }]);
    for (const kind of ["remaps", "audit", "flows"] as const) {
      const name = `BATON_${kind.toUpperCase()}`;
      await manager.streams.add({ name, subjects: [`baton.${kind}.*`] });
      await events[kind](options).next();
      await expect(manager.consumers.info(name, "position-others@the-view")).resolves.toBeDefined();
    }
  });

  it("connects although the server learns of its key only after the first attempt", async () => {
    const others = nats.users.filter(({ role }) => role !== "view");
    const configuration = natsConfiguration(others, "refused", nats.tls);
    await using outdated = await startNatsServer("127.0.0.1", configuration, undefined, program);
    let attempts = 0;
    await using relay = createServer((socket) => {
      const { port, host } = attempts++ === 0 ? outdated : nats.server;
      pipeline(socket, createConnection(port, host), socket, () => undefined);
    });
    await once(relay.listen(0, "127.0.0.1"), "listening");
    const { port } = relay.address() as AddressInfo;
    await using _early = await BatonEvents.connect(`127.0.0.1:${port}`, { identity: nats.identityFile("view") });
    expect(attempts).toBe(2);
  });

  it("begins although JetStream is absent for a moment, as during a reload", async () => {
    await publish("a");
    const absent = NatsError.errorForCode(ErrorCode.NoResponders);
    using _info = vi.spyOn(manager.streams, "info").mockRejectedValueOnce(absent);
    using _add = vi.spyOn(manager.consumers, "add").mockRejectedValueOnce(absent);
    const { signal } = new AbortController();
    const received = deliver(connectionTopic(), { manager, from: "all", follow: false, signal });
    expect(await Array.fromAsync(received, wordOf)).toEqual(["a"]);
  });

  it("learns what is wrong with a name, and how to turn events on", async () => {
    await expect(stored({ durable: "my audit" })).rejects.toThrow('"my audit" is not a durable name');
    await stored({ durable: "audit", address });
    await expect(stored({ durable: "audit" })).rejects.toThrow("use another name");
    await manager.streams.delete(stream);
    await expect(stored({})).rejects.toThrow('add "connectionEvents: true"');
  });
});
