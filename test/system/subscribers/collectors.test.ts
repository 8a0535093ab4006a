/** Log collectors: NATS clients with only a server, a CA and a key, and `baton flows --durable`. */
import { once } from "node:events";
import { join } from "node:path";
import { AckPolicy, connect, consumerOpts, createInbox, type NatsConnection, nkeyAuthenticator } from "nats";
import { describe, expect, it } from "vitest";
import { natsConfiguration } from "../../../src/cluster/authority/nats-configuration.ts";
import { saveStream } from "../../../src/cluster/bus/stream-snapshot.ts";
import { repositoryRoot } from "../../check/files.ts";
import { killed } from "../../support/killed.ts";
import { baton } from "../../unit/cli/baton.ts";
import { expectShown } from "../../walkthrough/output.ts";
import { type EventSource, servers, startEventSource, startReader, stored, stream, until } from "./event-source.ts";

/** Adds a collector to the running server, and connects as it. */
async function addCollector({ nats }: EventSource, name: string): Promise<NatsConnection & AsyncDisposable> {
  const { authority, natsSeed = "" } = await nats.enrolment.enrol({ role: "collect", name });
  // A new account takes two reloads.
  for (let count = 0; count < 2; count++) await nats.server.reload(nats.enrolment.natsConfiguration(nats.tls));
  const authenticator = nkeyAuthenticator(Buffer.from(natsSeed));
  const connection = await connect({ servers: nats.server.servers, tls: { ca: authority }, authenticator });
  return Object.assign(connection, { [Symbol.asyncDispose]: () => connection.close() });
}

const firstOf = async <T>(all: AsyncIterable<T>): Promise<T> => (await all[Symbol.asyncIterator]().next()).value;

describe.each(servers)("a collector at %s nats-server", (_name, program) => {
  it("pulls, is pushed to and subscribes with the default inbox, also after the next user is added", async () => {
    await using source = await startEventSource(program);
    await using collector = await addCollector(source, "logs.eu");
    const jetstream = collector.jetstream();
    await (await collector.jetstreamManager()).consumers.add(stream, {
      durable_name: "pull",
      ack_policy: AckPolicy.Explicit,
    });
    const pushing = consumerOpts().durable("push").queue("push").deliverTo(createInbox()).ackExplicit().manualAck();
    const plain = collector.subscribe("baton.connections.>");
    const pushed = await jetstream.subscribe("baton.connections.>", pushing);
    await using _next = await addCollector(source, "next");
    await source.publish("a");
    for (const message of [await (await jetstream.consumers.get(stream, "pull")).next(), await firstOf(pushed)])
      expect([message?.string(), await message?.ackAck()]).toEqual([expect.stringContaining('"id":"a"'), true]);
    expect((await firstOf(plain)).subject).toBe("baton.connections.203-0-113-10.vm-a");
  });

  it("gets a consumer from one command, continues in it after a stop, and loses it by another", async () => {
    await using source = await startEventSource(program);
    await using collector = await addCollector(source, "logs");
    const admin = (...args: string[]) => baton(["subscriptions", ...args], source.env("administer"));
    const jetstream = collector.jetstream();
    const ways = {
      vector: async () => await (await jetstream.consumers.get(stream, "vector")).next(),
      // As Telegraf does, it names only the subject and the queue group.
      telegraf: async () => {
        const options = consumerOpts().durable("telegraf").queue("telegraf").deliverTo(createInbox()).manualAck();
        const subscription = await jetstream.subscribe("baton.connections.>", options);
        const message = await firstOf(subscription);
        await subscription.drain();
        return message;
      },
    };
    const { out } = await admin("add", "vector", "--user", "logs");
    expectShown({ page: "docs/operations/logs.md", command: "baton subscriptions add vector --user logs" }, out);
    expect((await admin("add", "telegraf", "--user", "logs", "--push")).out).toMatch(/^queue group +telegraf/m);
    const events = await source.as("administer");
    for (const id of "ab") {
      await source.publish(id);
      expect(await events.addConsumer("vector", { user: "logs" })).toMatchObject({ created: false });
      for (const read of Object.values(ways)) {
        const message = await read();
        expect([message?.string(), await message?.ackAck()]).toEqual([expect.stringContaining(`"id":"${id}"`), true]);
      }
    }
    await expect(events.addConsumer("vector", { user: "logs", push: true })).rejects.toThrow("is a pull consumer");
    await expect(events.addConsumer("vector")).rejects.toThrow("belongs to logs");
    await expect(events.addConsumer("position-audit")).rejects.toThrow("choose another");
    await expect(events.addConsumer("a", { events: "flows" as "audit" })).rejects.toThrow(
      "events: expected one of connections, remaps",
    );
    await (await collector.jetstreamManager()).consumers.add(stream, {
      durable_name: "own:1",
      ack_policy: AckPolicy.Explicit,
    });
    await stored(await source.as("view"), { durable: "audit" });
    for (const name of ["vector", "position-audit@the-view"])
      expect(await events.forget(name, { user: null })).toBe(false);
    expect([await events.forget("own:1"), await events.forget("telegraf", { user: "logs" })]).toEqual([false, true]);
    for (const args of ["vector --user logs", "own:1 --unowned"])
      expect((await admin("remove", ...args.split(" "))).code).toBe(0);
    expect(await events.subscriptions({ all: true })).toMatchObject([{ name: "audit" }]);
  });

  it("adds, lists and removes a consumer of its own for one address", async () => {
    await using source = await startEventSource(program);
    const events = await source.as("collect");
    await source.publish("a", "203.0.113.11");
    await source.publish("b");
    const args = ["subscriptions", "add", "logs", "--address", "203.0.113.10", "--since", "1h"];
    expect((await baton(args, source.env("collect"))).code).toBe(0);
    expect(await events.subscriptions()).toMatchObject([
      { name: "logs", user: "the-collect", kind: "nats", pendingMessages: 1 },
    ]);
    await expect(events.addConsumer("more", { events: "audit" })).rejects.toThrow("no stream BATON_AUDIT");
    expect([await events.forget("logs"), await events.forget("logs")]).toEqual([true, false]);
  });

  it("sees no answer to anybody else, and no backup (A7)", async () => {
    await using source = await startEventSource(program);
    await using collector = await addCollector(source, "logs");
    await using other = await addCollector(source, "other");
    const seen = new Set<string>();
    for (const inboxes of ["_INBOX.>", "_INBOX.*", "_INBOX.*.>", "_INBOX.*.*", "_INBOX.coordinator.>"])
      collector.subscribe(inboxes, { callback: (error, message) => void seen.add(error?.message ?? message.subject) });
    await collector.flush();
    await source.publish("a");
    await (await other.jetstreamManager()).streams.info(stream);
    for (const role of ["view", "collect", "coordinator"] as const)
      expect(await stored(await source.as(role), { durable: "audit" })).toBe("a");
    const coordinator = await source.nats.connection("coordinator");
    await saveStream(coordinator, stream, join(source.nats.directory, "backup"), new AbortController().signal);
    collector.publish("$JS.API.STREAM.NAMES", "", { reply: "_INBOX.own.1" });
    await until("its own answer arrives", () => seen.has("_INBOX.own.1"));
    expect([...seen]).toEqual(["_INBOX.own.1"]);
  });

  it("has only its own inbox while all members share one account (A7)", async () => {
    await using source = await startEventSource(program, (users, tls) => natsConfiguration(users, "nothing", tls));
    await expect(firstOf((await source.nats.connection("collect")).subscribe("_INBOX.>"))).rejects.toThrow(
      "Permissions",
    );
    await source.publish("a");
    expect(await stored(await source.as("collect"), { durable: "logs" })).toBe("a");
  });
});

it("baton flows --durable continues after --limit, after SIGKILL at a full pipe, and after SIGTERM (T6)", async () => {
  await using source = await startEventSource();
  const env = source.env("collect");
  const ids = Array.from({ length: 5_000 }, (_, index) => `e${index}`);
  for (let at = 0; at < ids.length; at += 100) await source.publish(ids.slice(at, at + 100));
  const idsIn = (lines: readonly string[]) => lines.flatMap((line) => /"id":"(\w+)".*\}$/.exec(line)?.[1] ?? []);
  const few = async () =>
    idsIn((await baton(["flows", "--json", "--durable", "logs", "--limit", "2"], env)).out.split("\n"));
  expect([...(await few()), ...(await few())]).toEqual(ids.slice(0, 4));

  const command = [join(repositoryRoot, "bin/baton"), "flows", "--follow", "--json", "--durable", "logs"];
  const events = await source.as("collect");
  await using stalled = startReader(command, env);
  stalled.child.stdout?.pause();
  await until("it stores a position", async () => (await events.subscriptions())[0]?.pendingMessages !== 50);
  await Promise.all([once(stalled.child, "close"), killed(stalled.child)]);
  await using next = startReader(command, env);
  await until("the last event arrives", () => idsIn(next.lines).at(-1) === ids.at(-1));
  next.child.kill("SIGTERM");
  expect(await once(next.child, "exit")).toEqual([0, null]);
  expect([...new Set(idsIn([...stalled.lines, ...next.lines]))]).toEqual(ids.slice(4));
  expect(await few()).toEqual([]);
});
