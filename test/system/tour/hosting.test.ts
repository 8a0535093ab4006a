/** A cluster from `baton init --hosting`: three instances on a LAN, of which vm-a is the control host too. The tests build on each other. */
import { type ChildProcessByStdio, spawn } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { createInterface } from "node:readline";
import type { Readable, Writable } from "node:stream";
import { json } from "node:stream/consumers";
import { afterAll, beforeAll, expect, it } from "vitest";
import { hostFiles } from "../../../services/cli/setup/host-files.ts";
import { writeAgentHosting } from "../../../services/cli/setup/hosting.ts";
import type { MemberView, ShardView } from "../../../src/core/api/views.ts";
import { readConfigDocument, writeConfigDocument } from "../../../src/runtime/config-file.ts";
import { killed } from "../../support/killed.ts";
import { ProcessorGroup } from "../hosting/processor-group.ts";
import { type Initialized, type Joined, type Launch, TypedCluster, waitMs } from "../secure/typed-cluster.ts";

const name = "baton-t-hosting";
const address = "10.77.0.100";
const patience = { timeout: waitMs, interval: 2_000 };
const empty = { primaries: 0, standbys: 0 };
const resources = new AsyncDisposableStack();
const groups = new Map<string, ProcessorGroup>();
let cluster: TypedCluster;

beforeAll(async () => {
  for (const host of ["vm-a", "vm-b", "vm-c"]) groups.set(host, resources.use(new ProcessorGroup(`${name}-${host}`)));
  const env = { BATON_SHARDS: process.env["HOSTING_SHARDS"] ?? "8" };
  cluster = resources.use(await TypedCluster.create({ name, controlHosts: 0, instances: 3, edge: "lan", env }));
});
afterAll(() => resources.disposeAsync());

const inGroup = (host: string): Launch => ({ wrapper: groups.get(host)?.wrapper ?? [] });
const local = <T>(host: string, args: readonly string[]): Promise<T> =>
  cluster.done(host, [...args, "--directory", cluster.at(host)]);

async function member(wanted: string): Promise<MemberView | undefined> {
  return (await cluster.eventually<MemberView[]>("vm-a", ["cluster", "members"])).find((one) => one.name === wanted);
}

async function copiesOf(host: string): Promise<number> {
  const { primaries, standbys } = (await member(host))?.shards ?? empty;
  return primaries + standbys;
}

/** All hosts share one machine, so its load says nothing about one of them. Their control groups are measured instead. */
function ignoreMachine(host: string): void {
  const file = cluster.at(host, "agent.yaml");
  const document = readConfigDocument(file);
  document.setIn(["hosting", "gossip", "load"], ["loop", "quota", "delay"]);
  writeConfigDocument(file, document);
}

function startOn(host: string, command: readonly string[]): ChildProcessByStdio<Writable, Readable, null> {
  const words = ["--pdeathsig", "KILL", ...cluster.inside(host, inGroup(host)), ...command];
  return resources.adopt(spawn("setpriv", words, { stdio: ["pipe", "pipe", "inherit"] }), killed);
}

it("instances host all shards after init --hosting, except one that declines (P16)", async () => {
  const first = await local<Initialized>("vm-a", ["init", "--hosting", "--agent", "--agents", "vm-b,vm-c"]);
  expect(readConfigDocument(cluster.at("vm-a", "agent.yaml")).has("hosting"), "a second tracker on vm-a").toBe(false);
  writeAgentHosting(hostFiles(cluster.at("vm-a")), true);
  ignoreMachine("vm-a");
  cluster.start("vm-a", first, inGroup("vm-a"));
  await expect.poll(() => copiesOf("vm-a-tracker"), patience).toBeGreaterThan(0);
  for (const { name: host, command } of first.joins) {
    const options = ["--directory", cluster.at(host), ...(host === "vm-c" ? ["--no-hosting"] : [])];
    const joined = await cluster.eventually<Joined>(host, [...command.split(" ").slice(1), ...options]);
    if (host === "vm-b") ignoreMachine(host);
    cluster.start(host, joined, inGroup(host));
  }
  await expect.poll(() => copiesOf("vm-b"), patience).toBeGreaterThan(0);
  await expect.poll(() => member("vm-a-tracker"), patience).toMatchObject({ hosting: "reserve", shards: empty });
  await expect.poll(() => member("vm-c"), patience).toMatchObject({ roles: ["agent"] });
  expect(await cluster.eventually("vm-a", ["status"])).toMatchObject({ health: "healthy" });
});

it.each([
  ["a control host: NATS, coordinator, tracker and agent", "vm-a", 4],
  ["an instance: only the agent", "vm-b", 1],
])("an agent's privileges are enough to find baton's services on %s (P15)", async (_what, host, count) => {
  const asAgent = ["setpriv", "--bounding-set", "-all,+net_admin,+net_raw"];
  const search = startOn(host, [
    ...asAgent,
    process.execPath,
    join(import.meta.dirname, "../hosting/own-services.script.ts"),
  ]);
  const inHostsGroup = { group: expect.stringContaining(`${name}-${host}`), processors: expect.any(Number) };
  expect(await json(search.stdout)).toEqual(Array.from({ length: count }, () => inHostsGroup));
});

it("one command turns hosting on, also in a file with UTF-16 and CR", async () => {
  const file = cluster.at("vm-c", "agent.yaml");
  writeFileSync(file, `\ufeff${readFileSync(file, "utf8").replaceAll("\n", "\r")}`, "utf16le");
  expect(await local("vm-c", ["hosting", "on"])).toEqual({
    name: "vm-c",
    hosting: true,
    toRestart: `baton agent --config ${file}`,
  });
  ignoreMachine("vm-c");
  await cluster.restart("vm-c", "agent", inGroup("vm-c"));
  await expect.poll(() => member("vm-c"), patience).toMatchObject({ hosting: "ready" });
});

it("a real load moves all shards of an instance, primaries first, while look-ups and remaps succeed (P15)", async () => {
  await cluster.eventually("vm-a", ["addresses", "add", `${address}/24`, "--instance", "vm-b", "--edge", "lan"]);
  await cluster.connect("old", address);
  const isReady = async (): Promise<boolean> => {
    const shards = await cluster.eventually<ShardView[]>("vm-a", ["cluster", "shards"]);
    return (
      shards.every(({ complete }) => complete) &&
      shards.some(({ flows }) => flows === 10) &&
      shards.some(({ primary }) => primary === "vm-b")
    );
  };
  await expect.poll(isReady, patience).toBe(true);
  const script = join(import.meta.dirname, "../hosting/look-ups.script.ts");
  const identity = cluster.at("vm-a", "state/identity/agent.json");
  const lookUps = startOn("vm-a", [process.execPath, script, identity, `${cluster.address("vm-a")}:7410`, address]);
  const lines = createInterface(lookUps.stdout)[Symbol.asyncIterator]();
  expect((await lines.next()).value).toBe("10");

  groups.get("vm-b")?.limit(0.4);
  const application = startOn("vm-b", ["sh", "-c", "while :; do :; done"]);
  const startMs = Date.now();
  const remap = (to: string): Promise<unknown> =>
    cluster.done("vm-a", ["remap", address, "--to", to, "--yes", "--linger", "200ms", "--wait", "draining"]);
  await remap("vm-c");
  await cluster.connect("new", address);
  const reliefs = (): string[] =>
    cluster
      .log("vm-a", "coordinator")
      .split("\n")
      .filter((line) => line.includes("vm-b is overloaded"));
  await expect.poll(() => reliefs().length, { timeout: waitMs, interval: 200 }).toBeGreaterThan(0);
  console.log(`the primaries moved ${Date.now() - startMs} ms after the load began`);
  expect(reliefs()[0]).toMatch(/primary vm-b → vm-.: vm-b is overloaded by its application/);
  expect(reliefs()[0]).not.toContain("standby vm-b");
  await remap("vm-a");
  await expect.poll(() => member("vm-b"), patience).toMatchObject({ shards: empty });
  const { stdout } = await cluster.run("vm-a", ["cluster", "members"]);
  expect(stdout).toMatch(/vm-b .* \d+% +ready +0 +0\n.*vm-b +[^\n]* ago +shard [^\n]*by its application/s);
  await cluster.expectAlive("old", "vm-b");
  await cluster.expectAlive("new", "vm-c");
  lookUps.stdin.end();
  const counts: unknown = JSON.parse((await lines.next()).value ?? "");
  expect(counts).toEqual({ "open: vm-b": expect.any(Number), "missing: absent": expect.any(Number) });
  console.log(`${stdout}look-ups: ${JSON.stringify(counts)}`);
  await killed(application);
  for (const group of ["old", "new"]) await cluster.client.close(group);
});

it("an evacuation moves the shards, and lasts through a new leader until its undo (P17)", async () => {
  expect(await copiesOf("vm-c")).toBeGreaterThan(0);
  expect(await cluster.run("vm-a", ["evacuate", "vm-c", "--wait", "completed"])).toMatchObject({
    code: 0,
    stdout: expect.stringMatching(/shards +\d+ to hand over/),
  });
  expect(await member("vm-c")).toMatchObject({ hosting: "draining", shards: empty });
  await cluster.kill("vm-a", "coordinator");
  await cluster.restart("vm-a", "coordinator", inGroup("vm-a"));
  await expect.poll(() => cluster.eventually("vm-a", ["instances", "list", "--disconnected"]), patience).toEqual([]);
  await expect
    .poll(() => member("vm-c"), patience)
    .toMatchObject({ hosting: "draining", lastMove: { text: expect.stringContaining("vm-c is draining") } });
  expect(await cluster.run("vm-a", ["evacuate", "vm-c", "--undo"])).toMatchObject({
    code: 0,
    stdout: expect.stringContaining("0 addresses to bring back"),
  });
  await expect.poll(() => member("vm-c"), patience).toMatchObject({ hosting: "ready" });
});

it("one command turns hosting off, and returns when others have the shards", async () => {
  expect(await copiesOf("vm-a")).toBeGreaterThan(0);
  expect(await local("vm-a", ["hosting", "off"])).toEqual({ name: "vm-a", hosting: false, toRestart: null });
  expect(await copiesOf("vm-a")).toBe(0);
  expect(await copiesOf("vm-c")).toBeGreaterThan(0);
  expect(await cluster.eventually("vm-a", ["status"])).toMatchObject({ health: "healthy" });
});

it("an instance hands its shards over before it is retired (W14)", async () => {
  const { code, stderr } = await cluster.run("vm-a", ["nodes", "remove", "vm-c"]);
  expect(code, stderr).toBe(0);
  const retired = await member("vm-c");
  expect(retired).toMatchObject({
    state: "left",
    shards: empty,
    lastMove: { text: expect.stringContaining("vm-c is draining") },
  });
  expect(retired).not.toHaveProperty("hosting");
  await expect.poll(() => cluster.eventually("vm-a", ["status"]), patience).toMatchObject({ health: "healthy" });
});
