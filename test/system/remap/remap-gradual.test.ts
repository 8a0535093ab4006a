/** Checks, shares, gentle cuts, groups and the undo of an evacuation, with real connections. The cases build on each other. */

import { spawn } from "node:child_process";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import type { Client } from "../../../services/lab/traffic/driver.ts";
import { hasEnded } from "../../../src/core/api/goal.ts";
import type { Remap } from "../../../src/core/api/remap.ts";
import { none } from "../../support/none.ts";
import { until } from "../lab-fixture.ts";
import { OperatedLab, withinMs } from "../operated-lab.ts";

let lab: OperatedLab;
let client: Client;
const ipv6 = "2001:db8:f::10";
const others = Array.from({ length: 24 }, (_, index) => `198.51.100.${100 + index}`);

beforeAll(async () => {
  lab = await OperatedLab.start("gradual", { family: "dual", instances: 3 });
  client = lab.fixture.client();
  await lab.fixture.exec("client1", "sh", "-c", others.map((one) => `ip address add ${one}/24 dev eth0`).join(";"));
  await lab.baton("addresses", "rm", "203.0.113.11");
  await lab.baton("addresses", "rm", "2001:db8:f::11");
  await lab.addCheck("vm-b");
}, 240_000);
afterAll(() => lab?.[Symbol.asyncDispose]());

const ended = (id: string) => lab.remapWhere(id, "ends", hasEnded);
const other = async () => ((await lab.holder()) === "vm-a" ? "vm-b" : "vm-a");
const waits = (what: RegExp) => (remap: Remap) => remap.waitingFor.some((wait) => what.test(wait.what));
const statesOf = async (group: string) => (await client.report({ group })).kinds[0]?.states;

async function untilShare(percent: number, host: string): Promise<void> {
  const rules = () => lab.fixture.nft(host, "list table inet baton");
  await until("the share is in the kernel", withinMs, async () =>
    percent === 100
      ? !(await rules()).includes("jhash")
      : new RegExp(`jhash .* >= (${percent}|0x${percent.toString(16).padStart(8, "0")}) `).test(await rules()),
  );
}

describe("a remap with checks", { timeout: 180_000 }, () => {
  it("warns of a port without a listener at the target, in the preview and in the remap (R22)", async () => {
    const program = `require("net").createServer().listen(9000, () => require("child_process").spawn("ip",
      ["netns", "exec", "${lab.fixture.namespace("client1")}", process.execPath, "-e", 'require("net").connect(9000, "${lab.address}")']))`;
    const [command = "", ...args] = lab.fixture.inside("vm-a");
    const server = spawn(command, [...args, process.execPath, "-e", program], { detached: true });
    const warnings = ["vm-a has clients at tcp/9000, but nothing listens there at vm-b"];
    const { group } = await lab.open(client, 3);
    const preview = () => lab.calls.previewRemap({ address: lab.address, target: "vm-b" });
    await expect.poll(preview, { timeout: withinMs }).toMatchObject({ warnings, refusals: [] });
    const { id } = await lab.fixture.remap("vm-b", "draining");
    const busy = await lab.remapWhere(id, "warns", (remap) => remap.warnings && remap.busy);
    expect(busy.busy).toEqual({
      ports: [
        { name: "tcp/7000", flows: 3 },
        { name: "tcp/9000", flows: 1 },
      ],
      networks: [{ name: "198.51.100.0/24", flows: 4 }],
      ages: [{ name: "under 1m", flows: 4 }],
    });
    process.kill(-(server.pid as number), "SIGKILL");
    await client.close(group);
    expect(await ended(id)).toMatchObject({ outcome: "completed", warnings });
    await lab.fixture.remap("vm-a", "completed");
  });

  it("does not flip while a check fails, and runs no command of the caller (R22, R23)", async () => {
    const { address, calls, fixture } = lab;
    expect(await fixture.baton("remap", address, "--to", "vm-b", "--check", "touch /tmp/x")).toMatchObject({ code: 2 });
    const create = (...checks: string[]) => calls.createRemap({ address, target: "vm-b", policy: { checks } });
    await expect(create("/bin/true")).rejects.toMatchObject({ code: "INVALID_ARGUMENT" });
    await expect(create("true")).rejects.toThrow("the agent of vm-b has no check true (it has: healthy)");
    const { id } = await create("tcp:9", "http:8080/missing", "tcp:7000");
    const waiting = await lab.remapWhere(id, "has all results", ({ checks }) => checks?.length === 3);
    expect(waiting).toMatchObject({
      phase: "preparing",
      checks: [
        { passing: false, message: "the connection was refused" },
        { passing: false, message: "HTTP status 404" },
        { passing: true },
      ],
    });
    await calls.abortRemap(id);
    expect([(await ended(id)).outcome, await lab.holder()]).toEqual(["aborted", "vm-a"]);
  });

  it("does not end while a check fails, and returns by itself on request (R22)", async () => {
    const first = await lab.open(client, 5);
    const { id } = await lab.fixture.remap("vm-b", "draining", "--check", "healthy", "--check", "http:8080/whoami");
    await lab.setSick("vm-b", true);
    await lab.remapWhere(id, "sees the failure", waits(/check healthy/));
    await client.close(first.group);
    await lab.remapWhere(
      id,
      "waits for the check alone",
      (one) => waits(/healthy/)(one) && one.waitingFor.length === 1,
    );
    await lab.setSick("vm-b", false);
    expect(await ended(id)).toMatchObject({ outcome: "completed" });

    await lab.fixture.remap("vm-a", "completed");
    const old = await lab.open(client, 5);
    const second = await lab.fixture.remap("vm-b", "draining", "--check", "healthy", "--on-failure", "return");
    const meanwhile = await lab.open(client, 5);
    await lab.setSick("vm-b", true);
    const back = await lab.nextRemap(({ requestedBy }) => requestedBy === "check healthy");
    await ended(second.id);
    expect((await lab.open(client, 1)).servers).toEqual({ "vm-a": 1 });
    for (const { group } of [old, meanwhile]) expect((await client.ping(group))[0]?.states).toEqual({ open: 5 });
    await lab.remapWhere(back.id, "drains", ({ phase }) => phase === "draining");
    await lab.calls.cutRemap(back.id);
    expect(await ended(back.id)).toMatchObject({ outcome: "cut", flows: { cut: 5 } });
    await lab.setSick("vm-b", false);
    await lab.fixture.remap("vm-b", "completed", "--no-follow");
  });
});

describe("a remap with a share", { timeout: 180_000 }, () => {
  it("leaves a connection at the target if the SYN proxy of its firewall has answered (D43)", async () => {
    const [source, target] = [(await lab.holder()) as string, await other()];
    const { id } = await lab.fixture.remap(target, "draining", "--share", "0%");
    // A SYN proxy needs this setting, also without baton.
    const pickUp = (value: number) =>
      lab.fixture.exec(target, "sysctl", "-qw", `net.netfilter.nf_conntrack_tcp_loose=${value}`);
    await pickUp(0);
    await lab.fixture.nft(
      target,
      `table inet proxy {
        chain early { type filter hook prerouting priority raw; iifname "eth0" tcp flags syn notrack; }
        chain input { type filter hook input priority 0; iifname "eth0" tcp dport 7000 ct state invalid,untracked synproxy mss 1440; }
      }`,
    );
    const { group, servers } = await lab.open(client, 3);
    await client.close(group);
    await lab.fixture.nft(target, "delete table inet proxy");
    await pickUp(1);
    await lab.baton("remaps", "share", id, "100%");
    await ended(id);
    await lab.fixture.remap(source, "completed");
    expect(servers).toEqual({ [target]: 3 });
  });

  it.each([
    ["through the gateways", []],
    ["at a relay", ["--steer", "source"]],
  ])("divides new connections and UDP flows %s, and keeps each at its side (D40)", async (_, more) => {
    const [source, target] = [(await lab.holder()) as string, await other()];
    const { id } = await lab.fixture.remap(target, "draining", "--share", "20%", "--udp-idle", "2s", ...more);
    const settling = () => lab.fixture.nft(target, "list table inet baton");
    await expect.poll(settling, { timeout: withinMs }).not.toMatch(/set udp_settling[^}]*elements/);
    const first = await lab.open(client, 400);
    await client.datagrams({ group: `udp ${id}`, to: lab.address, count: 200, intervalMs: 500, apartMs: 2 });
    expect(first.servers[target]).toSatisfy((count: number) => count > 45 && count < 115);
    await lab.remapWhere(
      id,
      "counts both sides",
      ({ sides }) =>
        sides?.target.accepted === first.servers[target] && sides?.source.accepted === first.servers[source],
    );
    const entry = more.length === 0 ? target : source;
    const groups = [first.group];
    for (const [percent, server] of [
      [0, source],
      [100, target],
    ] as const) {
      await lab.baton("remaps", "share", id, `${percent}%`);
      await untilShare(percent, entry);
      const { group, servers } = await lab.open(client, 20);
      expect(servers).toEqual({ [server]: 20 });
      groups.push(group);
    }
    const udp = await client.collect(`udp ${id}`, { end: true });
    expect(Object.keys(udp.servers).sort()).toEqual(["vm-a", "vm-b"]);
    expect(udp.servers[target]).toSatisfy((count: number) => count > 15 && count < 65);
    for (const group of groups) {
      expect((await client.ping(group))[0]?.failures).toEqual({});
      await client.close(group);
    }
    expect(await ended(id)).toMatchObject({ outcome: "completed" });
    if (more.length > 0) await lab.fixture.remap(target, "completed");
  });

  it("keeps each client at its side with affinity, also when the share falls (D40)", async () => {
    const target = await other();
    const { id } = await lab.fixture.remap(target, "draining", "--share", "50%", "--affinity", "client");
    const sides = () =>
      Promise.all(others.map(async (from) => Object.keys((await lab.open(client, 3, { from })).servers).join()));
    const before = await sides();
    expect(new Set(before)).toEqual(new Set(["vm-a", "vm-b"]));
    for (const percent of [0, 100]) {
      await lab.calls.setShare(id, percent);
      await untilShare(percent, target);
      expect(await sides()).toEqual(before);
    }
    const back = await lab.baton("remaps", "abort", id, "--cut");
    expect(await ended(back.id)).toMatchObject({
      outcome: "cut",
      flows: { cut: 9 * before.filter((one) => one === target).length },
    });
    await ended(id);
    await lab.fixture.remap(target, "completed", "--no-follow");
  });
});

describe("the end of a drain", { timeout: 180_000 }, () => {
  it("closes idle connections, and cuts those of one client or port (R24)", async () => {
    const target = await other();
    const [from = "", to] = [others[0], lab.address];
    const idle = await lab.open(client, 5);
    await client.open({ group: "of one", kind: "echo", to, count: 4, intervalMs: 100, from });
    await client.open({ group: "pushed", kind: "push", to, count: 3, intervalMs: 100 });
    await client.open({ group: "kept", kind: "echo", to, count: 2, intervalMs: 100 });
    await client.datagrams({ group: "chatty", to, count: 2, intervalMs: 20, from });
    const { id } = await lab.fixture.remap(target, "draining", "--close-idle", "3s");
    const expectCut = async (group: string, count: number, cut: number) => {
      await expect.poll(() => statesOf(group), { timeout: withinMs }).toEqual({ failed: count });
      await lab.remapWhere(id, `has cut ${cut}`, ({ flows }) => flows.cut === cut && flows.remaining === 16 - cut);
    };
    await expectCut(idle.group, 5, 5);
    await lab.baton("remaps", "cut", id, "--port", "tcp/7001");
    await expectCut("pushed", 3, 8);
    await lab.baton("remaps", "cut", id, "--client", `${from}/32`);
    await expectCut("of one", 4, 14);
    const servers = async (end = false) => (await client.collect("chatty", { end })).servers;
    await expect.poll(() => servers(), { timeout: withinMs }).toEqual({ "vm-a, vm-b": 2 });
    await lab.remapWhere(id, "has an estimate", ({ estimate }) => estimate);
    await servers(true);
    expect((await client.close("kept"))[0]).toMatchObject({ states: { closed: 2 }, failures: none });
    expect(await ended(id)).toMatchObject({ outcome: "cut", flows: { cut: 14, lost: 0 } });
  });

  it("spreads a cut over its time, idle connections first (R24)", async () => {
    const idle = await lab.open(client, 100);
    await client.open({ group: "active", kind: "echo", to: lab.address, count: 100, intervalMs: 200 });
    const { id } = await lab.fixture.remap(
      await other(),
      "draining",
      "--deadline",
      "1s",
      "--on-deadline",
      "cut",
      "--cut-over",
      "6s",
    );
    expect(await ended(id)).toMatchObject({ outcome: "cut", flows: { remaining: 0, lost: 0 } });
    for (const group of [idle.group, "active"]) await expect.poll(() => statesOf(group)).toEqual({ failed: 100 });
    const endsOf = async (group: string) =>
      (await client.report({ group, records: true })).records
        .map(({ endedAtMs = Number.NaN }) => endedAtMs)
        .sort((a, b) => a - b);
    const [early, late] = [await endsOf(idle.group), await endsOf("active")];
    expect(early.at(-1)).toBeLessThan(late[40] as number);
    expect((late.at(-1) as number) - (early[0] as number)).toBeGreaterThan(3_000);
  });
});

describe("a group of addresses", { timeout: 180_000 }, () => {
  it("moves together or not at all, avoids a cordoned instance, and comes back by an undo (R25, V7)", async () => {
    const { address, calls, fixture } = lab;
    const both = async () => [await lab.holder(), await lab.holder(ipv6)];
    for (const member of [address, ipv6]) await lab.baton("addresses", "set", member, "--group", "Web");
    if ((await lab.holder()) !== "vm-a") await fixture.remap("vm-a", "completed");
    const open = [await lab.open(client, 3), await lab.open(client, 3, { to: ipv6 })];

    const failing = await calls.createRemap({ address, target: "vm-b", policy: { checks: ["tcp:9"] } });
    await calls.abortRemap(failing.id);
    expect((await ended(failing.companions?.[0] ?? "")).error?.message).toMatch(/is in the same group/);
    await ended(failing.id);
    await fixture.remap("vm-c", "draining");
    expect(await both()).toEqual(["vm-c", "vm-c"]);

    await lab.baton("instances", "cordon", "vm-a");
    await lab.baton("evacuate", "vm-c", "--linger", "200ms", "--wait", "completed");
    expect(await both()).toEqual(["vm-b", "vm-b"]);
    await lab.restart("coordinator1");
    expect(await calls.listInstances()).toMatchObject([{ cordoned: true }, {}, {}]);
    await lab.baton("evacuate", "vm-c", "--undo", "--linger", "200ms");
    expect(await both()).toEqual(["vm-c", "vm-c"]);
    expect((await calls.planEvacuation({ source: "vm-c", undo: true })).moves).toEqual([]);
    for (const { group } of open)
      expect((await client.ping(group))[0]).toMatchObject({ states: { open: 3 }, servers: { "vm-a": 3 } });
  });
});
