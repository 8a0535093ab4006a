/** Whose a durable position is, how it is listed, and where a subscription begins. */
import { execFileSync } from "node:child_process";
import { AckPolicy } from "nats";
import { beforeAll, describe, expect, it } from "vitest";
import { baton } from "../../unit/cli/baton.ts";
import { readerScript, servers, startEventSource, stored, stream, unpackLibrary } from "./event-source.ts";

const audit = { durable: "audit", onNotice: () => undefined };
/** The source of version 0.5.0. */
let released: string;

beforeAll(() => {
  const library = unpackLibrary("0.5.0");
  released = library.root;
  return () => library[Symbol.dispose]();
});

describe.each(servers)("at %s nats-server", (_name, program) => {
  it("two users with one name have a position each (T6)", async () => {
    await using source = await startEventSource(program);
    const [alice, bob] = [await source.as("view"), await source.as("operate")];
    await source.publish("a");
    expect(await stored(alice, audit)).toBe("a");
    await source.publish("b");
    expect(await stored(bob, audit)).toBe("a b");
    expect([await bob.forget("audit"), await bob.forget("audit")]).toEqual([true, false]);
    await expect(bob.forget("audit", { user: "the-view" })).rejects.toThrow("only administrators");
    await expect((await source.as("administer")).forget("audit", { user: "a/b" })).rejects.toThrow("is not a user");
    expect(await stored(alice, audit)).toBe("b");
  });

  it("each user continues at the position that version 0.5.0 has stored, and leaves it to that version", async () => {
    await using source = await startEventSource(program);
    const args = [readerScript, JSON.stringify({ ...audit, follow: false }), released];
    const old = () => execFileSync(process.execPath, args, { env: source.env("view"), encoding: "utf8" });
    const [alice, bob] = [await source.as("view"), await source.as("operate")];
    await source.publish("a");
    expect(old()).toBe("a\n");
    await source.publish("b");
    expect(await stored(alice, audit)).toBe("b");
    await alice.forget("audit");
    expect([await stored(alice, audit), await stored(bob, { ...audit, shared: true }), old()]).toEqual([
      "a b",
      "b",
      "b\n",
    ]);
    expect(await (await source.as("administer")).forget("audit", { user: null })).toBe(true);
    expect(await stored(await source.as("collect"), audit)).toBe("a b");
  });

  it("users list their subscriptions with what is pending, and administrators all", async () => {
    await using source = await startEventSource(program);
    const [alice, logs] = [await source.as("view"), await source.as("collect")];
    await stored(alice, { ...audit, address: "203.0.113.10" });
    await source.manager.consumers.add(stream, { durable_name: "telegraf", ack_policy: AckPolicy.Explicit });
    await stored(logs, audit);
    await source.publish("a", "203.0.113.11");
    await source.publish("b");
    await logs.connections(audit).next();
    const { time } = await source.manager.streams.getMessage(stream, { seq: 2 });
    expect(await alice.subscriptions()).toMatchObject([
      { user: "the-view", active: false, pendingMessages: 1, oldestPendingAtMs: time.getTime() },
    ]);
    expect(await logs.subscriptions()).toMatchObject([{ user: "the-collect", active: true, pendingMessages: 2 }]);
    await expect(alice.subscriptions({ all: true })).rejects.toThrow("only administrators");
    expect((await source.manager.consumers.info(stream, "position-audit@the-view")).num_pending).toBe(0);
    const env = source.env("administer");
    const { out } = await baton(["subscriptions", "--all"], env);
    expect(out).toMatch(
      /^audit +the-collect .* single +2 .* process \d+ on .*\naudit +the-view .* 1 .* none\ntelegraf +- +> +nats +2 /m,
    );
    expect((await baton(["subscriptions", "remove", "audit", "--user", "the-view"], env)).code).toBe(0);
    expect(await alice.subscriptions()).toEqual([]);
  });

  it.each([{}, audit, { ...audit, shared: true }])("new events count from the call, with %j", async (options) => {
    await using source = await startEventSource(program);
    await source.publish("a");
    const subscription = (await source.as("view")).connections({ ...options, from: "new" });
    await subscription.ready;
    await source.publish("b");
    expect((await subscription.next()).value?.message.id).toBe("b");
  });
});
