/** Remaps in both families beside other programs' marks and routing rules, saved firewalls, and servers that fail. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, it } from "vitest";
import { serviceOf, untilReady } from "../../../services/lab/lab.ts";
import { startService, stopService } from "../../../services/lab/services.ts";
import type { Client } from "../../../services/lab/traffic/driver.ts";
import { none } from "../../support/none.ts";
import { DualLab, eventually, families, instances, soon } from "../dual-lab.ts";
import { addressesOf } from "../lab-fixture.ts";
import { calico, runNetworkd, tailscale, wgQuick } from "../other-software.ts";

const hosts = ["gw1", ...instances];
const agents = instances.map((host) => `agent-${host}`);
const [udpPort, hangingPort] = [7_100, 7_101];
const count = 5;
const publicAddresses = families.map((family) => addressesOf[family].publicAddress);

let lab: DualLab;
let client: Client;
let directory: string;
const flows: number[] = [];
const hanging: number[] = [];

const shell = (host: string, script: string) => lab.fixture.exec(host, "sh", "-ec", script);
const fileOf = (host: string, when: string) => join(directory, `${host}-${when}.nft`);
const save = (when: string) => Promise.all(hosts.map((host) => shell(host, `nft list ruleset >${fileOf(host, when)}`)));
const load = (host: string, when: string, first = "flush ruleset") =>
  shell(host, `{ echo ${first}; cat ${fileOf(host, when)}; } | nft -f -`);

async function without(names: readonly string[], act: () => Promise<unknown>): Promise<void> {
  const { lab: open } = lab.fixture;
  const services = names.map((name) => serviceOf(open, name));
  await Promise.all(services.map((service) => stopService(open, service, AbortSignal.timeout(60_000))));
  await act();
  for (const service of services) startService(open, service);
  await untilReady(open, services, AbortSignal.timeout(60_000));
}

async function open(group: string): Promise<void> {
  for (const to of publicAddresses) await client.open({ group, kind: "echo", to, count, intervalMs: 20 });
}

async function expectConnections(): Promise<void> {
  for (const [group, server] of Object.entries({ old: "vm-a", new: "vm-b" }))
    expect((await client.ping(group)).filter((kind) => kind.group === group)).toMatchObject([
      { states: { open: 2 * count }, servers: { [server]: 2 * count }, failures: none },
    ]);
}

let round = 0;
async function expectAnswers(server: string): Promise<void> {
  const text = String(round++);
  for (const flow of flows) {
    await lab.peers.client1.call("send", flow, text);
    await eventually(() => lab.peers.client1.call("receive", flow), `${server} ${text}`);
  }
}

/** The service has replaced the copy of its fence, which it writes together with its rules. */
async function untilRestored(host: string): Promise<void> {
  const original = /chain written \{ # handle 2\s+return # handle \d+\s+\}/;
  await expect.poll(() => shell(host, "nft -a list table inet baton_fence"), soon).toMatch(original);
}

beforeAll(async () => {
  directory = mkdtempSync(join(tmpdir(), "baton-saved-"));
  lab = await DualLab.start("others", {}, { BATON_CONNTRACK_PORTS: `udp/${udpPort}` });
  client = lab.fixture.client();
  await without(agents, () =>
    Promise.all(instances.map((host) => shell(host, [tailscale, calico, wgQuick.marks].join("\n")))),
  );
  await open("old");
  for (const host of instances) await lab.peers[host].call("serve", udpPort, host);
  const listener = await lab.peers["vm-a"].call("listen", hangingPort);
  for (const { clientAddress, publicAddress } of families.map((family) => addressesOf[family]))
    for (let port = 20_000; port < 20_012; port++) {
      flows.push(await lab.peers.client1.call("associate", [clientAddress, port], [publicAddress, udpPort]));
      hanging.push(await lab.peers.client1.call("connect", [clientAddress, port], [publicAddress, hangingPort]));
    }
  await lab.peers["vm-a"].call("acceptMany", listener, hanging.length);
  await expectAnswers("vm-a");
  await save("rest");
  await lab.remap("vm-b");
  await open("new");
}, 240_000);

afterAll(async () => {
  await lab?.[Symbol.asyncDispose]();
  rmSync(directory, { recursive: true });
});

it("keeps connections and flows beside the marks of Tailscale, Calico and wg-quick", async () => {
  await expectConnections();
  await expectAnswers("vm-a");
});

it("leaves wg-quick's routing rules in their order, and moves its own before them", async () => {
  for (const host of instances) {
    await shell(host, wgQuick.routing);
    for (const family of ["-4", "-6"])
      await expect
        .poll(() => shell(host, `ip ${family} rule`), soon)
        .toMatch(/lookup (7\d{3}|8028).*\n.*suppress_prefixlength 0.*\n.*lookup 51820.*\n5210:/);
  }
  await expectConnections();
  await expectAnswers("vm-a");
});

it("gives the rules and routes of version 0.3.0 the kernel's protocol number", async () => {
  const older = `for ip in "ip -4" "ip -6"; do
    rule=$($ip rule | grep -o 'fwmark .* lookup 7[0-9]*')
    $ip rule add preference 1 $rule protocol 183; $ip rule delete $rule protocol kernel
    $ip route replace $($ip route show table all | grep 'table 7[0-9][0-9][0-9] ' | sed 's/proto kernel/proto 183/')
  done`;
  const routing = () => shell("vm-a", "ip -4 rule; ip -6 rule; ip route show table all");
  await without(["agent-vm-a"], async () => {
    await shell("vm-a", older);
    expect((await routing()).match(/proto 183/g)).toHaveLength(4);
  });
  await expect.poll(routing, soon).not.toContain("proto 183");
  await expectConnections();
});

it("keeps connections and flows when systemd-networkd starts while no agent runs", async () => {
  await without(agents, async () => {
    await Promise.all(instances.map((host) => runNetworkd(lab.fixture.namespace(host))));
    await expectConnections();
    await expectAnswers("vm-a");
  });
});

it("gives all UDP flows to the target when the source's socket has closed, also the silent ones (U3)", async () => {
  await save("drain");
  await lab.peers["vm-a"].call("stop", udpPort);
  for (const flow of [...flows.splice(0, 1), ...flows.splice(-1)])
    await lab.peers.client1.call("send", flow, "refused");
  // The key of a flow ends with two ports. The sets that note the target's answers have a protocol and a port.
  await expect.poll(() => shell("vm-b", "nft list ruleset"), soon).not.toMatch(new RegExp(`\\d \\. ${udpPort}\\b`));
  await expectAnswers("vm-b");
});

it.each(hosts)("loads the saved firewalls of %s into an empty kernel", async (host) => {
  for (const when of ["rest", "drain"]) {
    const boot = `ip link add eth0 type veth peer name eth1; nft -f ${fileOf(host, when)}; nft list ruleset`;
    const tables = await shell(host, `unshare --net sh -ec '${boot}'`);
    expect(tables).toContain("table inet baton {");
    if (host === "gw1") expect(tables).toMatch(/chain from_public \{\s+accept/);
    expect(tables).not.toMatch(/baton_guard|baton_gateway/);
  }
});

it.each(hosts)("keeps connections when %s loads its saved firewalls beside the service (D15)", async (host) => {
  for (const [when, first] of [
    ["drain", ""],
    ["drain", "flush ruleset"],
    ["rest", "flush ruleset"],
  ] as const) {
    await load(host, when, first);
    await untilRestored(host);
    await expectConnections();
  }
});

it("replaces saved tables that an agent finds at its start", async () => {
  await without(["agent-vm-a"], () => load("vm-a", "rest"));
  await untilRestored("vm-a");
  await expectConnections();
});

it("reports a stall while the source's server reads nothing, and goes on draining (R20)", async () => {
  await client.close("old");
  for (const socket of hanging) await lab.peers.client1.call("send", socket, "request");
  for (const id of lab.remaps)
    expect(await lab.fixture.follow(id, ({ stall }) => stall?.place === "behind-source")).toMatchObject({
      phase: "draining",
      stall: { message: expect.stringContaining("its server doesn't read it") },
    });
});
