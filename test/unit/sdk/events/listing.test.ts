/** The list of subscriptions, their users, their removal, and the consumers of log collectors. */
import { describe, expect, it, vi } from "vitest";
import type { BatonEvents, ConsumerOptions } from "../../../../src/sdk/events/events.ts";
import { address, at, bug, Cluster, finish, forbidden, forEver, pass, shared, single, startMs } from "./cluster.ts";

const common = { name: "audit", stream: "BATON_CONNECTIONS", subject: "baton.connections.>", expired: false };
const list = (events: BatonEvents, all = false) => finish(all ? events.subscriptions({ all }) : events.subscriptions());
const namesIn = async (events: BatonEvents, all = false): Promise<string[]> =>
  (await list(events, all)).map(({ name, user = "-" }) => `${name} ${user}`).sort();

describe("the list", () => {
  it("shows the reader of a single subscription, and what waits for it", async () => {
    const cluster = new Cluster();
    cluster.publish("a");
    const reader = cluster.start(single);
    await pass(2_000);
    expect(await list(cluster.events)).toStrictEqual([
      {
        ...common,
        kind: "single",
        active: true,
        reader: expect.stringMatching(/^process \d+ on \S+$/),
        pendingMessages: 0,
      },
    ]);
    await reader.stop();
    cluster.publish("b", "c");
    const waiting = {
      ...common,
      kind: "single",
      active: false,
      pendingMessages: 2,
      oldestPendingAtMs: cluster.stream.last.atMs,
    };
    expect(await list(cluster.events)).toStrictEqual([waiting]);
    cluster.stream.expire(2);
    expect(await list(cluster.events)).toStrictEqual([{ ...waiting, pendingMessages: 1, expired: true }]);
  });

  it("counts the messages that replicas hold, and calls them active while they ask or have just got one", async () => {
    const cluster = new Cluster();
    const activity = async () =>
      (await list(cluster.events)).map(({ active, pendingMessages }) => [active, pendingMessages]);
    cluster.start(shared, forEver);
    await pass(500);
    expect(await list(cluster.events)).toStrictEqual([{ ...common, kind: "shared", active: true, pendingMessages: 0 }]);
    cluster.publish("a", "b", "c");
    await pass(1_000);
    expect(await activity()).toEqual([[true, 3]]);
    await pass(10_000);
    expect(await activity()).toEqual([[false, 3]]);
  });

  it("leaves out the failures that the position or the acknowledgements have passed", async () => {
    const cluster = new Cluster();
    cluster.publish("a", "b");
    await cluster.run(shared, at("b", bug));
    const failed = { state: "failed", attempts: 1, atMs: startMs, changedAtMs: startMs, reason: "a\u001b[2Jb" };
    for (const name of ["failed_1_0-audit", "failed_2_1-audit", "failed_2_2-other"]) await cluster.store(name, failed);
    await cluster.store("failed_2_3-audit", "no JSON");
    expect(await cluster.failedEvents()).toMatchObject([
      { key: "connections-2-0" },
      { key: "connections-2-1", reason: "a [2Jb" },
    ]);
    await cluster.store("position-audit", { sequence: 2, subject: common.subject });
    expect(await cluster.failedEvents()).toEqual([]);
  });

  it("shows other clients' durable consumers, and no further part of a subscription", async () => {
    const cluster = new Cluster();
    cluster.publish("a", "b");
    cluster.stream.expire(1);
    cluster.start({});
    await pass(100);
    for (const name of ["lock-gone", "forgotten-gone", "aside_1_0-gone"]) await cluster.store(name, "");
    await cluster.store("position-foreign", "their own", { deliver_subject: "pushed" });
    cluster.start({ signal: AbortSignal.abort() }).connection.subscribe("pushed");
    cluster.publish("c");
    cluster.stream.expire(2);
    expect(await list(cluster.events)).toStrictEqual([
      {
        ...common,
        name: "position-foreign",
        subject: ">",
        kind: "nats",
        active: true,
        pendingMessages: 1,
        oldestPendingAtMs: cluster.stream.last.atMs,
      },
    ]);
  });

  it("passes a consumer that NATS is removing", async () => {
    const cluster = new Cluster();
    await cluster.run(single);
    vi.spyOn(cluster.stream.consumer("lock-audit"), "info").mockReturnValue(null as never);
    expect(await namesIn(cluster.events)).toEqual(["audit -"]);
  });

  it("names the cause if NATS refuses it", async () => {
    const cluster = new Cluster();
    cluster.fail(/^list/, 1, forbidden);
    await expect(list(cluster.events)).rejects.toThrow("upgrade the coordinators");
    cluster.fail(/^list/);
    await expect(list(cluster.events)).rejects.toThrow("TIMEOUT");
    cluster.fail(/^list/, 1, () => Object.assign(new Error("a bug"), { code: forbidden().code }));
    await expect(list(cluster.events)).rejects.toThrow("a bug");
  });
});

describe("users", () => {
  it("have their own names, and only administrators see or change those of others (T6)", async () => {
    const cluster = new Cluster();
    cluster.publish("a");
    for (const user of ["view.ann~lee", "operate.bob", "coordinator.vm-a"])
      expect(await cluster.read(single, undefined, user)).toBe("a");
    const [ann, admin] = [cluster.connect("view.ann~lee"), cluster.connect("administer.cid")];
    expect([await namesIn(ann), await namesIn(admin)]).toEqual([["audit ann.lee"], []]);
    for (const events of [admin, cluster.connect("coordinator.vm-b"), cluster.events])
      expect(await namesIn(events, true)).toEqual(["audit _root", "audit ann.lee", "audit bob"]);
    await expect(list(ann, true)).rejects.toThrow("ann.lee has the role view, and only administrators list");
    for (const user of ["bob", null])
      await expect(ann.forget("audit", { user })).rejects.toThrow("only administrators remove");
    await expect(finish(admin.forget("audit", { user: "no name" }))).rejects.toThrow('"no name" is not a user');
    expect([await finish(admin.forget("audit", { user: "bob" })), await finish(ann.forget("audit"))]).toEqual([
      true,
      true,
    ]);
    expect(await namesIn(admin, true)).toEqual(["audit _root"]);
  });

  it("with the role collect don't ask about the trackers' stream", async () => {
    const cluster = new Cluster();
    await list(cluster.connect("collect.logs"));
    expect(cluster.count(/^list/)).toBe(4);
  });

  it("continue at a position without a user, until they remove the subscription", async () => {
    const cluster = new Cluster();
    cluster.publish("a");
    await cluster.store("position-audit", { sequence: 1 }, { filter_subject: common.subject });
    cluster.publish("b");
    expect(await cluster.read({ ...single, address }, undefined, "view.bob")).toBe("a b");
    const first = await cluster.run(single, undefined, "view.ann");
    expect([first.seen, first.notices]).toEqual(["b", [expect.stringContaining("stored without a user")]]);
    expect(await finish(first.events.forget("audit"))).toBe(true);
    expect([await finish(first.events.forget("audit")), await cluster.read(single, undefined, "view.ann")]).toEqual([
      false,
      "a b",
    ]);
    expect(await finish(cluster.connect("view.cid").forget("audit"))).toBe(true);
    expect(await cluster.read(single)).toBe("b");
  });

  it("have positions that count no pending messages, unlike those that version 0.5.0 reads", async () => {
    const cluster = new Cluster();
    for (const user of ["view.ann", undefined]) await cluster.run(single, undefined, user);
    const filters = ["position-audit@ann", "position-audit"].map(
      (name) => cluster.stream.consumer(name).config.filter_subject,
    );
    expect(filters).toEqual(["baton.connections._none", common.subject]);
  });

  it("get notices on standard error by default", async () => {
    const cluster = new Cluster();
    await cluster.run(single);
    const write = vi.spyOn(process.stderr, "write").mockReturnValue(true);
    await finish(Array.fromAsync(cluster.connect("view.ann").connections({ ...single, follow: false })));
    expect(write.mock.calls).toEqual([[expect.stringMatching(/^baton\/events: the durable subscription audit .*\n$/)]]);
  });
});

describe("removing a subscription", () => {
  it("removes its position, its acknowledgements and its records", async () => {
    const cluster = new Cluster();
    cluster.publish("ab");
    await cluster.run(shared, (event) => (event.message.id === "a" ? event.setAside() : bug()));
    await finish(cluster.events.redeliver("audit", "connections-1-0"));
    expect([await finish(cluster.events.forget("audit")), cluster.stream.consumers.size]).toEqual([true, 0]);
    expect(await finish(cluster.events.forget("audit"))).toBe(false);
  });

  it("removes another client's durable consumer, and no part of a subscription", async () => {
    const cluster = new Cluster();
    await cluster.run(shared);
    cluster.start({});
    await pass(100);
    const others = ["their=own", "shared-theirs"];
    for (const name of [...others, "aside_1_0-audit"]) await cluster.store(name, "");
    const removed = [];
    for (const name of [...cluster.stream.consumers.keys()])
      if (await finish(cluster.events.forget(name))) removed.push(name);
    expect([removed, cluster.stream.consumers.size]).toEqual([others, 4]);
    await expect(finish(cluster.events.forget("a b"))).rejects.toThrow("not a durable name, nor that of a consumer");
    await expect(cluster.run({ durable: "a=b" })).rejects.toThrow('"a=b" is not a durable name');
  });
});

describe("a collector's consumer", () => {
  const add = (events: BatonEvents, options: ConsumerOptions & { user?: string } = {}, name = "logs") =>
    finish(events.addConsumer(name, options));

  it("is created once, belongs to its user, and is removed only for that user", async () => {
    const cluster = new Cluster();
    cluster.publish("a", "b");
    const [admin, owner] = [cluster.connect("administer.ann"), cluster.connect("collect.bob")];
    const wanted = { name: "logs", stream: common.stream, subject: common.subject, delivery: "pull" };
    expect([await add(admin, { user: "bob" }), await add(owner)]).toEqual([
      { ...wanted, created: true },
      { ...wanted, created: false },
    ]);
    expect(cluster.stream.consumer("logs").config).not.toHaveProperty("deliver_subject");
    expect(await list(owner)).toMatchObject([
      { name: "logs", user: "bob", kind: "nats", active: false, pendingMessages: 2 },
    ]);
    expect([await finish(admin.forget("logs")), await finish(owner.forget("logs")), await list(owner)]).toEqual([
      false,
      true,
      [],
    ]);
  });

  it.each([
    ["remaps", "BATON_REMAPS", "baton.remaps.*"],
    ["audit", "BATON_AUDIT", "baton.audit.*"],
    ["cluster", "BATON_CLUSTER", "baton.cluster.*"],
  ] as const)("can push the events %s to a queue group", async (events, stream, subject) => {
    const cluster = new Cluster();
    const options = { events, push: true, from: { after: 4 } };
    expect(await add(cluster.events, options)).toMatchObject({ stream, subject, delivery: "push" });
    const { config } = cluster.server.stream(stream).consumer("logs");
    expect(config).toMatchObject({
      deliver_group: "logs",
      deliver_subject: expect.stringMatching(/^_INBOX\.[^.]+$/),
      opt_start_seq: 5,
    });
    expect([config.description, (await add(cluster.events, options)).created]).toEqual([undefined, false]);
  });

  it.each<[string, ConsumerOptions & { user?: string }, string]>([
    ["logs", { user: "bob" }, "exists, and belongs to no user"],
    ["logs", { address }, "exists, and reads baton.connections.>"],
    ["logs", { push: true }, "exists, and is a pull consumer"],
    ["theirs", {}, "exists, and reads all subjects"],
    ["audit", {}, "the durable subscription audit exists"],
    ["lock-x", {}, "baton keeps names that begin like lock-x"],
    ["aside_1_0-x", {}, "baton keeps names"],
    ["x", { events: "audit", address }, "only connections have an address"],
    ["x", { events: "remaps" }, "NATS has no stream BATON_REMAPS"],
  ])("named %s with %j is refused: %s", async (name, options, message) => {
    const cluster = new Cluster();
    await cluster.run(single);
    await add(cluster.events);
    await cluster.store("theirs", "");
    cluster.server.streams.delete("BATON_REMAPS");
    await expect(add(cluster.events, options, name)).rejects.toThrow(message);
  });
});
