/** The commands about evacuations as processes. They call a real leader in simulated time. */
import { expect, test } from "vitest";
import { type CoordinatorApi, coordinatorServices } from "../../../../src/cluster/rpc/server/coordinator-server.ts";
import { serveGrpc } from "../../../../src/cluster/rpc/server/server.ts";
import type { RemapPolicy } from "../../../../src/core/api/policy.ts";
import { waitFor } from "../../../../src/runtime/retry.ts";
import { ip, publicA, publicB } from "../../../support/fake-cluster.ts";
import type { SimulatedCluster } from "../../../support/simulated-cluster.ts";
import {
  evacuationOrder,
  holders,
  quickPolicy,
  remapRequest,
  storedKeys,
  twoAddresses,
} from "../../../support/simulated-requests.ts";
import { socketDirectory } from "../../cluster/rpc/fake-remaps.ts";
import { type Ran, start } from "../baton.ts";
import { serveCluster } from "../fake-cluster.ts";

/** Time passes while `passes` holds for what the command has printed. */
async function run(cluster: SimulatedCluster, line: string, passes = (_out: string) => false): Promise<Ran> {
  const bugs: unknown[] = [];
  const { coordinator } = await cluster.leader();
  // The simulated cluster has no gossip.
  const api = Object.assign(coordinator, { listMembers: async () => ({ ok: true, value: [] }) });
  using directory = socketDirectory();
  const endpoint = directory.endpoint("c.sock");
  await using _server = await serveGrpc({
    endpoints: [endpoint],
    signal: new AbortController().signal,
    services: coordinatorServices(api as unknown as CoordinatorApi, (error) => bugs.push(error)),
  });
  const running = start(line.split(" "), { BATON_ENDPOINT: endpoint });
  let hasEnded = false;
  void running.ended.then(() => {
    hasEnded = true;
  });
  const step = async (): Promise<boolean> => {
    await cluster.clock.advance(passes(running.out()) ? 50 : 0);
    return hasEnded;
  };
  await waitFor(step, { signal: new AbortController().signal, timeoutMs: 30_000, what: line, intervalMs: 10 });
  expect(bugs).toEqual([]);
  return await running.ended;
}

const always = (): boolean => true;

/** An address with a connection moves from vm-a to vm-b, and the remap has reached this phase. */
async function moving(phase: "preparing" | "draining", policy: Partial<RemapPolicy> = {}): Promise<SimulatedCluster> {
  const cluster = await twoAddresses();
  await cluster.ask((leader) => leader.removeAddress(publicB, "test"));
  cluster.node("vm-a").open(publicA, 1);
  const request = remapRequest(publicA, "vm-b", { policy: { ...quickPolicy, ...policy } });
  await cluster.ask((leader) => leader.createRemap(request));
  if (phase === "draining") await cluster.clock.advance(1_000);
  return cluster;
}

test.each([
  ["is a relay", "draining", { steer: "source" }, "vm-a", "end the relay first"],
  ["becomes a relay", "preparing", { steer: "source" }, "vm-a", "makes vm-a the relay"],
  ["has only a port of an address", "draining", { ports: ["tcp/443"] }, "vm-b", "move the ports first"],
  ["is about to get an address", "preparing", {}, "vm-b", `is moving ${publicA} to vm-b`],
  ["does not exist", "draining", {}, "vm/x", "there is no instance vm/x\nnext: list them"],
] as const)("an instance that %s is not evacuated", async (_what, phase, policy, instance, message) => {
  const ran = await run(await moving(phase, policy), `evacuate ${instance} --dry-run`);
  expect(ran).toMatchObject({ code: 3, err: expect.stringContaining(message) });
});

test("--wait completed waits for a drain that has begun before, and stores no evacuation for it", async () => {
  const cluster = await moving("draining");
  cluster.node("vm-a").close(publicA);
  const ran = await run(cluster, "evacuate vm-a --wait completed", (out) => out.includes("draining"));
  expect(ran).toMatchObject({ code: 0, out: expect.stringMatching(/vm-b: draining\n.*vm-b: completed\n$/s) });
  expect(storedKeys(cluster, "evacuation.")).toEqual([]);
});

test("--wait completed fails if an address has returned, and so does the evacuation (V8)", async () => {
  const cluster = await twoAddresses();
  cluster.node("vm-a").open(publicA, 1);
  const line = "evacuate vm-a --check tcp:443 --on-failure return --linger 0s --wait completed";
  const ran = await run(cluster, line, (out) => {
    if (out.includes("vm-b: draining")) Object.assign(cluster.node("vm-b"), { failsChecks: true }).report();
    return true;
  });
  const inUse = `vm-a is in use: ${publicA} is mapped to vm-a`;
  expect(ran).toMatchObject({ code: 1, err: expect.stringContaining(inUse) });
  expect(ran.out).toContain("completed (returned), the address went back because the check tcp:443 failed at vm-b");
  expect(JSON.parse((await run(cluster, "evacuations --json")).out)).toMatchObject([
    { phase: "failed", inUse, inUseCause: "address-in-use", moves: [{ state: "failed" }, { state: "completed" }] },
  ]);
});

test("a watch fails if the instance has got another address (V8)", async () => {
  const cluster = await twoAddresses();
  const { id } = await cluster.ask((leader) => leader.evacuations.start(evacuationOrder()));
  await cluster.clock.advance(10_000);
  await cluster.ask((leader) => leader.addAddress({ address: ip("203.0.113.12"), instance: "vm-a" }, "test"));
  expect(await run(cluster, `evacuations watch ${id}`)).toMatchObject({
    code: 1,
    err: expect.stringMatching(/113.12/),
  });
});

test("--dry-run has the warnings and the refusals of its remaps", async () => {
  const cluster = await twoAddresses();
  await cluster.ask((leader) => leader.updateAddress(publicA, { standbys: ["vm-b"], checks: ["tcp:443"] }, "ops"));
  cluster.node("vm-b").failsChecks = true;
  await cluster.clock.advance(2_000);
  const { code, out } = await run(cluster, "evacuate vm-a --offline-source --dry-run");
  expect([code, out]).toEqual([
    3,
    expect.stringMatching(/warning +the check tcp:443 fails at vm-b.*\nrefused +NO_OFF/),
  ]);
});

test("an instance that drains gets no address, unless --to names it", async () => {
  const cluster = await moving("draining");
  const planned = async (line: string): Promise<unknown> =>
    JSON.parse((await run(cluster, `evacuate ${line} --dry-run --json`)).out);
  const plan = { source: "vm-b", moves: [{ address: publicA, target: "vm-c" }], underWay: [], emptied: [] };
  expect(await planned("vm-b")).toEqual(plan);
  expect(await planned("vm-b --to vm-a vm-c")).toMatchObject({ moves: [{ target: "vm-a" }] });
});

test("--json prints the remaps, and nothing else", async () => {
  const cluster = await twoAddresses();
  const { code, out } = await run(cluster, "evacuate vm-a --linger 0s --wait completed --json", always);
  const printed = out.split("\n").flatMap((line) => (line === "" ? [] : [JSON.parse(line)]));
  expect(code).toBe(0);
  expect(printed.every(({ source, policy }) => source === "vm-a" && policy.linger === 0)).toBe(true);
  expect(printed.filter(({ phase }) => phase === "completed")).toHaveLength(2);
});

test("a refused remap is printed, and the exit code is 1", async () => {
  const { code, out } = await run(await twoAddresses(), "evacuate vm-a --offline-source --json", always);
  const first = JSON.parse(out.split("\n")[0] ?? "");
  expect([code, first]).toEqual([1, { address: publicA, target: "vm-b", refused: expect.stringMatching(/^NO_OFF/) }]);
});

test("a stopped evacuation is listed and shown with its reason, and its watch fails", async () => {
  const cluster = await twoAddresses();
  const { id } = await cluster.ask((leader) => leader.evacuations.start(evacuationOrder()));
  await cluster.ask((leader) => leader.evacuations.stop(id, "lead"));
  const watched = await run(cluster, `evacuations watch ${id}`, always);
  expect(watched).toMatchObject({ code: 1, err: expect.stringContaining("1 of its 2 remaps had started: lead has") });
  expect((await run(cluster, "evacuations")).out).toMatch(/vm-a +stopped +1 waiting, 1 completed/);
  expect((await run(cluster, `evacuations show ${id}`)).out).toMatch(/203.0.113.11 +vm-c +waiting/);
  expect((await run(cluster, "evacuations list --open --json")).out).toBe("[]\n");
  expect(await run(cluster, "evacuations stop unknown")).toMatchObject({ code: 3 });
});

test("baton remap moves none of two addresses if the target has room for one (R19)", async () => {
  const cluster = await twoAddresses();
  await cluster.ask((leader) => leader.addAddress({ address: ip("203.0.113.12"), instance: "vm-b" }, "test"));
  const ran = await run(cluster, `remap ${publicA} ${publicB} --to vm-b`, always);
  expect(ran).toMatchObject({
    code: 3,
    err: expect.stringContaining(`no remap was started, because that of ${publicB}`),
  });
  expect(await run(cluster, `remap ${publicA} ${publicB} --to vm-c --wait draining`, always)).toMatchObject({
    code: 0,
  });
  expect(await holders(cluster)).toEqual(["vm-c", "vm-c", "vm-b"]);
});

test("a coordinator without evacuations is named as the cause", async () => {
  using directory = socketDirectory();
  const endpoint = directory.endpoint("c.sock");
  await using _earlier = await serveCluster(endpoint);
  const ran = await start(["evacuate", "vm-a"], { BATON_ENDPOINT: endpoint }).ended;
  expect(ran).toMatchObject({ code: 3, err: expect.stringContaining("next: upgrade all coordinators") });
});

test("--wait completed warns if the instance's agent is offline", async () => {
  const cluster = await twoAddresses();
  cluster.cutOff.add("vm-b");
  await cluster.clock.advance(30_000);
  const ran = await run(cluster, "evacuate vm-b --wait completed");
  expect(ran).toMatchObject({ code: 0, err: expect.stringContaining("the agent of vm-b is offline") });
});

test("baton addresses add and set go on after an address that fails", async () => {
  const cluster = await twoAddresses();
  const added = await run(cluster, `addresses add ${publicB}-203.0.113.13 203.0.113.12 --instance vm-b --json`, always);
  expect(added.out.match(/"address":"[^"]+"/g)).toEqual(['"address":"203.0.113.12"', '"address":"203.0.113.13"']);
  expect(added).toMatchObject({
    code: 1,
    err: expect.stringMatching(
      /^baton: 203.0.113.11: refused \(ADDRESS_EXISTS\).*\n.*for 2 of 3 addresses\n.* rm 203.0.113.12-203.0.113.13\n$/m,
    ),
  });
  const set = await run(cluster, "addresses set 203.0.113.12-203.0.113.14 --group web", always);
  expect(set).toMatchObject({
    code: 1,
    out: expect.stringMatching(/^ADDRESS.*\n203.0.113.12 .*web.*\n203.0.113.13 .*web.*\n$/),
    err: expect.stringContaining("baton: 203.0.113.14: refused (UNKNOWN_ADDRESS)"),
  });
  const refused = await run(cluster, "addresses add 203.0.113.20-203.0.113.59 --instance vm-x", always);
  expect(refused).toMatchObject({
    code: 3,
    err: expect.stringMatching(/^baton: 203.0.113.20 .* and 30 more: refused \(UNKNOWN_INSTANCE\).*\n.*0 of 40 .*\n$/m),
  });
  expect(
    await run(cluster, "addresses add 203.0.113.20 203.0.113.21 --instance vm-b --private 10.77.0.12"),
  ).toMatchObject({
    code: 2,
    err: expect.stringContaining("--private is for one public address"),
  });
});
