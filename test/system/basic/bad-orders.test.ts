/**
 * A real agent that receives states which it must refuse, from a coordinator that the test provides (SPEC F1, F2, H14).
 * The tests depend on their order, because all of them use the same agent.
 */

import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { stringify } from "yaml";
import { agentStateBytes } from "../../../src/cluster/rpc/codec/agent-state-bytes.ts";
import { digestOfState } from "../../../src/cluster/rpc/codec/fields.ts";
import type { Fence } from "../../../src/core/node/fence.ts";
import type { AgentState } from "../../../src/core/node/state.ts";
import { FakeCoordinator } from "../../support/fake-coordinator.ts";
import { untilWithin } from "../../support/until.ts";
import { states } from "../../unit/host/dataplane/agent-states.ts";
import { runToEnd, Service } from "../bad-service.ts";
import { Hosts } from "../gateway/hosts.ts";
import { inNameOrder, withoutNumbers } from "../kernel-state.ts";

const waitMs = 15_000;
const generation = 7n;

let directory: string;
let hosts: Hosts;
let coordinator: FakeCoordinator;
let agent: Service;

beforeAll(async () => {
  directory = mkdtempSync(join(tmpdir(), "baton-t-orders-"));
  hosts = new Hosts("orders");
  coordinator = await FakeCoordinator.open(`unix:${join(directory, "coordinator")}`);
  writeFileSync(join(directory, "agent.yaml"), stringify(config()));
  await startAgent();
});

afterAll(async () => {
  await agent?.[Symbol.asyncDispose]();
  await hosts?.[Symbol.asyncDispose]();
  await coordinator?.[Symbol.asyncDispose]();
  rmSync(directory, { recursive: true, force: true });
});

function config(): object {
  return {
    name: "vm-a",
    coordinators: [coordinator.endpoint],
    trackers: ["127.0.0.1:7410"],
    nats: { servers: ["127.0.0.1:4222"] },
    privateAddresses: ["10.77.0.11"],
    stateDirectory: join(directory, "state"),
  };
}

async function startAgent(): Promise<void> {
  agent = new Service(["ip", "netns", "exec", hosts.nameOf("a")], "agent", "--config", join(directory, "agent.yaml"));
  await agent.says("agent started");
}

function fenceOf(state: AgentState, change: Partial<Fence> = {}): Fence {
  const digest = digestOfState(agentStateBytes(state));
  return { term: 5n, leader: "c1", generation, digest, ...change };
}

/** Everything that an agent writes to the kernel. */
function kernel(): string {
  const commands = [
    "ip rule",
    // The kernel adds routes of link-local addresses a second or two after a device is up.
    "ip route show table all | grep -v fe80:",
    "ip -o link",
    "grep -rs . /proc/sys/net/ipv4/conf /proc/sys/net/netfilter | grep -v nf_conntrack_count | sort",
  ];
  return [ruleset(), ...commands.map((command) => hosts.exec("a", "sh", "-c", command))].join("\n");
}

/** A restarted agent gives its groups other numbers. */
function ruleset(): string {
  return inNameOrder(withoutNumbers(hosts.exec("a", "nft", "-s", "list", "ruleset")));
}

function isFence(left: Fence | undefined, right: Fence): boolean {
  return left?.term === right.term && left.generation === right.generation && left.digest === right.digest;
}

async function give(state: AgentState, fence = fenceOf(state)): Promise<void> {
  await until("a connected agent", () => coordinator.connected);
  coordinator.send({ kind: "agent", state, fence });
  await coordinator.status("the acknowledgement", ({ applied }) => isFence(applied, fence));
}

const until = untilWithin(waitMs);

async function refusalOf(fence: Fence): Promise<string> {
  const { faults } = await coordinator.status("the refusal", (status) =>
    status.faults.some((fault) => fault.fence?.leader === fence.leader && isFence(fault.fence, fence)),
  );
  return faults[0]?.message ?? "";
}

const forged: readonly [string, Partial<Fence>, RegExp][] = [
  ["a lower term", { term: 4n, generation: 8n }, /^term 4 is below 5/],
  ["another leader of the same term", { leader: "c2", generation: 8n }, /^term 5 belongs to c1, not to c2/],
  ["a lower generation", { generation: 6n }, /^generation 6 is below 7/],
  ["a lower generation under a newer term", { term: 6n, generation: 6n }, /^generation 6 is below 7/],
  ["other content under an applied generation", {}, /^generation 7 was already applied with other content/],
];

describe("an agent that has applied a state", () => {
  test("has written it to the kernel when it reports it", async () => {
    await give(states.sourceSwitched);
    expect(kernel()).toContain("chain egress_g {");
  });

  test.each(forged)("answers %s with a fault, and leaves the kernel unchanged", async (_, change, reason) => {
    const standing = kernel();
    const fence = fenceOf(states.steady, change);
    coordinator.send({ kind: "agent", state: states.steady, fence });
    expect(await refusalOf(fence)).toMatch(reason);
    expect(kernel()).toBe(standing);
  });

  test("exits with code 0 on SIGTERM, and leaves the kernel unchanged", async () => {
    const standing = kernel();
    expect(await agent.end("SIGTERM")).toMatchObject({ code: 0, stderr: "" });
    await until("the end of its stream", () => !coordinator.connected);
    expect(kernel()).toBe(standing);
  });

  test("reports its state after a restart, and still refuses other states", async () => {
    const standing = kernel();
    const hellos = coordinator.hellos.length;
    await startAgent();
    await until("a hello", () => coordinator.hellos.length > hellos && coordinator.connected);
    expect(coordinator.hellos.at(-1)?.held).toEqual(fenceOf(states.sourceSwitched));
    expect(kernel()).toBe(standing);
    const fence = fenceOf(states.steady, { leader: "c3" });
    coordinator.send({ kind: "agent", state: states.steady, fence });
    expect(await refusalOf(fence)).toMatch(/belongs to c1, not to c3/);
    expect(kernel()).toBe(standing);
  });
});

describe("an agent whose host has lost all kernel state", () => {
  test("applies the saved state and its fence before it contacts a coordinator", async () => {
    const standing = ruleset();
    await agent.end("SIGKILL");
    hosts.exec("a", "nft", "flush ruleset");
    const hellos = coordinator.hellos.length;
    await startAgent();
    await until("a hello", () => coordinator.hellos.length > hellos && coordinator.connected);
    expect(coordinator.hellos[hellos]?.held).toEqual(fenceOf(states.sourceSwitched));
    expect(ruleset()).toBe(standing);
    const fence = fenceOf(states.steady, { leader: "c4" });
    coordinator.send({ kind: "agent", state: states.steady, fence });
    expect(await refusalOf(fence)).toMatch(/belongs to c1, not to c4/);
  });

  test("reports a damaged saved state, keeps the boot gate, and applies the next state", async () => {
    await agent.end("SIGKILL");
    hosts.exec("a", "nft", "flush ruleset");
    const gate = new URL("../../../packaging/systemd/agent-gate.nft", import.meta.url).pathname;
    hosts.exec("a", "nft", "-f", gate);
    const file = join(directory, "state", "state");
    writeFileSync(file, readFileSync(file).subarray(0, -1));
    const hellos = coordinator.hellos.length;
    await startAgent();
    expect(agent.stdout).toContain(`${file} can't be used: its checksum does not match`);
    await until("a hello", () => coordinator.hellos.length > hellos && coordinator.connected);
    expect(coordinator.hellos[hellos]?.held).toBeUndefined();
    expect(hosts.exec("a", "nft", "list", "tables")).toContain("baton_gate");
    await give(states.steady, fenceOf(states.steady, { generation: 8n }));
    expect(hosts.exec("a", "nft", "list", "tables")).not.toContain("baton_gate");
  });

  test("waits until the host has its private address, then applies the saved state", async () => {
    await until("the state on the disk", () => readFileSync(join(directory, "state", "state")).length > 0);
    await agent.end("SIGTERM");
    hosts.exec("a", "nft", "flush ruleset");
    hosts.exec("a", "ip", "addr", "del", "10.77.0.11/24", "dev", "eth0");
    await startAgent();
    await agent.says("no interface of this host has the address 10.77.0.11");
    expect(hosts.exec("a", "nft", "list", "tables")).not.toContain("baton_fence");
    hosts.exec("a", "ip", "addr", "add", "10.77.0.11/24", "dev", "eth0");
    await agent.says("state applied");
    expect(hosts.exec("a", "nft", "list", "tables")).toContain("baton_fence");
  });

  test("applies the saved state before it exits with code 1 because its gossip port is in use (H14)", async () => {
    await agent.end("SIGTERM");
    hosts.exec("a", "nft", "flush ruleset");
    const listener = "require('net').createServer().listen(7420, '10.77.0.11')";
    await using _ = hosts.launch("a", process.execPath, "-e", listener);
    await until("the other listener", () => hosts.exec("a", "ss", "-Htln").includes(":7420"));
    const file = join(directory, "hosting.yaml");
    writeFileSync(file, stringify({ ...config(), hosting: true }));
    const hellos = coordinator.hellos.length;
    const { code, stderr } = await runToEnd(["ip", "netns", "exec", hosts.nameOf("a")], "agent", "--config", file);
    expect(stderr).toMatch(/^baton agent: gossip\.listen 10\.77\.0\.11:7420: another process .*EADDRINUSE/);
    expect(code).toBe(1);
    const tables = hosts.exec("a", "nft", "list", "tables");
    for (const table of ["table inet baton\n", "baton_fence"]) expect(tables).toContain(table);
    expect(coordinator.hellos).toHaveLength(hellos);
  });
});
