/** New connections on a LAN go to an instance that works. The cases build on each other. */
import { spawn } from "node:child_process";
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from "vitest";
import { labAddresses } from "../../../services/lab/foreign/addresses.ts";
import type { Client } from "../../../services/lab/traffic/driver.ts";
import { hasEnded } from "../../../src/core/api/goal.ts";
import { expectHidden } from "../edges/hidden-address.ts";
import { OperatedLab, withinMs } from "../operated-lab.ts";

let lab: OperatedLab;
let client: Client;
const patiently = { timeout: withinMs, interval: 250 };

beforeAll(async () => {
  lab = await OperatedLab.start("sides", { edge: "lan", family: "dual" });
  client = lab.fixture.client();
}, 240_000);
afterAll(() => lab?.[Symbol.asyncDispose]());

async function serve(host: string, port: number, ...command: readonly string[]) {
  const [program = "", ...args] = [...lab.fixture.inside(host), ...command];
  const server = spawn(program, args, { stdio: "ignore" });
  onTestFinished(() => void server.kill("SIGKILL"));
  await expect.poll(() => lab.fixture.exec(host, "ss", "-Hltn"), patiently).toContain(`:${port} `);
  return server;
}

describe("on a LAN", { timeout: 180_000 }, () => {
  it.each([4, 6])("a check asks a server that is bound to an IPv%i address of another host (R22)", async (family) => {
    const { fixture, calls } = lab;
    const address =
      family === 4
        ? lab.address
        : `${labAddresses(fixture.lab.plan).find((one) => one.address.includes(":"))?.address}`;
    const port = 9000 + family;
    await fixture.exec("vm-b", "sysctl", `net.ipv${family}.ip_nonlocal_bind=1`);
    const program = `require("http").createServer((q, r) => r.writeHead(+q.url.slice(1)).end()).listen(${port}, "${address}")`;
    await serve("vm-b", port, process.execPath, "-e", program);
    await calls.updateAddress(address, { checks: [`http:${port}/200`, `http:${port}/503`] });
    const { id } = await calls.createRemap({ address, target: "vm-b" });
    const waiting = await lab.remapWhere(id, "has both results", ({ checks }) => checks?.length === 2);
    expect(waiting.checks?.map(({ message }) => message)).toEqual(["HTTP status 200", "HTTP status 503"]);
    await calls.updateAddress(address, { standbys: ["vm-b"] });
    await calls.abortRemap(id);
    const routing = () => fixture.exec("vm-b", "sh", "-c", "ip link; ip rule; ip -6 rule; ip route show table all");
    await expect.poll(routing, patiently).toContain("8026");
    if (family === 4) await expectHidden(fixture.namespace("vm-b"), fixture.namespace("vm-a"), address);
    expect(await fixture.exec("vm-b", "ip", "route", "get", address)).toContain("dev eth0");
    await calls.updateAddress(address, { standbys: [], checks: [] });
    await expect.poll(routing, patiently).not.toMatch(/8026|baton-checks/);
  });

  it("baton warns about a database, and a failover takes its clients away on request (W3)", async () => {
    const { calls, address } = lab;
    const redis = (host: string) => serve(host, 6379, "redis-server", "--save", "");
    const [primary] = await Promise.all([redis("vm-a"), redis("vm-b")]);
    const warnings = [expect.stringContaining("vm-a runs Redis at tcp/6379")];
    await expect.poll(() => calls.previewRemap({ address, target: "vm-b" }), patiently).toMatchObject({ warnings });
    expect(await calls.updateAddress(address, { standbys: ["vm-b"], checks: ["tcp:6379"] })).toMatchObject({
      warnings,
    });
    expect(await lab.baton("addresses", "set", address, "--on-failover", "cut")).not.toHaveProperty("warnings");
    const { group } = await lab.open(client, 5);
    primary.kill("SIGKILL");
    const { id } = await lab.nextRemap(({ failover }) => failover !== undefined);
    expect(await lab.remapWhere(id, "ends", hasEnded)).toMatchObject({ outcome: "cut", flows: { cut: 5 } });
    await expect.poll(async () => (await client.report({ group })).kinds[0]?.failures, patiently).toEqual({ reset: 5 });
    await calls.updateAddress(address, { standbys: [], checks: [], onFailover: "follow" });
  });

  it("a share and an affinity avoid a silent source without a leader, until it is back (W8)", async () => {
    const { fixture } = lab;
    const old = await lab.open(client, 5);
    await fixture.remap("vm-a", "draining", "--share", "0%", "--affinity", "client");
    const replies = async () =>
      Number(/Reps +(\d+)/.exec(await fixture.exec("vm-a", "nstat", "-asz", "IcmpInEchoReps"))?.[1]);
    await expect.poll(replies, patiently).toBeGreaterThan((await replies()) + 5);
    await lab.kill(await lab.leader());
    await lab.setCable("vm-b", "down");
    const rules = () => fixture.nft("vm-a", "list table inet baton");
    await expect.poll(rules, patiently).not.toContain("jhash");
    const meanwhile = await lab.open(client, 20);
    expect(meanwhile.servers).toEqual({ "vm-a": 20 });
    await lab.setCable("vm-b", "up");
    await expect.poll(async () => (await lab.open(client, 1)).servers, patiently).toEqual({ "vm-b": 1 });
    for (const { group } of [old, meanwhile]) expect((await client.ping(group))[0]?.failures).toEqual({});
  });
});
