/** Hosts on a LAN that get other IP addresses, and a copy of a host's disk that runs on another host. */
import { cpSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { serviceOf, untilReady } from "../../../services/lab/lab.ts";
import { startService, stopService } from "../../../services/lab/services.ts";
import type { Client } from "../../../services/lab/traffic/driver.ts";
import { none } from "../../support/none.ts";
import { Service } from "../../system/bad-service.ts";
import { LabFixture } from "../../system/lab-fixture.ts";

const patiently = { timeout: 40_000, interval: 300 };
const count = 10;

let fixture: LabFixture;
let client: Client;

beforeAll(async () => {
  fixture = await LabFixture.start("hostchg", { instances: 3, edge: "lan" });
  client = fixture.client();
  await client.open({ group: "old", kind: "echo", to: fixture.publicAddress, count, intervalMs: 50 });
}, 300_000);
afterAll(() => fixture?.[Symbol.asyncDispose]());

const signal = (): AbortSignal => AbortSignal.timeout(patiently.timeout);
const agentOf = (host: string) => serviceOf(fixture.lab, `agent-${host}`);

async function startAgent(host: string): Promise<void> {
  startService(fixture.lab, agentOf(host));
  await untilReady(fixture.lab, [agentOf(host)], signal()).catch(async (cause: unknown) => {
    const instances = JSON.stringify((await fixture.baton("instances")).json);
    throw new Error(`the agent of ${host} is not ready: ${instances}\n${fixture.logs()}`, { cause });
  });
}

/** Replaces the last number of the host's private address while its kernel runs. */
async function renumber(host: string, from: number, to: number): Promise<void> {
  await stopService(fixture.lab, agentOf(host), signal());
  await fixture.exec(host, "sysctl", "-qw", "net.ipv4.conf.eth0.promote_secondaries=1");
  const file = fixture.lab.directory.config(`agent-${host}`);
  const [before, after] = [`10.77.0.${from}`, `10.77.0.${to}`];
  await fixture.exec(host, "sh", "-ec", `ip address add ${after}/24 dev eth0; ip address del ${before}/24 dev eth0`);
  // The host's ARP requests then tell its neighbours who has the address.
  await fixture.exec(host, "ip", "neighbour", "flush", "dev", "eth0");
  writeFileSync(file, readFileSync(file, "utf8").replace(new RegExp(`${before}\\b`), after));
  await startAgent(host);
}

/** The server answers on each connection of the group. */
async function expectAlive(group = "old", server = "vm-a"): Promise<void> {
  const alive = { states: { open: count }, servers: { [server]: count }, failures: none };
  expect(await client.ping(group), fixture.logs()).toMatchObject([alive]);
}

describe("hosts on a LAN", { timeout: 300_000 }, () => {
  let id = "";

  it("drain a holder with a new address to the host that now has its old one", async () => {
    await renumber("vm-a", 11, 71);
    await renumber("vm-b", 12, 11);
    ({ id } = await fixture.remap("vm-b", "draining"));
    await expectAlive();
  });

  it("keep the drain's connections when its source and its target get new addresses", async () => {
    await renumber("vm-a", 71, 81);
    await expectAlive();
    await renumber("vm-b", 11, 72);
    await expectAlive();
  });

  it("keep a copy of the holder's disk from its address, its flows and its name while its agent is stopped (F6)", async () => {
    await stopService(fixture.lab, agentOf("vm-c"), signal());
    const { directory } = fixture.lab;
    const [disk, file] = [join(directory.data("vm-c"), "copy"), join(directory.data("vm-c"), "copy.yaml")];
    cpSync(directory.data("vm-b"), disk, { recursive: true });
    const own = readFileSync(directory.config("agent-vm-c"), "utf8").replace(/^name: .*$/m, "name: vm-b");
    writeFileSync(file, own.replace(directory.data("vm-c"), disk));
    await using clone = new Service(fixture.inside("vm-c"), "agent", "--config", file);
    await clone.says("vm-b is connected from the host with 10.77.0.72");
    await stopService(fixture.lab, agentOf("vm-b"), signal());
    await clone.says("which still answers");
    await startAgent("vm-b");
    expect(clone.stdout).not.toMatch(/state applied|publishing|agent started/);
    expect(await fixture.exec("vm-c", "ip", "address")).not.toContain(`${fixture.publicAddress}/`);
    expect(await fixture.show(id)).toMatchObject({ phase: "draining" });
    await expectAlive();
  });

  it("admit that copy as the replacement of a host that is gone", async () => {
    await client.close("old");
    await fixture.follow(id, ({ phase }) => phase === "completed");
    await stopService(fixture.lab, agentOf("vm-b"), signal());
    await fixture.exec("vm-b", "ip", "link", "set", "eth0", "down");
    const file = join(fixture.lab.directory.data("vm-c"), "copy.yaml");
    await using _copy = new Service(fixture.inside("vm-c"), "agent", "--config", file);
    await expect.poll(() => fixture.exec("vm-c", "ip", "address"), patiently).toContain(`${fixture.publicAddress}/`);
    await client.open({ group: "new", kind: "echo", to: fixture.publicAddress, count, intervalMs: 50 });
    await fixture.remap("vm-a", "draining");
    await expectAlive("new", "vm-c");
  });
});
