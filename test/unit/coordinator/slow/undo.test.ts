/** The undo of drains and resumes, by the library's commands at real coordinators in simulated time. */
import { describe, expect, test } from "vitest";
import { drainToProto, readDrainOrder } from "../../../../src/cluster/rpc/codec/evacuation-codec.ts";
import { readUndoOrder } from "../../../../src/cluster/rpc/codec/undo-codec.ts";
import type { DrainRequest, UndoDrainRequest } from "../../../../src/core/api/evacuation.ts";
import type { IpAddress } from "../../../../src/core/flow/address.ts";
import { type NewClients, reportClients } from "../../../support/client-reports.ts";
import { ip, publicA, publicB } from "../../../support/fake-cluster.ts";
import { SimulatedCommands } from "../../../support/simulated-commands.ts";
import {
  allRemaps,
  answerTo,
  crashAfterRecords,
  evacuationOrder,
  holders,
  quickPolicy,
  remapRequest,
  twoAddresses,
} from "../../../support/simulated-requests.ts";

/** vm-a holds two addresses. */
async function setUp() {
  const cluster = await twoAddresses();
  const clients: Record<string, NewClients> = {};
  reportClients(cluster, (host) => clients[host] ?? "served");
  await cluster.clock.advance(1_000);
  let keys = 0;
  const origin = () => ({ idempotencyKey: `own${keys++}`, requestedBy: "ops" });
  const undoOrder = (id: string, more: Partial<UndoDrainRequest> = {}, isOwn = false) =>
    readUndoOrder({ source: "vm-a", id, ...origin(), ...more, failing: [...(more.failing ?? [])] }, isOwn);
  return {
    cluster,
    clients,
    commands: new SimulatedCommands(cluster),
    undoOrder,
    /** Stores a drain or a resume without a command, and returns its id after `ms`. */
    async begin(request: Partial<DrainRequest> = {}, { ms = 5_000, isOwn = false } = {}) {
      const order = readDrainOrder({ ...drainToProto({ source: "vm-a", ...request }), ...origin() }, isOwn);
      const { id } = await cluster.ask((leader) => leader.evacuations.start(order));
      await cluster.clock.advance(ms);
      return id;
    },
    /** Returns the id of the inverse, or the refusal. */
    async undo(...order: Parameters<typeof undoOrder>) {
      const answer = await answerTo(cluster, (leader) => leader.evacuations.undo(undoOrder(...order)));
      await cluster.clock.advance(5_000);
      return answer.ok ? answer.value.evacuation.id : `${answer.error.code}: ${answer.error.message}`;
    },
    /** The holders of the two addresses, and then the cordoned hosts. */
    async state() {
      const cordoned = (await cluster.leader()).coordinator.leader?.cluster.inventory.cordoned ?? [];
      return [...(await holders(cluster)), ...[...cordoned].map((name) => `cordon ${name}`)].join(", ");
    },
    cordon: () => cluster.ask((leader) => leader.cordonInstance("vm-a", true, "operator")),
    async remap(address: IpAddress, target: string) {
      await cluster.ask((leader) => leader.createRemap(remapRequest(address, target, origin())));
      await cluster.clock.advance(5_000);
    },
    failChecks(fails: boolean) {
      for (const node of cluster.agents) node.failsChecks = fails;
    },
  };
}

const undone = (step: string) => new RegExp(`refuses new clients .* baton has undone the ${step} `);

describe("a resume after an interrupted drain (V7)", () => {
  test.each([
    ["just after its start", 60, {}],
    ["while it waits for a check", 3_000, { checks: ["tcp:443"] }],
  ])("keeps the addresses, if the drain is interrupted %s", async (_when, afterMs, options) => {
    const { cluster, commands, state, failChecks } = await setUp();
    failChecks(true);
    const drain = commands.start("drain", options);
    await cluster.clock.advance(afterMs);
    drain.pressCtrlC();
    const resume = commands.start("resume");
    await cluster.clock.advance(2_000);
    failChecks(false);
    expect(await commands.finish(resume)).toBe("done");
    await cluster.clock.advance(15_000);
    expect(await state()).toBe("vm-a, vm-a");
  });
});

describe("an undo restores the earlier state (V50)", () => {
  test("it moves only the addresses of its drain, and a resume still brings the others back", async () => {
    const { cluster, clients, commands, state, remap } = await setUp();
    await cluster.ask((leader) => leader.evacuations.start(evacuationOrder({ parallel: 2, to: ["vm-c"] })));
    await cluster.clock.advance(5_000);
    await remap(publicA, "vm-a");
    clients["vm-b"] = "refused";
    expect(await commands.run("drain", { to: ["vm-b"] })).toMatch(undone("drain"));
    expect(await state()).toBe("vm-a, vm-c");
    expect([await commands.run("resume"), await state()]).toEqual(["done", "vm-a, vm-a"]);
  });

  test("it returns an address to its last holder, if the first resume's moves were taken away again", async () => {
    const { cluster, clients, commands, state, remap, begin } = await setUp();
    await commands.run("drain", { to: ["vm-c"] });
    cluster.node("vm-c").open(publicA, 1);
    await begin({ resume: true });
    await remap(publicB, "vm-b");
    cluster.node("vm-c").close(publicA);
    await cluster.clock.advance(15_000);
    clients["vm-a"] = "refused";
    expect(await commands.run("resume")).toMatch(undone("resume"));
    expect(await state()).toBe("vm-a, vm-b");
  });

  test("it leaves an evacuation and a remap alone that were under way when its drain began", async () => {
    const { cluster, begin, undo, state, cordon, failChecks } = await setUp();
    await cordon();
    failChecks(true);
    const policy = { ...quickPolicy, checks: ["tcp:443"] };
    await cluster.ask((leader) => leader.evacuations.start(evacuationOrder({ policy, to: ["vm-c"] })));
    await cluster.clock.advance(500);
    await undo(await begin({}, { ms: 1_000 }));
    failChecks(false);
    await cluster.clock.advance(3_000);
    expect(await state()).toBe("vm-c, vm-a, cordon vm-a");
  });

  test("it leaves an earlier, complete drain as it is", async () => {
    const { clients, commands, state, remap } = await setUp();
    await commands.run("drain", { to: ["vm-c"] });
    await remap(publicA, "vm-a");
    clients["vm-b"] = "refused";
    expect(await commands.run("drain", { to: ["vm-b"] })).toMatch(undone("drain"));
    expect(await state()).toBe("vm-a, vm-c, cordon vm-a");
  });

  test.each(["never", "before", "meanwhile"])("a user's cordon of a repeated drain's host: %s", async (when) => {
    const { cluster, clients, commands, state, cordon } = await setUp();
    if (when === "before") await cordon();
    cluster.node("vm-a").open(publicA, 1);
    const first = commands.start("drain");
    await cluster.clock.advance(3_000);
    first.pressCtrlC();
    if (when === "meanwhile") await cordon();
    clients["vm-b"] = "refused";
    expect(await commands.run("drain")).toMatch(undone("drain"));
    expect(await state()).toBe(when === "never" ? "vm-a, vm-a" : "vm-a, vm-a, cordon vm-a");
  });

  test.each([false, true])("it skips what its drain has skipped. At an older leader: %s", async (lacksUndo) => {
    const { cluster, clients, commands, state, failChecks } = await setUp();
    for (const address of [publicA, publicB])
      await cluster.ask((leader) => leader.updateAddress(address, { checks: ["tcp:9"] }, "operator"));
    failChecks(true);
    clients["vm-b"] = "refused";
    commands.lacksUndo = lacksUndo;
    expect(await commands.run("drain", { skipChecks: true, skipSegmentProof: true })).toMatch(undone("drain"));
    expect(await state()).toBe("vm-a, vm-a");
    expect((await allRemaps(cluster)).at(-1)?.policy).toMatchObject({ skipSegmentProof: true });
  });

  test("it ignores the ports that its drain has ignored, and has none of its cuts", async () => {
    const { cluster, begin, undo, state } = await setUp();
    const other = { port: "tcp/9100", address: ip("0.0.0.0") } as const;
    const { listeners = [] } = cluster.node("vm-a");
    cluster.node("vm-a").listeners = [...listeners, other];
    await cluster.clock.advance(1_000);
    const id = await begin({ ignorePorts: ["tcp/9100"], policy: { deadlineMs: 60_000, onDeadline: "cut" } });
    cluster.node("vm-a").listeners = listeners;
    await cluster.clock.advance(1_000);
    await undo(id);
    expect(await state()).toBe("vm-a, vm-a");
    expect((await allRemaps(cluster)).at(-1)?.policy.deadlineMs).toBeUndefined();
  });

  test("it returns a resume's addresses to their holders, orders no hook, and the resume can be repeated", async () => {
    const { cluster, clients, commands, state } = await setUp();
    await commands.run("drain", { to: ["vm-b"] });
    clients["vm-a"] = "refused";
    cluster.node("vm-a").onApply = () => cluster.node("vm-a").flows.set(publicA, 1);
    expect(await commands.run("resume")).toMatch(undone("resume"));
    await cluster.clock.advance(15_000);
    expect([await state(), cluster.node("vm-a").agentState?.hostDrain]).toEqual(["vm-b, vm-b, cordon vm-a", undefined]);
    clients["vm-a"] = "served";
    const { listeners } = cluster.node("vm-a");
    cluster.node("vm-a").listeners = [];
    await cluster.clock.advance(1_000);
    expect(await commands.run("resume", { deadlineMs: 0 })).toContain("as it did before its drain");
    cluster.node("vm-a").listeners = listeners;
    expect([await commands.run("resume"), await state()]).toEqual(["done", "vm-a, vm-a"]);
  });

  test.each([false, true])("it aborts remaps that have not switched. Of a resume: %s", async (resume) => {
    const { cluster, begin, undo, state, failChecks } = await setUp();
    if (resume) await begin();
    const before = await state();
    failChecks(true);
    await undo(await begin({ resume, policy: { checks: ["tcp:443"] } }, { ms: 1_000 }));
    expect((await allRemaps(cluster)).slice(-2).map(({ error }) => error?.code)).toEqual(
      Array(2).fill("ABORTED_BY_OPERATOR"),
    );
    failChecks(false);
    await cluster.clock.advance(5_000);
    expect(await state()).toBe(before);
  });

  test.each([false, true])("it works at every moment of the moves. Of a resume: %s", async (resume) => {
    const { begin, undo, state } = await setUp();
    if (resume) await begin();
    const before = await state();
    for (let ms = 0; ms < 240; ms += 20) {
      await undo(await begin({ resume }, { ms }));
      expect(await state(), `${ms} ms`).toBe(before);
    }
  });

  test.each([false, true])("the leader may crash after any write of it. Of a resume: %s", async (resume) => {
    for (let records = 1, hasCrashed = true; hasCrashed; records++) {
      const { cluster, begin, undoOrder, state } = await setUp();
      using _cluster = cluster;
      if (resume) await begin({}, { ms: 3_000 });
      const before = await state();
      const order = undoOrder(await begin({ resume }, { ms: 3_000 }));
      const crashing = crashAfterRecords(cluster, records);
      void (await cluster.leader()).coordinator.evacuations.undo(order);
      await cluster.clock.advance(3_000);
      ({ hasCrashed } = crashing);
      await cluster.leader();
      await cluster.clock.advance(3_000);
      // Nobody repeats the call. The store has its first record at least.
      expect(await state(), `record ${records}`).toBe(before);
      expect(hasCrashed || records > 10).toBe(true);
    }
  });
});

describe("the call", () => {
  test.each(["gw1", "vm-a"])("waits at a new leader for %s, which is late (V50)", async (late) => {
    const { cluster, begin, undoOrder, state } = await setUp();
    const order = undoOrder(await begin());
    const node = cluster.node(late);
    const report = node.report.bind(node);
    if (late === "gw1") cluster.cutOff.add(late);
    else node.report = () => undefined;
    cluster.leaders[0]?.crash();
    const { coordinator } = await cluster.clock.until("a new leader", () => cluster.leaders[0]);
    cluster.clock.after(1_000, () => cluster.cutOff.clear());
    const first = await cluster.clock.finish("the answer", coordinator.evacuations.undo(order));
    expect(first.ok ? "stored" : first.error.code).toBe(late === "gw1" ? "stored" : "NOT_LEADER");
    node.report = report;
    await cluster.clock.advance(1_000);
    await cluster.ask((leader) => leader.evacuations.undo(order));
    await cluster.clock.advance(3_000);
    expect(await state()).toBe("vm-a, vm-a");
  });

  test("returns the same inverse when it is repeated, and refuses a used key (V50)", async () => {
    const { begin, undo } = await setUp();
    const first = await begin();
    const second = await begin();
    const inverse = await undo(first, { idempotencyKey: "once" });
    expect([await undo(first, { idempotencyKey: "once" }), await undo(second)]).toEqual([inverse, inverse]);
    expect(await undo(await begin(), { idempotencyKey: "once" })).toContain("was already used");
    expect(await undo(inverse)).toMatch(/^INVALID_ARGUMENT: .* neither a drain nor a resume$/);
    expect(await undo("e0")).toBe("UNKNOWN_REMAP: vm-a has no evacuation e0");
  });

  test("refuses a drain after which the host has begun to shut down (V50)", async () => {
    const { cluster, begin, undo, state } = await setUp();
    const id = await begin();
    const shutdown = await cluster.ask((leader) => leader.evacuations.start(evacuationOrder()));
    expect(await undo(shutdown.id)).toMatch(/^INVALID_ARGUMENT/);
    expect([await undo(id), await state()]).toEqual([expect.stringMatching(/^WRONG_PHASE/), "vm-b, vm-c, cordon vm-a"]);
  });

  test("stops the moves that have not started, also if it refuses the way back (V50)", async () => {
    const { cluster, undoOrder, failChecks } = await setUp();
    const { listeners } = cluster.node("vm-a");
    const drain = { ignorePorts: [], isOwn: false };
    failChecks(true);
    const order = evacuationOrder({ drain, policy: { ...quickPolicy, checks: ["tcp:443"] } });
    const { id } = await cluster.ask((leader) => leader.evacuations.start(order));
    cluster.node("vm-a").listeners = listeners?.slice(1);
    await cluster.clock.advance(1_000);
    const refused = await answerTo(cluster, (leader) => leader.evacuations.undo(undoOrder(id)));
    expect(refused).toMatchObject({ error: { cause: "no-server" } });
    expect(await cluster.ask((leader) => leader.evacuations.get(id))).toMatchObject({ phase: "stopped" });
  });

  test("can be repeated after its moves have failed (V50)", async () => {
    const { cluster, begin, undo, state, failChecks } = await setUp();
    const id = await begin();
    for (const address of [publicA, publicB])
      await cluster.ask((leader) => leader.updateAddress(address, { checks: ["tcp:9"] }, "operator"));
    failChecks(true);
    await undo(id);
    await cluster.clock.advance(20_000);
    expect(await state()).toBe("vm-b, vm-c, cordon vm-a");
    failChecks(false);
    await undo(id);
    expect(await state()).toBe("vm-a, vm-a");
  });

  test("lets an agent undo only its own drain, and not what a user has done since (V51)", async () => {
    const { begin, undo, state, cordon, remap } = await setUp();
    const foreign = await begin();
    expect(await undo(await begin({}, { isOwn: true }), {}, true)).toMatch(/^ACCESS_DENIED: .* of ops$/);
    await undo(foreign);
    const own = await begin({}, { isOwn: true });
    await remap(publicA, "vm-c");
    expect(await undo(own, {}, true)).toBe(`ACCESS_DENIED: vm-a may not take ${publicA} back, which has moved on`);
    await remap(publicA, "vm-a");
    await cordon();
    await undo(own, {}, true);
    expect(await state()).toBe("vm-a, vm-a, cordon vm-a");
  });

  test("lets an agent undo its own repetition of a user's resume, but not that resume itself (V51)", async () => {
    const { begin, undo, state } = await setUp();
    await begin();
    const foreign = await begin({ resume: true }, { ms: 1_000 });
    expect(await undo(foreign, {}, true)).toMatch(/^ACCESS_DENIED/);
    await undo(await begin({ resume: true }, { isOwn: true }), {}, true);
    expect(await state()).toBe("vm-b, vm-c, cordon vm-a");
  });

  test("returns a failing address that a remap has brought to the resumed host (V51)", async () => {
    const { begin, undo, state, remap } = await setUp();
    await remap(publicA, "vm-c");
    await remap(publicA, "vm-a");
    await undo(await begin({ resume: true }), { failing: [publicA] });
    expect(await state()).toBe("vm-c, vm-a");
  });

  test("skips what the command that has moved a failing address has skipped (V51)", async () => {
    const { cluster, begin, undo, state, failChecks } = await setUp();
    await begin({ to: ["vm-b"] });
    await cluster.ask((leader) => leader.updateAddress(publicA, { checks: ["tcp:9"] }, "operator"));
    failChecks(true);
    await begin({ resume: true, policy: { skipChecks: true } });
    await undo(await begin({ source: "vm-b" }), { source: "vm-b", failing: [publicA] });
    expect(await state()).toBe("vm-b, vm-a");
  });

  test("takes back a drain of which one move has failed, together with its repetition (V50)", async () => {
    const { cluster, begin, undo, state, failChecks, cordon } = await setUp();
    await cordon();
    await cluster.ask((leader) => leader.updateAddress(publicA, { checks: ["tcp:9"] }, "operator"));
    failChecks(true);
    await begin({}, { ms: 15_000 });
    failChecks(false);
    await undo(await begin());
    expect(await state()).toBe("vm-a, vm-a, cordon vm-a");
  });

  test("gives an agent another command's address only if its holder reports failing clients (V51)", async () => {
    const { cluster, clients, begin, undo, state } = await setUp();
    await begin({ to: ["vm-b"] });
    cluster.node("vm-b").open(publicA, 1);
    await begin({ resume: true });
    const order = { source: "vm-b", failing: [publicA] };
    expect(await undo(await begin({ source: "vm-c" }), { ...order, source: "vm-c" })).toMatch(
      /^ADDRESS_BUSY: no known/,
    );
    const id = await begin({ source: "vm-b" }, { isOwn: true });
    expect(await undo(id, order, true)).toMatch(/^ACCESS_DENIED: .* reports no failure$/);
    clients["vm-a"] = "refused";
    await cluster.clock.advance(15_000);
    await undo(id, order, true);
    expect(await state()).toBe("vm-b, vm-a, cordon vm-c");
  });
});

describe("an address returns to the host that last served it (V51)", () => {
  /** vm-a has come back with a closed firewall, and all clients have stayed at vm-b. Then vm-b drains. */
  async function secondDrain(lacksUndo: boolean) {
    const { cluster, clients, commands, state } = await setUp();
    commands.lacksUndo = lacksUndo;
    await commands.run("drain", { to: ["vm-b"] });
    for (const address of [publicA, publicB]) cluster.node("vm-b").open(address, 1);
    clients["vm-a"] = "absent";
    expect(await commands.run("resume")).toBe("done");
    const drain = commands.start("drain", { instance: "vm-b" });
    await cluster.clock.advance(3_000);
    clients["vm-a"] = "refused";
    return [await commands.finish(drain), await state()];
  }

  test("also if the undone drain has not moved it", async () => {
    expect(await secondDrain(false)).toEqual([expect.stringMatching(undone("drain")), "vm-b, vm-b"]);
  });

  test("an older leader can't do that, so the command says where the address is", async () => {
    const [result, state] = await secondDrain(true);
    expect(result).toContain(
      `could not undo the drain: ${publicA} is still at vm-a (run  baton remap ${publicA} --to vm-b`,
    );
    expect(state).toBe("vm-a, vm-a");
  });

  test.each([100, 30_000])("a resume that is repeated after %i ms sees the clients of the first", async (ms) => {
    const { cluster, clients, commands, state, begin } = await setUp();
    await commands.run("drain");
    clients["vm-a"] = "refused";
    await begin({ resume: true }, { ms });
    expect(await commands.run("resume")).toMatch(undone("resume"));
    await cluster.clock.advance(1_000);
    expect(await state()).toBe("vm-b, vm-c, cordon vm-a");
  });

  test("but not to a host that has been drained since, and the command does not call that undone", async () => {
    const { cluster, clients, commands, state, begin } = await setUp();
    await commands.run("drain", { to: ["vm-b"] });
    cluster.node("vm-b").open(publicA, 1);
    await begin({ resume: true });
    clients["vm-a"] = "refused";
    await begin({ source: "vm-b" });
    expect(await commands.run("resume")).toContain(
      "could not undo the resume: vm-b has been drained since. It has moved the addresses to vm-c instead",
    );
    expect(await state()).toBe("vm-c, vm-c, cordon vm-b, cordon vm-a");
  });

  test("nor to one whose server has stopped, so the command names another host", async () => {
    const { cluster, clients, commands, state } = await setUp();
    cluster.node("vm-a").open(publicA, 1);
    const drain = commands.start("drain", { to: ["vm-b"] });
    await cluster.clock.advance(3_000);
    cluster.node("vm-a").listeners = [];
    await cluster.clock.advance(1_000);
    clients["vm-b"] = "refused";
    expect(await commands.finish(drain)).toMatch(/could not undo the drain: vm-a does not listen .* --to vm-c /);
    expect(await state()).toBe("vm-b, vm-b, cordon vm-a");
  });

  test("an older leader gets the opposite request, and keeps a user's cordon", async () => {
    const { clients, commands, state, cordon } = await setUp();
    commands.lacksUndo = true;
    await cordon();
    clients["vm-b"] = "refused";
    expect([await commands.run("drain"), await state()]).toEqual([
      expect.stringMatching(undone("drain")),
      "vm-a, vm-a, cordon vm-a",
    ]);
  });
});

describe("a drain whose target is offline (V12)", () => {
  const offline = /can't tell whether vm-b serves .* --to vm-a --no-follow/;

  test("does not succeed when it is repeated, unless the cause is ignored", async () => {
    const { cluster, commands } = await setUp();
    await commands.run("drain", { to: ["vm-b"] });
    cluster.cutOff.add("vm-b");
    await cluster.clock.advance(5_000);
    expect(await commands.run("drain")).toMatch(offline);
    expect(await commands.run("drain", { ignore: ["clients-unserved"] })).toBe("done");
  });

  test("waits for an agent that restarts, and fails if it stays away", async () => {
    const { cluster, commands } = await setUp();
    cluster.node("vm-a").open(publicA, 1);
    const drain = commands.start("drain", { to: ["vm-b"] });
    for (const _restart of [1, 2]) {
      await cluster.clock.advance(3_000);
      cluster.cutOff.add("vm-b");
      await cluster.clock.advance(20_000);
      cluster.cutOff.clear();
    }
    expect(drain.result).toBeUndefined();
    cluster.cutOff.add("vm-b");
    expect(await commands.finish(drain)).toMatch(offline);
  });
});

test.each([
  [10_000, "done"],
  [70_000, "nobody answers"],
])("a drain whose coordinators are all off for %i ms ends with: %s (V14)", async (ms, result) => {
  const { cluster, commands } = await setUp();
  cluster.node("vm-a").open(publicA, 1);
  const drain = commands.start("drain");
  await cluster.clock.advance(3_000);
  for (const coordinator of cluster.coordinators) coordinator.crash();
  await cluster.clock.advance(ms);
  cluster.start();
  cluster.node("vm-a").close(publicA);
  expect([await commands.finish(drain), drain.waits]).toEqual([result, ["no leading coordinator answers"]]);
});
