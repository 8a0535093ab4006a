/** Several processes with one durable name, at real NATS servers of a secure cluster. */
import { describe, it } from "vitest";
import { killed } from "../../support/killed.ts";
import { servers, startEventSource, stored, stream, until, wordOf } from "./event-source.ts";

const shared = { durable: "audit", shared: true };

describe.concurrent.each(servers)("at %s nats-server", (_name, program) => {
  it("three replicas share 100,000 events while they are killed in turn, and another user gets all (T6)", async ({
    expect,
  }) => {
    await using source = await startEventSource(program);
    const replicas = [1, 2, 3].map(() => source.start("view", shared));
    const waiting = async () =>
      (await source.manager.consumers.info(stream, "shared-audit@the-view").catch(() => undefined))?.num_waiting;
    let published = 0;
    const publish = async (batches: number) => {
      for (let left = batches; left > 0; left--)
        await source.publish(Array.from({ length: 100 }, () => `e${published++}`));
    };
    for (let turn = 0; turn < 3; turn++) {
      await until("three replicas ask for events", async () => (await waiting()) === 3);
      const victim = replicas[turn];
      await publish(150);
      // It dies at its next output, which is mostly within a batch.
      victim?.child.stdout?.once("data", () => victim.child.kill("SIGKILL"));
      await publish(150);
      await killed(victim?.child);
      replicas.push(source.start("view", shared));
    }
    await publish(100);
    const other = (await stored(await source.as("operate"), shared)).split(" ");
    const events = await source.as("view");
    await until("nothing is pending", async () => (await events.subscriptions())[0]?.pendingMessages === 0);
    const handled = () => replicas.flatMap(({ lines }) => lines);
    const distinct = (ids: readonly string[]) => new Set(ids.filter((id) => /^e\d+$/.test(id))).size;
    await expect.poll(() => distinct(handled()), { timeout: 30_000 }).toBe(100_000);
    expect(distinct(other)).toBe(100_000);
    expect(replicas.filter(({ lines }) => lines.length > 0).length).toBeGreaterThanOrEqual(3);
    // A killed replica holds at most 64 batches.
    expect(handled().length).toBeLessThanOrEqual(100_000 + 3 * 6_400);
    expect(replicas.flatMap(({ notices }) => notices)).toEqual([]);
  });

  it("a second process that does not share waits, says so, and continues when the first is killed", async ({
    expect,
  }) => {
    await using source = await startEventSource(program);
    const first = source.start("view", { durable: "audit" });
    await source.publish("a");
    await until("the first reads", () => first.lines.length === 1);
    const [events, notices] = [await source.as("view"), [] as string[]];
    const next = events.connections({ durable: "audit", onNotice: (text) => notices.push(text) }).next();
    await until("the second says that it waits", () => notices.length > 0);
    await source.publish("b");
    await until("the position is stored", async () => (await events.subscriptions())[0]?.pendingMessages === 0);
    await killed(first.child);
    await source.publish("c");
    expect([first.lines, (await next).value?.message.id]).toEqual([["a", "b"], "c"]);
    expect(notices).toEqual([
      expect.stringMatching(`^process ${first.child.pid} on .* waiting`),
      expect.stringContaining("continues"),
    ]);
  });

  it("a subscription keeps its position when it becomes shared, and single again", async ({ expect }) => {
    await using source = await startEventSource(program);
    const events = await source.as("view");
    for (const [index, id] of [..."abcd"].entries()) {
      await source.publish(id);
      await source.publish("x", "203.0.113.11");
      expect(await stored(events, { durable: "audit", address: "203.0.113.10", shared: index % 2 === 1 })).toBe(id);
    }
    expect(await stored(events, { ...shared, durable: "late", from: { since: new Date(Date.now() + 1) } })).toBe("");
    expect(() => events.connections({ shared: true })).toThrow("needs a name");
  });

  it("replicas get an unfinished event again, and a gap for what has expired or is lost (T7)", async ({ expect }) => {
    await using source = await startEventSource(program);
    const events = await source.as("view");
    await source.publish("ab");
    for await (const { message } of events.connections(shared)) if (message.id === "b") break;
    expect(await stored(events, shared)).toBe("b");
    await source.manager.streams.update(stream, { max_msgs: 1 });
    for (const id of "cd") await source.publish(id);
    expect(await events.subscriptions()).toMatchObject([{ kind: "shared", expired: true }]);
    expect([await stored(events, shared), await stored(events, shared)]).toEqual(["expired d", ""]);
    await source.publish("e");
    const seen: string[] = [];
    for await (const received of events.connections(shared)) {
      if (seen.push(wordOf(received)) === 3) break;
      if (seen.length > 1) continue;
      await source.manager.streams.delete(stream);
      await source.addStream();
      await source.publish("f");
    }
    expect(seen).toEqual(["e", "stream-lost", "f"]);
  });

  it("replicas of a stream without gap events get a flag on the message after a gap", async ({ expect }) => {
    await using source = await startEventSource(program);
    const events = await source.as("view");
    await source.manager.streams.add({ name: "BATON_AUDIT", subjects: ["baton.audit.*"], max_msgs: 1 });
    const marksAfter = async (people: string) => {
      for (const by of people)
        await source.manager.jetstream().publish("baton.audit.a", JSON.stringify({ action: "a", at: new Date(), by }));
      return await Array.fromAsync(events.audit({ ...shared, follow: false }), ({ afterGap }) => afterGap ?? false);
    };
    expect([await marksAfter(""), await marksAfter("ab"), await marksAfter("c")]).toEqual([[], [true], [false]]);
  });
});
