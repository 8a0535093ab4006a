/** The variants of test/system/cluster/one-cluster.test.ts: every form of token, a host in two clusters, and other ways to die. */
import { cpSync } from "node:fs";
import { expect, it } from "vitest";
import {
  address,
  expectRefused,
  init,
  leave,
  patience,
  typeLine,
  untilConnected,
  untilHealthy,
} from "../../system/cluster/leaving.ts";
import { TypedCluster } from "../../system/secure/typed-cluster.ts";

const timeout = 600_000;

interface Certificate {
  readonly name: string;
  readonly revoked: boolean;
}

const lineOf = async (cluster: TypedCluster, host: string, ...args: string[]): Promise<string> =>
  (await cluster.eventually<{ command: string }>(host, ["nodes", ...args])).command;

it("no token, backup or drain mixes two clusters (A16, V12)", { timeout }, async () => {
  await using cluster = await TypedCluster.create({ name: "baton-t-mixed", controlHosts: 2, edge: "lan" });
  await init(cluster, "c1");
  await cluster.add("c1", "vm-a", "agent");
  await init(cluster, "c2");
  await cluster.eventually("c1", ["addresses", "add", address, "--instance", "vm-a", "--edge", "lan"]);
  await cluster.connect("old", address);

  for (const role of ["agent", "gateway", "tracker", "coordinator", "control"])
    await expectRefused(cluster, "vm-a", await lineOf(cluster, "c2", "add", `as-${role}`, "--role", role));
  const reusable = await lineOf(cluster, "c2", "add-token", "vm-", "--limit", "1");
  await expectRefused(cluster, "vm-a", reusable);
  await expectRefused(cluster, "vm-a", "baton init");
  await expectRefused(cluster, "c1", reusable);
  const backup = `${cluster.directory}/backup`;
  await cluster.eventually("c2", ["backup", backup, "--directory", cluster.at("c2")]);
  await expectRefused(cluster, "vm-a", `baton restore ${backup}`);
  expect(await typeLine(cluster, "vm-a", await lineOf(cluster, "c1", "add", "vm-a"))).toMatchObject({ code: 0 });

  // The refusals have not used the token's only place. Its host has the same name in the other cluster.
  await cluster.join("vm-b", `${reusable} --name vm-a`);
  await untilConnected(cluster, "c2", { "vm-a": true });
  const atOther = ["--endpoint", `unix:${cluster.at("c2", "run/coordinator.sock")}`];
  const drain = () => cluster.run("vm-a", ["drain", ...atOther, "--directory", cluster.at("vm-a")]);
  const refused = { code: 3, stderr: expect.stringContaining(`this host still serves ${address}`) };
  expect(await drain()).toMatchObject(refused);
  expect(await cluster.done("c2", ["instances"])).toMatchObject([expect.not.objectContaining({ cordoned: true })]);
  await cluster.stop("vm-b", "agent");
  await untilConnected(cluster, "c2", { "vm-a": false });
  expect(await drain()).toMatchObject(refused);
  const evacuate = ["evacuate", "vm-a", "--wait", "completed", ...atOther];
  const asRoot = { env: { BATON_DIRECTORY: cluster.at("vm-a") } };
  expect(await cluster.run("vm-a", evacuate, asRoot)).toMatchObject({ ...refused, code: 1 });
  await cluster.expectAlive("old", "vm-a");

  const refusal = await expectRefused(cluster, "vm-b", await lineOf(cluster, "c1", "add", "vm-b"));
  await leave(cluster, "vm-b", refusal, []);
  await cluster.add("c1", "vm-b", "agent");
  await untilConnected(cluster, "c1", { "vm-a": true, "vm-b": true });
  await untilHealthy(cluster, "c1");
});

it("a host that version 0.7.0 has left in two clusters is not called free, and can leave one (A16, V12)", {
  timeout,
}, async () => {
  await using cluster = await TypedCluster.create({ name: "baton-t-both", controlHosts: 0, edge: "lan" });
  await init(cluster, "vm-a", "--agent");
  await init(cluster, "vm-b", "--agent");
  await untilConnected(cluster, "vm-b", { "vm-b": true });
  await cluster.stop("vm-b", "agent");
  // That version has replaced only the agent's identity.
  const other = `${cluster.directory}/other`;
  await cluster.done("vm-b", [
    ...(await lineOf(cluster, "vm-a", "add", "vm-b")).split(" ").slice(1),
    "--directory",
    other,
  ]);
  cpSync(`${other}/state/identity/agent.json`, cluster.at("vm-b", "state/identity/agent.json"));
  await cluster.restart("vm-b", "agent");
  await untilConnected(cluster, "vm-a", { "vm-a": true, "vm-b": true });
  await cluster.run("vm-a", ["cluster", "begin-anew"]);
  await cluster.eventually("vm-a", ["addresses", "add", address, "--instance", "vm-b", "--edge", "lan"]);
  await cluster.connect("old", address);
  const drain = () => typeLine(cluster, "vm-b", "baton drain");
  expect(await drain()).toMatchObject({ code: 3, stderr: expect.stringContaining(`still serves ${address}`) });

  const refusal = await expectRefused(cluster, "vm-b", await lineOf(cluster, "vm-a", "add", "vm-b"));
  await leave(cluster, "vm-b", refusal, ["coordinator", "tracker", "nats"]);
  await cluster.expectAlive("old", "vm-b");
  await cluster.client.close("old");
  expect(await drain()).toMatchObject({ code: 0, stdout: expect.stringContaining(`${address}`) });
  expect(await cluster.done("vm-a", ["addresses"])).toMatchObject([{ instance: "vm-a" }]);
  expect(await typeLine(cluster, "vm-a", "baton resume")).toMatchObject({
    code: 0,
    stdout: expect.stringContaining("vm-b is drained. To resume it, run there or on a control host: baton resume vm-b"),
  });
  expect((await typeLine(cluster, "vm-a", "baton drain")).stderr).toContain("no target is in service: vm-b is drained");
  const listing = await cluster.run("vm-b", ["addresses"], { env: { BATON_DIRECTORY: cluster.at("vm-b") } });
  expect(listing).toMatchObject({ code: 2, stderr: expect.stringContaining(cluster.address("vm-a")) });
});

it("`baton nodes remove` finishes the removal of a dead host in every state (W14)", { timeout }, async () => {
  await using cluster = await TypedCluster.create({ name: "baton-t-dead", instances: 5, edge: "lan" });
  const hosts = ["vm-a", "vm-b", "vm-c", "vm-d", "vm-e"];
  const { joins } = await init(cluster, "c1", "--hosting", "--agents", hosts.join());
  for (const { name, command } of joins) await cluster.join(name, command);
  await cluster.eventually("c1", ["addresses", "add", address, "--instance", "vm-e", "--edge", "lan"]);
  await untilHealthy(cluster, "c1");
  await cluster.serve();
  const remap = (to: string, ...more: string[]) => cluster.eventually("c1", ["remap", address, "--to", to, ...more]);
  const remove = (...args: string[]) => cluster.run("c1", ["nodes", "remove", ...args]);
  const kill = async (host: string): Promise<void> => {
    await cluster.powerOff(host);
    await untilConnected(cluster, "c1", Object.fromEntries(hosts.map((one) => [one, one !== host])));
    hosts.splice(hosts.indexOf(host), 1);
  };
  const expectRemoved = async (host: string, ...more: string[]): Promise<void> => {
    const { code, stderr } = await remove(host, ...more);
    expect(code, stderr).toBe(0);
    await untilHealthy(cluster, "c1");
    await expect.poll(() => cluster.done("c1", ["remaps", "--open"]), patience).toEqual([]);
    const own = (await cluster.done<Certificate[]>("c1", ["nodes"])).filter(({ name }) => name === host);
    expect(new Set(own.map(({ revoked }) => revoked))).toEqual(new Set([true]));
  };
  const needsOption = { code: 3, stderr: expect.stringMatching(/baton nodes remove vm-. --dead/) };

  // The address has been moved by hand.
  await kill("vm-e");
  expect(await remove("vm-e")).toMatchObject(needsOption);
  await remap("vm-d", "--no-follow");
  await expectRemoved("vm-e");

  // The source of a remap dies.
  await cluster.client.open({ group: "at-d", kind: "echo", to: address, count: 1 });
  await remap("vm-c", "--wait", "draining");
  await kill("vm-d");
  expect(await remove("vm-d")).toMatchObject(needsOption);
  await expectRemoved("vm-d", "--dead");

  // The target of a remap dies, after `baton nodes revoke`.
  await cluster.client.open({ group: "at-c", kind: "echo", to: address, count: 1 });
  await remap("vm-b", "--linger", "1s", "--wait", "draining");
  await kill("vm-b");
  await cluster.done("c1", ["nodes", "revoke", "vm-b"]);
  expect(await remove("vm-b", "--dead")).toMatchObject({ code: 0 });
  await cluster.expectAlive("at-c", "vm-c");
  await cluster.client.close("at-c");

  // Only the certificate is left after `baton instances rm`.
  const [{ instance: holder = "" } = {}] = await cluster.done<{ instance: string }[]>("c1", ["addresses"]);
  const last = holder === "vm-a" ? "vm-c" : "vm-a";
  await kill(last);
  await cluster.done("c1", ["instances", "rm", last]);
  await expectRemoved(last);
  expect(await remove(holder, "--dead")).toMatchObject({ code: 3, stderr: expect.stringContaining("is not dead") });
});

it("`baton nodes remove` removes a dead gateway, a dead tracker, and a dead control host that served clients", {
  timeout,
}, async () => {
  await using cluster = await TypedCluster.create({ name: "baton-t-roles", gateways: 2 });
  const { joins } = await cluster.init("c1", ["--gateways", "gw1,gw2", "--agents", "vm-a,vm-b"]);
  for (const { name, command } of joins) await cluster.join(name, command);
  await cluster.add("c1", "vm-b", "control");
  await cluster.join("gw2", await lineOf(cluster, "c1", "add", "t1", "--role", "tracker"));
  const status = async () => (await cluster.run("c1", ["status"])).stdout;
  await expect.poll(status, patience).toMatch(/t1 +tracker +up/);
  expect(await cluster.run("c1", ["nodes", "remove", "t1"])).toMatchObject({ code: 3 });
  await cluster.eventually("c1", ["addresses", "add", "203.0.113.10", "--instance", "vm-b"]);
  await untilHealthy(cluster, "c1");
  await cluster.powerOff("gw2");
  await cluster.eventually("c1", ["nodes", "remove", "gw2"]);
  await cluster.eventually("c1", ["nodes", "remove", "t1"]);
  await cluster.powerOff("vm-b");
  // The leader has not noticed the death yet, so this remap waits for the host.
  await cluster.done("c1", ["remap", "203.0.113.10", "--to", "vm-a"]);
  expect(await cluster.done("c1", ["nodes", "remove", "vm-b", "--dead"])).toMatchObject({
    controlHosts: ["c1"],
    moves: [{ target: "vm-a" }],
  });
  await untilHealthy(cluster, "c1");
  const nodes = await cluster.done<Certificate[]>("c1", ["nodes"]);
  const revoked = nodes.flatMap(({ name, revoked }) => (revoked ? name : []));
  expect(new Set(revoked)).toEqual(new Set(["gw2", "t1", "vm-b", "vm-b-coordinator", "vm-b-tracker"]));
});
