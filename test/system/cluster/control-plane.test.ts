/** What operators are told by real coordinators on a real NATS server, with simulated nodes. */
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { InventoryServiceClient } from "../../../src/cluster/gen/baton/v1/inventory.ts";
import { RemapServiceClient } from "../../../src/cluster/gen/baton/v1/remap.ts";
import { Failover } from "../../../src/cluster/rpc/client/failover.ts";
import type { Remap } from "../../../src/core/api/remap.ts";
import { remapToText } from "../../../src/core/api/remap-json.ts";
import { waitFor } from "../../../src/runtime/retry.ts";
import { ScaleCluster } from "../../bench/scale/cluster.ts";
import { addressAt, agentName } from "../../bench/scale/simulated-node.ts";
import { type Running, start } from "../../unit/cli/baton.ts";

const signal = AbortSignal.timeout(300_000);
const agents = 20;
const each = 6;
let cluster: ScaleCluster;

beforeAll(async () => {
  const size = { agents, addresses: agents * each, coordinators: 2, nats: 1, gateways: 2, spare: 5 };
  cluster = await ScaleCluster.open(size, signal);
  cluster.startCoordinators();
  await cluster.startNodes();
}, 120_000);
afterAll(() => cluster?.[Symbol.asyncDispose]());

const run = (line: string, at = cluster.endpoints.join(",")) => start([...line.split(" "), "--endpoint", at]);
const until = <T>(what: string, condition: () => T | Promise<T>) =>
  waitFor(condition, { signal, timeoutMs: 50_000, what, intervalMs: 100 });
const heldBy = async (agent: number) => (await cluster.calls.listAddresses({ instance: agentName(agent) })).length;
const remapsFrom = async (agent: number) =>
  (await cluster.calls.listRemaps()).filter(({ source }) => source === agentName(agent));

/** The highest number of remaps that were between their request and their drain at one moment. */
function mostAtOnce(remaps: readonly Remap[]): number {
  const spans = remaps.map(({ phaseAtMs: { preparing = 0, draining = Number.POSITIVE_INFINITY } }) => ({
    preparing,
    draining,
  }));
  return Math.max(
    ...spans.map(
      ({ preparing: atMs }) => spans.filter((span) => span.preparing <= atMs && atMs < span.draining).length,
    ),
  );
}

describe("baton evacuate", () => {
  test("shows its plan, and then moves every address as planned, a limited number at a time", async () => {
    const command = "evacuate vm-00000 --to vm-00001 vm-00002";
    const { moves } = JSON.parse((await run(`${command} --dry-run --json`).ended).out);
    expect(await remapsFrom(0)).toEqual([]);
    expect(await run(`${command} --parallel 2 --linger 0s --wait completed`).ended).toMatchObject({ code: 0 });
    const remaps = await remapsFrom(0);
    expect(new Set(remaps.map(({ address, target }) => ({ address, target })))).toEqual(new Set(moves));
    expect(remaps.map(({ phase }) => phase)).toEqual(Array(each).fill("completed"));
    expect(await Promise.all([0, 1, 2].map(heldBy))).toEqual([0, 9, 9]);
    expect(mostAtOnce(remaps)).toBe(2);
  });

  test("gives no address to the instance that it has emptied, and says so in its plan", async () => {
    const { out } = await run("evacuate vm-00003 --dry-run").ended;
    expect(out).toContain("to vm-00004");
    expect(out).not.toContain("to vm-00000");
    expect(out).toMatch(/emptied +vm-00000: used only if no other instance has room/);
  });

  test("starts nothing if the targets have too little room", async () => {
    const ran = await run("evacuate vm-00003 --to vm-00001").ended;
    expect(ran).toMatchObject({ code: 3, err: expect.stringContaining("the targets have room for 2") });
    expect(await remapsFrom(3)).toEqual([]);
  });

  test("goes on after Ctrl-C until it is stopped, and moves the rest to the emptiest instance when it is run again (V3)", async () => {
    let again: Running;
    {
      // Without the tracker, the first remap waits before its switch.
      using _paused = cluster.pause("tracker");
      const running = run("evacuate vm-00003 --to vm-00000 vm-00004 --parallel 1 --linger 0s");
      await until("the first remap", () => running.out().includes("preparing"));
      running.child.kill("SIGINT");
      const interrupted = await running.ended;
      expect(interrupted).toMatchObject({ code: 130, err: expect.stringContaining("1 of 6 remaps") });
      const stop = /baton (evacuations stop \S+)/.exec(interrupted.err)?.[1];
      expect(await run(`${stop}`).ended).toMatchObject({ code: 0, out: expect.stringContaining("5 waiting") });
      again = run("evacuate vm-00003 --to vm-00000 vm-00004 --linger 0s");
      await until("the second run", () => again.out().includes("preparing"));
    }
    expect(await again.ended).toMatchObject({ code: 0, out: expect.not.stringContaining("refused") });
    expect(await remapsFrom(3)).toHaveLength(each);
    expect(await Promise.all([3, 0].map(heldBy))).toEqual([0, each]);
  });

  test("moves every address once after its command and the leader are killed (V1)", async () => {
    {
      using _paused = cluster.pause("tracker");
      const running = run("evacuate vm-00012 --to vm-00013 vm-00014 --parallel 1 --linger 0s");
      await until("the first remap", () => running.out().includes("preparing"));
      running.child.kill("SIGKILL");
      await running.ended;
      expect(await remapsFrom(12)).toHaveLength(1);
      cluster.startCoordinator(await cluster.killLeader());
    }
    const [evacuation] = await cluster.calls.listEvacuations();
    const watched = await Array.fromAsync(cluster.calls.watchEvacuation(evacuation?.id ?? ""));
    expect(watched.at(-1)).toMatchObject({ source: "vm-00012", phase: "completed" });
    expect((await remapsFrom(12)).map(({ phase }) => phase)).toEqual(Array(each).fill("completed"));
    expect(await Promise.all([12, 13, 14].map(heldBy))).toEqual([0, 9, 9]);
  });
});

test("pages of addresses, instances and remaps have together what one whole answer has", async () => {
  using failover = new Failover(cluster.endpoints);
  const bounds = { signal, repeatable: true };
  const lists = [
    async (page: { pageSize: number; pageToken: string }) => {
      const answer = await failover.call(InventoryServiceClient, "listAddresses", { instance: "", ...page }, bounds);
      return { ...answer, names: answer.addresses.map(({ address }) => address) };
    },
    async (page: { pageSize: number; pageToken: string }) => {
      const answer = await failover.call(InventoryServiceClient, "listInstances", page, bounds);
      return { ...answer, names: answer.instances.map(({ name }) => name) };
    },
    async (page: { pageSize: number; pageToken: string }) => {
      const answer = await failover.call(
        RemapServiceClient,
        "listRemaps",
        { address: "", openOnly: false, ...page },
        bounds,
      );
      return { ...answer, names: answer.remaps.map(({ id }) => id) };
    },
  ];
  for (const list of lists) {
    const pages = [await list({ pageSize: 5, pageToken: "" })];
    for (const { nextPageToken: pageToken } of pages)
      if (pageToken !== "") pages.push(await list({ pageSize: 5, pageToken }));
    const whole = await list({ pageSize: 0, pageToken: "" });
    expect(Math.max(...pages.map(({ names }) => names.length))).toBe(5);
    expect(pages.flatMap(({ names }) => names).sort()).toEqual(whole.names.sort());
  }
});

test("baton remaps lists remaps that only the stream has, and refuses to abort them", async () => {
  const [known] = await remapsFrom(0);
  if (known === undefined) throw new Error("no remap has ended");
  const text = remapToText({ ...known, id: "forgotten" });
  await cluster.bus.publish("baton.remaps.forgotten", Buffer.from(text), { messageId: "forgotten", signal });
  const { out } = await run(`remaps list --limit 2000 --address ${known.address} --json`).ended;
  expect(JSON.parse(out)).toEqual([JSON.parse(remapToText(known)), JSON.parse(text)]);
  const aborted = await run("remaps abort forgotten").ended;
  expect(aborted).toMatchObject({ code: 3, err: expect.stringContaining("it has ended") });
});

test("a follower's socket answers commands, here a filtered list", async () => {
  const follower = (await cluster.leader()) === "coordinator1" ? "coordinator2" : "coordinator1";
  for (const name of ["vm-00009", "vm-00019"])
    await cluster.nodes.find((node) => node.name === name)?.[Symbol.asyncDispose]();
  await until(
    "two disconnected agents",
    async () => (await cluster.calls.listInstances()).filter(({ connected }) => !connected).length === 2,
  );
  const { out } = await run("instances --disconnected --name VM-0001 --json", cluster.socketOf(follower)).ended;
  expect(JSON.parse(out)).toMatchObject([{ name: "vm-00019" }]);
});

test("changes that are requested while NATS stands still are reported as done, and done once", async () => {
  const [added, removed, moved] = [addressAt(1_000, "public"), addressAt(5, "public"), addressAt(6, "public")];
  const { calls } = cluster;
  const request = { address: moved, target: agentName(7), policy: { lingerMs: 600_000 } };
  using paused = cluster.pause("nats");
  const answers = Promise.all([
    calls.addAddress(added, agentName(4)),
    calls.removeAddress(removed),
    calls.createRemap(request),
  ]);
  await until("the leader to give up", () => !cluster.hasLeader);
  paused[Symbol.dispose]();
  const [address, , { id }] = await answers;
  expect(address).toMatchObject({ address: added, instance: agentName(4) });
  expect(await calls.waitForRemap(id, "draining")).toMatchObject({ phase: "draining" });
  expect(await calls.createRemap(request)).toMatchObject({ id });
  expect(await Promise.all([4, 5, 6, 7].map(heldBy))).toEqual([each + 1, each - 1, each - 1, each + 1]);
  await expect(calls.addAddress(added, agentName(4))).rejects.toMatchObject({ code: "ADDRESS_EXISTS" });
  await expect(calls.removeAddress(removed)).rejects.toMatchObject({ code: "UNKNOWN_ADDRESS" });
});

test("a remap that is requested when the leader is killed finds its nodes at the next leader", async () => {
  await cluster.killLeader();
  const request = { address: addressAt(10, "public"), target: agentName(11), policy: { lingerMs: 0 } };
  const { id } = await cluster.calls.createRemap(request);
  expect(await cluster.calls.waitForRemap(id)).toMatchObject({ outcome: "completed" });
});
