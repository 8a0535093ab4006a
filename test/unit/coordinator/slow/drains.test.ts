/** Drains and resumes at real coordinators in simulated time. */

import { expect, test } from "vitest";
import { drainToProto, readDrainOrder } from "../../../../src/cluster/rpc/codec/evacuation-codec.ts";
import { type DrainRequest, ownKeyPrefix } from "../../../../src/core/api/evacuation.ts";
import type { Port } from "../../../../src/core/flow/port.ts";
import type { TestOutcome, TestQuery } from "../../../../src/core/serving/test-connections.ts";
import { ip, publicA } from "../../../support/fake-cluster.ts";
import type { SimulatedCluster } from "../../../support/simulated-cluster.ts";
import {
  allRemaps,
  answerTo,
  crashAfterRecords,
  evacuationOrder,
  holders,
  remapRequest,
  storedKeys,
  twoAddresses,
} from "../../../support/simulated-requests.ts";

let keys = 0;

function orderOf({ idempotencyKey = `${keys++}`, ...request }: Partial<DrainRequest>, isOwn = false) {
  return readDrainOrder({ ...drainToProto({ source: "vm-a", ...request }), idempotencyKey, requestedBy: "ops" }, isOwn);
}

async function drain(cluster: SimulatedCluster, request: Partial<DrainRequest> = {}, isOwn = false) {
  const order = orderOf(request, isOwn);
  const answer = await answerTo(cluster, (leader) => leader.evacuations.start(order));
  await cluster.clock.advance(15_000);
  return answer.ok ? "started" : answer.error.message;
}

function listen(cluster: SimulatedCluster, name: string, ...ports: Port[]) {
  return Object.assign(cluster.node(name), { listeners: ports.map((port) => ({ port, address: ip("0.0.0.0") })) });
}

/** vm-a has two addresses. */
async function serving(ports: Record<string, Port[]> = {}) {
  const cluster = await twoAddresses();
  for (const name of ["vm-a", "vm-b", "vm-c"]) listen(cluster, name, ...(ports[name] ?? ["tcp/443"])).report();
  await cluster.clock.advance(100);
  return cluster;
}

const cordon = (cluster: SimulatedCluster) => cluster.ask((leader) => leader.cordonInstance("vm-a", true, "ops"));

const cordoned = async (cluster: SimulatedCluster) => [
  ...((await cluster.leader()).coordinator.leader?.cluster.inventory.cordoned ?? ["no leader"]),
];

test("a drain stores nothing if no target has a server, unless the port is ignored (V9)", async () => {
  const cluster = await serving({ "vm-a": ["tcp/443", "tcp/9100"] });
  expect(await drain(cluster)).toMatch(/nothing listens there at tcp\/9100$/);
  expect([storedKeys(cluster, "evacuation."), await cordoned(cluster)]).toEqual([[], []]);
  await drain(cluster, { ignorePorts: ["9000-9200"] });
  expect([await holders(cluster), await cordoned(cluster)]).toEqual([["vm-b", "vm-c"], ["vm-a"]]);
});

/** Gives the agents' test connections these outcomes. The other agents make none, like those of version 0.6.0. Returns who is asked. */
function answerTestsWith(cluster: SimulatedCluster, outcomes: Record<string, TestOutcome | "silent">): string[] {
  const asked: string[] = [];
  for (const [name, outcome] of Object.entries(outcomes))
    Object.assign(cluster.node(name).session ?? {}, {
      askTests({ requests, isControl }: TestQuery, answer: (outcomes: TestOutcome[]) => void) {
        asked.push(isControl ? `${name} as control` : name);
        if (outcome !== "silent") answer(requests.map(() => outcome));
        return new DisposableStack();
      },
    });
  return asked;
}

test.each<[Record<string, TestOutcome | "silent">, string[], string[]]>([
  [{ "vm-a": "passed", "vm-b": "refused" }, ["vm-c", "vm-c"], ["vm-b", "vm-a as control"]],
  [{ "vm-a": "closed", "vm-b": "closed" }, ["vm-b", "vm-c"], ["vm-b", "vm-a as control"]],
  [{ "vm-a": "passed", "vm-b": "passed" }, ["vm-b", "vm-c"], ["vm-b"]],
  [{ "vm-a": "passed", "vm-b": "unknown" }, ["vm-b", "vm-c"], ["vm-b"]],
  [{ "vm-a": "passed", "vm-b": "silent" }, ["vm-b", "vm-c"], ["vm-b"]],
  [{ "vm-b": "refused" }, ["vm-b", "vm-c"], ["vm-b"]],
])("with the test connections %j, a drain moves the addresses to %j (V20)", async (outcomes, targets, expected) => {
  const cluster = await serving();
  const asked = answerTestsWith(cluster, outcomes);
  expect(await drain(cluster)).toBe("started");
  expect([await holders(cluster), asked]).toEqual([targets, expected]);
});

test("a failed test connection refuses a drain and a resume, and an ignored port is not tested (V20)", async () => {
  const cluster = await serving();
  const asked = answerTestsWith(cluster, { "vm-a": "passed", "vm-b": "closed", "vm-c": "closed" });
  expect(await drain(cluster)).toContain("a test connection to tcp/443 was closed at once there");
  asked.length = 0;
  expect([await drain(cluster, { ignorePorts: ["tcp/443"] }), asked]).toEqual(["started", []]);
  answerTestsWith(cluster, { "vm-a": "refused", "vm-b": "passed" });
  expect(await drain(cluster, { resume: true })).toMatch(/^vm-a would not serve .* tcp\/443 was refused/);
  answerTestsWith(cluster, { "vm-a": "passed" });
  await drain(cluster, { resume: true });
  expect(await holders(cluster)).toEqual(["vm-a", "vm-a"]);
});

test("a standby without addresses resumes only when its test connections pass (V20)", async () => {
  const cluster = await serving();
  await cluster.ask((leader) => leader.updateAddress(publicA, { standbys: ["vm-b"] }, "ops"));
  await drain(cluster, { source: "vm-b" });
  answerTestsWith(cluster, { "vm-a": "passed", "vm-b": "refused" });
  expect(await drain(cluster, { source: "vm-b", resume: true })).toMatch(/^vm-b could not take over .* was refused/);
  answerTestsWith(cluster, { "vm-b": "passed" });
  await drain(cluster, { source: "vm-b", resume: true });
  expect(await cordoned(cluster)).toEqual([]);
});

test("a server that has stopped since its host's last report aborts the remaps, and the cordon ends (V9)", async () => {
  const cluster = await serving();
  for (const name of ["vm-b", "vm-c"]) listen(cluster, name);
  expect(await drain(cluster)).toBe("started");
  expect([await holders(cluster), await cordoned(cluster)]).toEqual([["vm-a", "vm-a"], []]);
});

test("a drain's deadline also cuts a remap that has begun before it", async () => {
  const cluster = await serving();
  cluster.node("vm-a").open(publicA, 1);
  await drain(cluster);
  await drain(cluster, { policy: { deadlineMs: 50_000, onDeadline: "cut" } });
  expect(await drain(cluster, { policy: { deadlineMs: 3_600_000 } }, true)).toContain("may not change the deadline");
  await drain(cluster, { policy: { closeIdleMs: 3_600_000 } }, true);
  const remap = async () => (await allRemaps(cluster)).find(({ address }) => address === publicA);
  expect(await remap()).toMatchObject({ phase: "draining" });
  await cluster.clock.advance(20_000);
  expect(await remap()).toMatchObject({ outcome: "cut" });
});

test("a drain takes a target that a remap has emptied, but no drained one", async () => {
  const cluster = await serving({ "vm-c": [] });
  cluster.node("vm-a").open(publicA, 1);
  await cluster.ask((leader) => leader.createRemap(remapRequest(publicA, "vm-b")));
  await cluster.clock.advance(2_000);
  await drain(cluster, { source: "vm-b" });
  expect(await holders(cluster)).toEqual(["vm-a", "vm-a"]);
  expect(await drain(cluster)).toMatch(/^vm-c would not serve/);
});

test("an instance resumes itself when it listens where it did before (V10)", async () => {
  const cluster = await serving();
  await drain(cluster, {}, true);
  listen(cluster, "vm-a").report();
  listen(cluster, "vm-b", "tcp/443", "tcp/9100").report();
  await cluster.clock.advance(100);
  expect(await drain(cluster, { resume: true }, true)).toMatch("vm-a does not listen at tcp/443");
  expect(await cordoned(cluster)).toEqual(["vm-a"]);
  listen(cluster, "vm-a", "tcp/443").report();
  await cluster.clock.advance(100);
  await drain(cluster, { resume: true }, true);
  expect([await holders(cluster), await cordoned(cluster)]).toEqual([["vm-a", "vm-a"], []]);
});

test("a resume just after a server has stopped moves nothing, and can be repeated (V9, V10)", async () => {
  const cluster = await serving();
  await drain(cluster, {}, true);
  listen(cluster, "vm-a");
  expect(await drain(cluster, { resume: true }, true)).toBe("started");
  expect([await holders(cluster), await cordoned(cluster)]).toEqual([["vm-b", "vm-c"], ["vm-a"]]);
  listen(cluster, "vm-a", "tcp/443").report();
  await cluster.clock.advance(100);
  await drain(cluster, { resume: true }, true);
  expect(await holders(cluster)).toEqual(["vm-a", "vm-a"]);
});

test.each<[string, (cluster: SimulatedCluster) => Promise<unknown>]>([
  ["ops has drained it", (cluster) => drain(cluster)],
  ["a user has cordoned it", (cluster) => cordon(cluster)],
  ["a user has cordoned it", (cluster) => drain(cluster, {}, true).then(() => cordon(cluster))],
  [
    `${publicA} has moved on to vm-c`,
    async (cluster) => {
      await drain(cluster, {}, true);
      await cluster.ask((leader) => leader.createRemap(remapRequest(publicA, "vm-c")));
    },
  ],
])("only a user can resume an instance if %s (V10)", async (reason, decide) => {
  const cluster = await serving();
  await decide(cluster);
  await drain(cluster, {}, true);
  expect(await drain(cluster, { resume: true }, true)).toBe(`vm-a may not resume itself, because ${reason}`);
  await drain(cluster, { resume: true });
  expect([await holders(cluster), await cordoned(cluster)]).toEqual([["vm-a", "vm-a"], []]);
});

test.each([
  ["a resume that cuts the connections of others", { resume: true, policy: { deadlineMs: 1_000 } }],
  ["an agent's drain that sends a request to its target", { policy: { checks: ["http:80/admin"] } }],
  ["an agent's drain that leaves out the checks of a user", { policy: { skipChecks: true } }],
])("%s is invalid", (_what, request) => {
  const message = { ...drainToProto({ source: "vm-a", ...request } as DrainRequest), idempotencyKey: "key" };
  expect(() => readDrainOrder(message, true)).toThrow("policy");
});

test("a drain takes no target that is being evacuated, as at its shutdown", async () => {
  const cluster = await serving({ "vm-c": [] });
  cluster.node("vm-a").open(publicA, 1);
  await cluster.ask((leader) => leader.evacuations.start(evacuationOrder()));
  await cluster.clock.advance(5_000);
  expect(await drain(cluster, { source: "vm-b" })).toMatch(/^vm-c would not serve/);
});

test("the cluster remembers a drain through any number of later evacuations (V6)", async () => {
  const cluster = await serving({ "vm-c": [] });
  await drain(cluster);
  const [key] = storedKeys(cluster, "evacuation.").slice(-1);
  for (let count = 0; count < 110; count++)
    await cluster.ask((leader) =>
      leader.evacuations.start(evacuationOrder({ source: "vm-c", idempotencyKey: `later.${count}` })),
    );
  await cluster.clock.advance(30_000);
  expect(storedKeys(cluster, "evacuation.")).toHaveLength(101);
  expect(storedKeys(cluster, "evacuation.")).toContain(key);
  await drain(cluster, { resume: true });
  expect(await holders(cluster)).toEqual(["vm-a", "vm-a"]);
});

test.each([
  ["absent", {}],
  ["longer", { deadlineMs: 3_600_000, onDeadline: "cut" }],
] as const)("the newest drain's deadline counts, also if it is %s (V15)", async (_what, policy) => {
  const cluster = await serving();
  cluster.node("vm-a").open(publicA, 1);
  await drain(cluster, { policy: { deadlineMs: 40_000, onDeadline: "cut", closeIdleMs: 50_000 } }, true);
  await drain(cluster, { policy }, true);
  await cluster.clock.advance(40_000);
  const remap = (await allRemaps(cluster)).find(({ address }) => address === publicA);
  expect([remap?.phase, remap?.policy.closeIdleMs]).toEqual(["draining", undefined]);
});

test.each([
  ["drain", "vm-a"],
  ["resume", "vm-a"],
  ["drain", "vm-c"],
  ["resume", "vm-c"],
])("the leader may crash after any first write of a %s of %s (V9)", async (step, source) => {
  for (const records of [1, 2, 3]) {
    using cluster = await serving();
    const resume = step === "resume";
    if (resume) await drain(cluster, { source }, true);
    const request = { source, resume, idempotencyKey: "repeated" };
    const crashing = crashAfterRecords(cluster, records);
    void (await cluster.leader()).coordinator.evacuations.start(orderOf(request, true));
    await cluster.clock.until("the crash", () => crashing.hasCrashed);
    expect(await drain(cluster, request, true)).toBe("started");
    expect(await cordoned(cluster), `record ${records}`).toEqual(resume ? [] : [source]);
    if (!resume) expect(await drain(cluster, { source, resume: true }, true), `record ${records}`).toBe("started");
    expect([await holders(cluster), await cordoned(cluster)]).toEqual([["vm-a", "vm-a"], []]);
  }
});

test("a failed drain keeps the cordon that a user has set meanwhile (V9)", async () => {
  const cluster = await serving();
  for (const name of ["vm-b", "vm-c"]) listen(cluster, name);
  await cluster.ask(async (leader) => {
    await leader.evacuations.start(orderOf({}));
    return await leader.cordonInstance("vm-a", true, "ops");
  });
  await cluster.clock.advance(15_000);
  expect([await holders(cluster), await cordoned(cluster)]).toEqual([["vm-a", "vm-a"], ["vm-a"]]);
});

test("a resume with the key of its drain is refused", async () => {
  const cluster = await serving();
  await drain(cluster, { idempotencyKey: "upgrade" });
  expect(await drain(cluster, { idempotencyKey: "upgrade", resume: true })).toContain("was already used");
});

const hookOrderAt = (cluster: SimulatedCluster, name: string): string | undefined => {
  const order = cluster.node(name).agentState?.hostDrain;
  return order?.isHookDue ? order.id : undefined;
};

test("the leader orders one hook for all addresses and repetitions of a drain, and none for a resume (V32)", async () => {
  const cluster = await serving({ "vm-c": [] });
  cluster.node("vm-a").open(publicA, 1);
  await drain(cluster);
  const first = hookOrderAt(cluster, "vm-a");
  expect(first).toBeDefined();
  await drain(cluster);
  expect(hookOrderAt(cluster, "vm-a")).toBe(first);
  cluster.node("vm-a").close(publicA);
  await cluster.clock.advance(15_000);
  cluster.node("vm-b").open(publicA, 1);
  await drain(cluster, { resume: true });
  expect([hookOrderAt(cluster, "vm-a"), hookOrderAt(cluster, "vm-b")]).toEqual([undefined, undefined]);
  expect(await drain(cluster, { source: "vm-b" })).toBe("started");
  expect(hookOrderAt(cluster, "vm-b")).toBeDefined();
  await drain(cluster, { source: "vm-b", resume: true });
  cluster.node("vm-a").open(publicA, 1);
  await drain(cluster);
  expect([undefined, first]).not.toContain(hookOrderAt(cluster, "vm-a"));
});

test("the hook waits for the drain's checks (V32)", async () => {
  const cluster = await serving({ "vm-c": [] });
  cluster.node("vm-a").open(publicA, 1);
  await answerTo(cluster, (leader) => leader.evacuations.start(orderOf({ policy: { checks: ["tcp:443"] } })));
  await cluster.clock.until("the move", () => cluster.node("vm-a").agentState?.hostDrain !== undefined);
  Object.assign(cluster.node("vm-b"), { failsChecks: true }).report();
  await cluster.clock.advance(30_000);
  expect(hookOrderAt(cluster, "vm-a")).toBeUndefined();
  Object.assign(cluster.node("vm-b"), { failsChecks: false }).report();
  await cluster.clock.advance(12_000);
  expect(hookOrderAt(cluster, "vm-a")).toBeDefined();
});

test.each([
  ["a shutdown", `${ownKeyPrefix("vm-a")}key`, true],
  ["an operator's evacuation", "key", false],
])("%s orders the hook at once, or never (V32)", async (_what, idempotencyKey, isOrdered) => {
  const cluster = await serving();
  cluster.node("vm-a").open(publicA, 1);
  await cluster.ask((leader) => leader.evacuations.start(evacuationOrder({ idempotencyKey })));
  await cluster.clock.advance(isOrdered ? 5_000 : 30_000);
  expect(hookOrderAt(cluster, "vm-a") !== undefined).toBe(isOrdered);
});
