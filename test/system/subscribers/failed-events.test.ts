/** Subscribers that throw, hang or crash at an event, with a viewer's permissions at real NATS servers of a secure cluster. */
import { once } from "node:events";
import { join } from "node:path";
import { connect } from "nats";
import { describe, it } from "vitest";
import { exitCodes } from "../../../services/cli/exit-code.ts";
import { natsConfiguration } from "../../../src/cluster/authority/nats-configuration.ts";
import {
  BatonEvents,
  type ConnectionEvent,
  type ConnectionsOptions,
  type Delivered,
} from "../../../src/sdk/events/events.ts";
import { recordsMax } from "../../../src/sdk/events/records.ts";
import { consumersOf } from "../../support/consumers.ts";
import { newNatsServer } from "../../support/nats-server.ts";
import { startNatsTrio } from "../../support/nats-trio.ts";
import { hasVariants } from "../../support/variants.ts";
import { baton } from "../../unit/cli/baton.ts";
import { expectShown } from "../../walkthrough/output.ts";
import {
  type EventSource,
  opened,
  readerScript,
  servers,
  startEventSource,
  startReader,
  stored,
  stream,
  unpackLibrary,
  until,
  wordOf,
} from "./event-source.ts";

const single = { durable: "audit", onNotice: () => undefined };
const shared = { ...single, shared: true };
const kinds = [
  ["one reader", single],
  ["replicas", shared],
] as const;

class Bug extends Error {}

/** Handles the stored events, and subscribes again after each `Bug`. Returns each event with its attempt, as in "a1 b1 b2". */
async function handle(
  events: BatonEvents,
  options: ConnectionsOptions,
  handler: (event: Delivered<ConnectionEvent>) => unknown,
): Promise<string> {
  for (const seen: string[] = []; ;) {
    try {
      for await (const event of events.connections({ follow: false, ...options })) {
        seen.push(`${wordOf(event)}${event.attempt}`);
        await handler(event);
      }
      return seen.join(" ");
    } catch (error) {
      if (!(error instanceof Bug)) throw error;
    }
  }
}

const failedOf = async (events: BatonEvents) => (await events.subscriptions())[0]?.failedEvents ?? [];
const recordsOf = async ({ manager }: EventSource) =>
  (await consumersOf(manager, stream)).flatMap(({ name }) => /^\w+_\d+_\d+/.exec(name) ?? []).sort();

describe.concurrent.each(servers)("at %s nats-server", (_name, program) => {
  it.for(kinds)(
    "a failed event of %s comes again ever later, until it is set aside (T15, T16)",
    async ([, options], { expect }) => {
      await using source = await startEventSource(program);
      const events = await source.as("view");
      for (const ids of ["abc", "d"]) await source.publish(ids);
      const times: number[] = [];
      const seen = await handle(events, options, async ({ message, attempt, retry, setAside }) => {
        if (message.id !== "b") return;
        times.push(Date.now());
        if (attempt === 1) throw new Bug();
        if (attempt === 2) retry();
        else await setAside(new Bug("no\nway"));
      });
      // One reader keeps the order.
      if (options === single) expect(seen).toBe("a1 b1 b2 b3 c1 d1");
      else expect([seen.replace(" d1", ""), seen.includes("d1")]).toEqual(["a1 b1 c1 b2 b3", true]);
      const [first = 0, second = 0, third = 0] = times;
      // One reader waits only after `retry`.
      expect([options === single || second - first >= 1_000, third - second >= 2_000]).toEqual([true, true]);
      expect(await stored(events, options)).toBe("");
      await source.manager.streams.purge(stream);
      expect(await failedOf(events)).toMatchObject([
        { key: "connections-1-1", state: "set-aside", attempts: 3, reason: "Error: no way", message: { id: "b" } },
      ]);
      expect(await recordsOf(source)).toEqual(["aside_1_1"]);
      expect([
        await events.discard("audit", "connections-1-2"),
        await events.discard("audit", "connections-1-1"),
      ]).toEqual([false, true]);
      expect(await recordsOf(source)).toEqual([]);
    },
  );

  it.for(kinds)("an operator lets %s pass a failing event and a failing gap (T16)", async ([, options], { expect }) => {
    await using source = await startEventSource(program);
    const events = await source.as("view");
    await source.manager.streams.update(stream, { max_msgs: 1, max_age: 3600e9 });
    for (const ids of ["a", "b", "cd"]) await source.publish(ids);
    const handled: string[] = [];
    const seen = handle(events, { ...options, from: { since: new Date(1_000) } }, ({ message }) => {
      if (message.event === "gap" || message.id === "c") throw new Bug();
      handled.push(message.id);
    });
    if (options === shared) await until("the others are handled", () => handled.includes("d"));
    for (const form of [/^connections-0-\d+$/, /^connections-3-0$/]) {
      const failing = async () => (await failedOf(events)).find(({ key, attempts }) => form.test(key) && attempts > 1);
      await until("it has failed twice", async () => (await failing()) !== undefined);
      const key = (await failing())?.key ?? "";
      const by = async (role: "operate" | "administer") =>
        (await source.as(role)).setAside("audit", key, { user: "the-view" });
      await expect(by("operate")).rejects.toThrow("only administrators");
      expect(await by("administer")).toBe(true);
    }
    expect(await seen).toMatch(/^expired1 .*expired2\b/);
    expect(handled).toEqual(["d"]);
    expect(await failedOf(events)).toMatchObject([{ message: { cause: "expired" } }, { message: { id: "c" } }]);
    expect([await events.forget("audit"), await recordsOf(source)]).toEqual([true, []]);
  });

  it("a replica that hangs keeps only its event, and nothing comes twice (T15)", async ({ expect }) => {
    await using source = await startEventSource(program);
    const ids = Array.from({ length: 300 }, (_, index) => `e${index}`);
    for (let at = 0; at < ids.length; at += 3) await source.publish(ids.slice(at, at + 3));
    const [one, two] = [await source.as("view"), await source.as("view")];
    const [reached, freed] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
    const handled: string[] = [];
    const handler = async ({ message }: Delivered<ConnectionEvent>) => {
      if (message.id === "e97") {
        reached.resolve();
        await freed.promise;
      }
      handled.push(message.id);
    };
    const first = handle(one, shared, handler);
    await reached.promise;
    const second = handle(two, shared, handler);
    await until("the other events are handled", () => handled.length === ids.length - 1);
    expect(await failedOf(two)).toMatchObject([{ key: "connections-33-1", state: "running", attempts: 1 }]);
    freed.resolve();
    expect(`${await first} ${await second}`.split(" ").sort()).toEqual(ids.map((id) => `${id}1`).sort());
    await until("no record is left", async () => (await recordsOf(source)).length === 0);
  });

  it.for(kinds)("%s counts the crashes at an event, and no other event's (T15)", async ([, options], { expect }) => {
    await using source = await startEventSource(program);
    for (const ids of ["a!b", "c"]) await source.publish(ids);
    const command = [
      process.execPath,
      join(import.meta.dirname, "failing.script.ts"),
      JSON.stringify({ ...options, follow: false }),
    ];
    const lines: string[] = [];
    for (let [runs, signal] = [0, "SIGKILL"]; signal === "SIGKILL" && runs < 8; runs++) {
      await using reader = startReader(command, source.env("view"));
      [, signal] = await once(reader.child, "close");
      lines.push(...reader.lines);
    }
    expect([...new Set(lines)].sort()).toEqual(["!1", "!2", "!3", "a1", "b1", "c1"]);
    expect(lines.filter((line) => line.startsWith("!"))).toEqual(["!1", "!1", "!2", "!3"]);
    if (options === shared) expect(lines.indexOf("b1")).toBeLessThan(lines.indexOf("!2"));
    expect(await failedOf(await source.as("view"))).toMatchObject([{ state: "set-aside", message: { id: "!" } }]);
  });

  if (hasVariants || program === undefined)
    it("beyond its limits, a subscription refuses to set aside, says so, and drops nothing (T16)", async ({
      expect,
    }) => {
      await using source = await startEventSource(program);
      const events = await source.as("view");
      const ids = Array.from({ length: 2 * recordsMax + 5 }, (_, index) => `e${index}`);
      await source.publish(ids);
      const [notices, refusals, handled] = [[] as string[], new Set<string>(), new Set<string>()];
      await handle(events, { ...shared, onNotice: (text) => notices.push(text) }, async ({ message, setAside }) => {
        if (notices.length > 0) handled.add(message.id);
        else await setAside().catch((error: Error) => refusals.add(error.message));
      });
      expect([...refusals, ...notices]).toEqual([
        expect.stringContaining(`${recordsMax} events set aside`),
        expect.stringContaining("can't record a further failed event"),
      ]);
      expect(handled).toEqual(new Set(ids.slice(recordsMax)));
      const { out } = await baton(["subscriptions", "discard", "audit", "--all"], source.env("view"));
      expect([out, await recordsOf(source)]).toEqual([expect.stringContaining(`Discarded ${recordsMax} events`), []]);
    });

  it("replicas continue a subscription of version 0.6.0, and that version gets what has failed (T6)", async ({
    expect,
  }) => {
    using released = unpackLibrary("0.6.0");
    await using source = await startEventSource(program);
    const events = await source.as("view");
    const old = async () => {
      const args = [readerScript, JSON.stringify({ ...shared, follow: false }), released.root];
      await using reader = startReader([process.execPath, ...args], source.env("view"));
      expect(await once(reader.child, "close")).toEqual([0, null]);
      return reader.lines.join(" ");
    };
    await source.publish("a");
    expect(await old()).toBe("a");
    await source.publish("bcd");
    for await (const { message, attempt, retry } of events.connections(shared)) {
      if (attempt === 2) break;
      if (message.id === "c") retry("not now");
    }
    expect(await failedOf(events)).toMatchObject([{ message: { id: "c" }, state: "failed", attempts: 2 }]);
    expect([await old(), await failedOf(events), await stored(events, shared)]).toEqual(["b c d", [], ""]);
    expect(await recordsOf(source)).toEqual([]);
  });

  it.for(kinds)("%s gets the events again that version 0.7.0 has set aside (T16)", async ([, options], { expect }) => {
    using released = unpackLibrary("0.7.0");
    const library: typeof import("../../../src/sdk/events/events.ts") = await import(
      join(released.root, "src/sdk/events/events.ts")
    );
    await using source = await startEventSource(program);
    const identity = source.nats.identityFile("view");
    await using old = await library.BatonEvents.connect(source.nats.server.servers, { identity });
    const events = await source.as("view");
    for (const ids of ["ab", "cd"]) await source.publish(ids);
    await handle(old, options, ({ message, setAside }) => message.id === "a" || setAside("the database is away"));
    await source.manager.streams.purge(stream, { seq: 2 });
    await expect(events.redeliver("audit", "connections-1-1")).rejects.toThrow("NATS has removed the event");
    for (const key of ["connections-2-0", "connections-2-1"]) expect(await events.redeliver("audit", key)).toBe(true);
    // That version neither shows the requests nor drops them.
    expect([await stored(old, options), await old.subscriptions()]).toMatchObject([
      "",
      [{ failedEvents: Array(3).fill({ state: "set-aside" }) }],
    ]);
    const seen = await handle(events, options, ({ message, attempt, retry }) => {
      if (message.id === "c" && attempt === 1) retry();
    });
    expect([seen, await recordsOf(source)]).toEqual(["c1 d1 c2", ["aside_1_1"]]);
  });

  it("an invalid message ends the loop until it is set aside", async ({ expect }) => {
    await using source = await startEventSource(program);
    const events = await source.as("view");
    await source.manager.streams.add({ name: "BATON_AUDIT", subjects: ["baton.audit.*"] });
    for (const text of ["no JSON", JSON.stringify({ action: "a", at: new Date(), by: "ann" })])
      await source.manager.jetstream().publish("baton.audit.a", text);
    const read = () => Array.fromAsync(events.audit({ ...single, follow: false }), ({ message }) => message.by);
    await expect(read()).rejects.toThrow("message 1 of BATON_AUDIT is not valid");
    expect(await failedOf(events)).toMatchObject([{ key: "audit-1-0", reason: expect.stringContaining("not valid") }]);
    expect([await events.setAside("audit", "audit-1-1"), await events.setAside("audit", "audit-1-0")]).toEqual([
      false,
      true,
    ]);
    await events.discard("audit", "audit-1-0");
    expect(await read()).toEqual(["ann"]);
  });

  if (hasVariants)
    it.for(kinds)(
      "%s repeats a failed event where NATS lists no consumers, as in version 0.5.0",
      async ([, options], { expect }) => {
        await using source = await startEventSource(program, (users, tls) =>
          natsConfiguration(users, "refused", tls).replaceAll("CONSUMER.NAMES", "CONSUMER.NONE"),
        );
        await source.publish("ab");
        let refusal: unknown;
        const seen = await handle(await source.as("view"), options, async ({ message, setAside }) => {
          if (message.id === "b") refusal ??= await setAside().catch(String);
        });
        expect([seen, refusal]).toEqual([
          expect.stringMatching(/^a1 b1 (?:a1 b1|b2)$/),
          expect.stringContaining("upgrade"),
        ]);
      },
    );
});

if (hasVariants)
  it.for(kinds)("three NATS servers keep the failures of %s", async ([, options], { expect }) => {
    await using trio = await startNatsTrio(newNatsServer ?? "nats-server");
    const all = trio.servers.flatMap((server) => server.servers);
    const publisher = await connect({ servers: all });
    await using _closing = { [Symbol.asyncDispose]: () => publisher.close() };
    const manager = await publisher.jetstreamManager({ checkAPI: false });
    const added = () => manager.streams.add({ name: stream, subjects: ["baton.connections.>"], num_replicas: 3 });
    await until("the stream exists", () => added().then(Boolean, () => false));
    await publisher
      .jetstream()
      .publish("baton.connections.203-0-113-10.vm-a", JSON.stringify({ events: [..."abc"].map((id) => opened(id)) }));
    await using events = await BatonEvents.connect(all);
    const seen = await handle(events, options, async ({ message, attempt, setAside }) => {
      if (message.id === "b" && attempt < 3) throw new Bug();
      if (message.id === "b") await setAside();
    });
    expect(seen).toBe(options === single ? "a1 b1 b2 b3 c1" : "a1 b1 c1 b2 b3");
    expect(await failedOf(events)).toMatchObject([{ state: "set-aside", attempts: 3 }]);
  });

it("the commands for a failed event print what the manual shows", async ({ expect }) => {
  await using source = await startEventSource();
  const [events, env] = [await source.as("view"), source.env("view")];
  await source.publish(["41.o", "42.o"]);
  for await (const { message, attempt, retry } of events.connections(shared)) {
    if (message.id === "42.o") retry(new Error("no such customer"));
    if (attempt === 2) break;
  }
  const { out } = await baton(["subscriptions", "show", "audit"], env);
  expectShown({ page: "docs/programs/subscribers.md", command: "baton subscriptions show audit" }, out);
  expect((await baton(["subscriptions", "discard", "audit", "Connections-1-1"], env)).err).toContain(
    "no event connections-1-1 that is set aside",
  );
  expect((await baton(["subscriptions", "set-aside", "audit", "connections-1-1"], env)).code).toBe(0);
  expect((await baton(["subscriptions"], env)).out).toMatch(
    /^audit .*\n\nEvents of audit: 1 set aside\..*\n.*\nconnections-1-1 +set-aside +2 /m,
  );
  const requested = await baton(["subscriptions", "redeliver", "audit", "--all"], env);
  expectShown(
    { page: "docs/programs/subscribers.md", command: "baton subscriptions redeliver audit --all" },
    requested.out,
  );
  expect((await baton(["subscriptions"], env)).out).toMatch(/^connections-1-1 +redelivering +0 /m);
  expect((await baton(["subscriptions", "discard", "audit", "--all"], env)).out).toContain("Discarded 0 events");
  expect((await baton(["subscriptions", "set-aside", "audit", "connections-1-1"], env)).code).toBe(0);
  expect((await baton(["subscriptions", "discard", "audit", "--all"], env)).out).toContain("Discarded 1 event of");
  expect(await stored(events, shared)).toBe("");
});

it("the command asks for the events that NATS still has, and names the others (T16)", async ({ expect }) => {
  await using source = await startEventSource();
  const [events, env] = [await source.as("view"), source.env("view")];
  await source.manager.streams.add({ name: "BATON_AUDIT", subjects: ["baton.audit.*"] });
  for (const by of ["ann", "bob"])
    await source.manager.jetstream().publish("baton.audit.a", JSON.stringify({ action: "a", at: new Date(), by }));
  for await (const { setAside } of events.audit({ ...single, follow: false })) await setAside();
  await source.manager.streams.purge("BATON_AUDIT", { seq: 2 });
  expect(await baton(["subscriptions", "redeliver", "audit", "audit-3-0"], env)).toMatchObject({
    err: expect.stringContaining("no event audit-3-0 that is set aside"),
  });
  const { code, err } = await baton(["subscriptions", "redeliver", "audit", "--all"], env);
  expect([code, err]).toEqual([exitCodes.refused, expect.stringContaining("1 event again, but not audit-1-0")]);
  expect(await Array.fromAsync(events.audit({ ...single, follow: false }), ({ message }) => message.by)).toEqual([
    "bob",
  ]);
  expect(await failedOf(events)).toMatchObject([{ key: "audit-1-0", state: "set-aside" }]);
});

it("an event can be copied, and its functions say when they can't work", async ({ expect }) => {
  await using source = await startEventSource();
  const events = await source.as("view");
  await source.publish("a");
  const [unnamed] = await Array.fromAsync(events.connections({ from: "all", follow: false }));
  expect(Object.keys(structuredClone(unnamed) ?? {})).toEqual(["message", "sequence", "subject", "atMs", "attempt"]);
  expect(() => unnamed?.retry()).toThrow("add the option durable");
  const [late] = await Array.fromAsync(events.connections({ ...single, follow: false }));
  await expect(late?.setAside()).rejects.toThrow("too late");
});
