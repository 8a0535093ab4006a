/** Instances join a secure cluster with one token and are forgotten, with the commands of docs/setup/autoscaling.md. */
import { existsSync } from "node:fs";
import { afterAll, beforeAll, expect, it } from "vitest";
import { parse } from "yaml";
import { type CommandResult, tryCommand } from "../../../services/lab/command.ts";
import type { ReusableTokenView } from "../../../src/cluster/authority/reusable-token.ts";
import type { Credential } from "../../../src/cluster/rpc/client/authority-client.ts";
import { BatonClient } from "../../../src/cluster/rpc/client/baton-client.ts";
import type { AddressView, InstanceView, MemberView } from "../../../src/core/api/views.ts";
import { repositoryRoot } from "../../check/files.ts";
import { expectShown } from "../../walkthrough/output.ts";
import { blockWith } from "../../walkthrough/quotes.ts";
import { type Joined, TypedCluster, waitMs } from "../secure/typed-cluster.ts";

const page = "docs/setup/autoscaling.md";
const patience = { timeout: waitMs, interval: 1_000 };
const covered = "10.77.0.100";
let cluster: TypedCluster;
let invitation = { id: "", endpoint: "", token: "" };
/** The name that vm-b gets. vm-a is web-a. */
let second = "";

beforeAll(async () => {
  const options = { name: "baton-t-scaling", instances: 3, edge: "lan", env: { BATON_SHARDS: "4" } } as const;
  cluster = await TypedCluster.create(options);
  await cluster.init("c1");
});
afterAll(async () => await cluster?.[Symbol.asyncDispose]());

const ask = <T>(...args: string[]): Promise<T> => cluster.eventually<T>("c1", args);
const instances = async (): Promise<Record<string, boolean>> =>
  Object.fromEntries((await ask<InstanceView[]>("instances")).map(({ name, connected }) => [name, connected]));
const status = async (): Promise<string> => (await cluster.run("c1", ["status"])).stdout.replace(/\s+/g, " ");
const mapping = async (): Promise<AddressView | undefined> => (await ask<AddressView[]>("addresses"))[0];
const tryJoin = (host: string, ...more: string[]): Promise<CommandResult> =>
  cluster.run(host, ["join", invitation.endpoint, invitation.token, "--directory", cluster.at(host), ...more]);

/** Types the line into a shell on the host. */
async function typed(host: string, line: string): Promise<string> {
  const [program, ...prefix] = cluster.inside(host, { env: { PATH: `${repositoryRoot}/bin:${process.env["PATH"]}` } });
  const { code, stdout, stderr } = await tryCommand(program, [...prefix, "sh", "-c", line], { timeoutMs: waitMs });
  expect(code, stderr).toBe(0);
  return stdout;
}

async function expectRefused(reason: string, ...more: string[]): Promise<void> {
  expect(await tryJoin("vm-c", ...more)).toMatchObject({ code: 3, stderr: expect.stringContaining(reason) });
  expect(existsSync(cluster.at("vm-c", "agent.yaml"))).toBe(false);
}

it("the manual's commands create, list and revoke a token, which then admits nobody", async () => {
  await ask("nodes", "tokens");
  const [add = "", list = ""] = ["baton nodes add-token", "baton nodes tokens"].map((part) =>
    blockWith(page, part).trim(),
  );
  const line = await typed("c1", add);
  expectShown({ page, command: add }, line);
  const listed = await typed("c1", list);
  expectShown({ page, command: list }, listed);
  const [, , endpoint = "", token = ""] = line.trim().split(" ");
  invitation = { id: /^[0-9a-f]{16}/m.exec(listed)?.[0] ?? "", endpoint, token };
  await typed("c1", `id=${invitation.id}; ${blockWith(page, "baton nodes revoke-token")}`);
  await expectRefused("the token is revoked");
});

it("two hosts join with one token, which refuses another prefix, an existing name and a third host (A14)", async () => {
  const terms = ["web-", "--limit", "2", "--forget-after", "10s"];
  const { id, command } = await ask<{ id: string; command: string }>("nodes", "add-token", ...terms);
  const [, , endpoint = "", token = ""] = command.split(" ");
  invitation = { id, endpoint, token };
  // Nothing listens at the first endpoint.
  await cluster.join("vm-a", `baton join ${cluster.address("c1")}:7399,${endpoint} ${token} --name web-a`);
  await expectRefused("names that begin with web-", "--name", "db-1");
  await expectRefused("a host with the name web-a exists", "--name", "web-a");

  // This command fails after its admission, because it can't write the identity. Its repetition must count once.
  await typed("vm-b", `mkdir -p ${cluster.at("vm-b", "state/identity/agent.json/obstacle")}`);
  expect(await tryJoin("vm-b")).toMatchObject({ code: 1 });
  await expectRefused("its limit of 2 hosts");
  await typed("vm-b", `rm -r ${cluster.at("vm-b", "state/identity/agent.json")}`);
  const script: string = parse(blockWith(page, "#cloud-config")).write_files[0].content;
  const line = `token=${token}; ${/echo .* baton join .*/.exec(script)?.[0]} --hosting --directory ${cluster.at("vm-b")} --json`;
  const joined: Joined & { readonly name: string } = JSON.parse(await typed("vm-b", line));
  cluster.start("vm-b", joined);
  second = joined.name;
  expect(second).toMatch(/^web-vm-b-[0-9a-f]{6}$/);
  await expect.poll(instances, patience).toEqual({ "web-a": true, [second]: true });
  // The script runs again at the next boot.
  expect(JSON.parse(await typed("vm-b", line.replace(" --hosting", "")))).toMatchObject({ name: second, toStart: [] });
  expect(await tryJoin("vm-b", "--no-hosting")).toMatchObject({ code: 3 });
});

it("a killed standby that hosts shards is forgotten and revoked, and the status asks for a decision (W14, W19)", async () => {
  await ask("addresses", "add", `${covered}/24`, "--instance", "web-a", "--edge", "lan");
  await ask("addresses", "set", covered, "--standby", second);
  const copies = async (): Promise<number> => {
    const { shards } = (await ask<MemberView[]>("cluster", "members")).find(({ name }) => name === second) ?? {};
    return (shards?.primaries ?? 0) + (shards?.standbys ?? 0);
  };
  await expect.poll(copies, patience).toBeGreaterThan(0);
  await cluster.kill("vm-b", "agent");
  await expect.poll(instances, patience).toEqual({ "web-a": true });
  await expect.poll(status, patience).toMatch(/its last one was removed.*--no-standby.*is degraded/);
  await ask("addresses", "set", covered, "--no-standby");
  await expect.poll(status, patience).toContain("is healthy");
  const own = (await ask<Credential[]>("nodes")).filter(({ name }) => name === second);
  expect(new Set(own.map(({ revoked }) => revoked))).toEqual(new Set([true]));
});

it("a forgotten host learns why it is refused and joins again, while a dead holder of an address is kept", async () => {
  await cluster.kill("vm-a", "agent");
  await cluster.restart("vm-b", "agent");
  await expect.poll(() => cluster.log("vm-b", "agent"), patience).toMatch(/away for too long .*run {2}baton join/);
  await cluster.stop("vm-b", "agent");
  await cluster.join("vm-b", `baton join ${invitation.endpoint} ${invitation.token}`);
  await expect.poll(() => cluster.log("c1", "coordinator"), patience).toContain(`${covered} is mapped to web-a`);
  await expect.poll(instances, patience).toEqual({ "web-a": false, [second]: true });
  const tokens = await ask<ReusableTokenView[]>("nodes", "tokens");
  expect(tokens.find(({ id }) => id === invitation.id)?.hosts).toEqual(["web-a", second]);
  expect(await status()).toContain("web-a is not connected, with 1 public address");
});

/** A new, empty host joins the group under the name. */
async function scaleOut(host: string, name: string, ...more: string[]): Promise<void> {
  const { command } = await ask<{ command: string }>("nodes", "add-token", "web-", "--limit", "1");
  await cluster.replace(host);
  await cluster.join(host, [command, "--name", name, ...more].join(" "));
  await cluster.serve();
  await expect.poll(async () => (await mapping())?.standbys, patience).toContain(name);
}

it("an instance that drains at its shutdown leaves the cluster healthy (W20)", async () => {
  await cluster.restart("vm-a", "agent");
  await typed("c1", blockWith(page, "--standby-prefix"));
  await scaleOut("vm-c", "web-c", "--hosting");
  await ask("remap", covered, "--to", "web-c", "--linger", "200ms", "--yes", "--wait", "completed");
  await typed("vm-c", `baton drain-at-shutdown 30s --now --directory ${cluster.at("vm-c")}`);
  await cluster.stop("vm-c", "agent");
  await cluster.destroy("vm-c");
  await expect.poll(status, patience).toMatch(/web-c has left after a drain.*is healthy/);
});

it("the address still fails over after every instance of its group was replaced (W18)", async () => {
  const expectFailover = async (host: string, to: string, server: string): Promise<void> => {
    using client = new BatonClient([`unix:${cluster.at("c1", "run/coordinator.sock")}`]);
    // Only the standby `to` is alive. It takes over only from a holder that it has heard.
    // A destroyed standby counts as ready until the leader has lost its connection.
    const connected = async () => (await client.listInstances()).filter((one) => one.connected);
    await expect.poll(connected, patience).toHaveLength(2);
    const guarded = async () => (await client.listInstances()).flatMap(({ coveredAddresses = [] }) => coveredAddresses);
    await expect.poll(guarded, patience).toEqual([covered]);
    await cluster.destroy(host);
    await expect.poll(mapping, patience).toMatchObject({ instance: to });
    await cluster.connect(to, covered);
    await cluster.expectAlive(to, server);
  };
  const [holder, other] =
    (await mapping())?.instance === "web-a" ? (["vm-a", "vm-b"] as const) : (["vm-b", "vm-a"] as const);
  await cluster.destroy(other);
  await scaleOut("vm-c", "web-d");
  await expectFailover(holder, "web-d", "vm-c");
  await scaleOut("vm-b", "web-e");
  await expectFailover("vm-c", "web-e", "vm-b");
});
