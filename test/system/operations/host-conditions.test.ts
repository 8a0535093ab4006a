/** Settings that hosts and networks have before baton comes: it works with them, or `baton doctor` names them. */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import type { CheckResult } from "../../../services/cli/doctor/check.ts";
import { checkStorage } from "../../../services/cli/doctor/storage.ts";
import { tryCommand } from "../../../services/lab/command.ts";
import type { Client } from "../../../services/lab/traffic/driver.ts";
import { ports } from "../../../services/lab/traffic/protocol.ts";
import { repositoryRoot } from "../../check/files.ts";
import { startNatsServer } from "../../support/nats-server.ts";
import { clientAddress, LabFixture, privateOf, publicAddress, until } from "../lab-fixture.ts";

const withinMs = 30_000;
const directory = mkdtempSync(join(tmpdir(), "baton-conditions-"));
let fixture: LabFixture;
let client: Client;

beforeAll(async () => {
  fixture = await LabFixture.start("conditions", { clients: 2 });
  client = fixture.client();
});

afterAll(async () => {
  await fixture?.[Symbol.asyncDispose]();
  rmSync(directory, { recursive: true, force: true });
});

const shell = (host: string, script: string) => fixture.exec(host, "sh", "-ec", script);

describe("baton", () => {
  const download = { kind: "download", to: publicAddress, count: 1, bytesPerSecond: 1_000_000 } as const;

  async function expectDownloads(...servers: readonly string[]): Promise<void> {
    const records = async () => (await client.report({ records: true })).records;
    const before = await records();
    expect(before.map(({ server }) => server)).toEqual(servers);
    await until("the downloads to continue", withinMs, async () =>
      (await records()).every(({ bytes }, index) => bytes > (before[index]?.bytes ?? 0) + 500_000),
    );
  }

  it("leaves address translation on loopback working, which Docker's name server needs", async () => {
    const rule = `ip daddr 127.0.0.11 tcp dport 53 dnat to 127.0.0.11:${ports.http}`;
    await fixture.nft("vm-a", `table ip docker { chain o { type nat hook output priority -100; ${rule}; }; }`);
    expect(await shell("vm-a", "curl --silent --noproxy '*' http://127.0.0.11:53/whoami")).toContain("vm-a");
  });

  it("keeps connections between hosts that route by source address (D25)", async () => {
    for (const [host, own] of Object.entries(privateOf))
      await shell(
        host,
        `ip route add 10.77.0.0/24 dev eth0 table 200; ip route add default via 10.77.0.1 table 200
         ip rule add priority 100 from ${own} lookup 200`,
      );
    await client.open({ ...download, group: "old" });
    await fixture.remap("vm-b", "draining");
    await until("the gateway to stop translating the source", withinMs, async () => {
      const translated = await fixture.nft("gw1", "list map inet baton to_public");
      return !translated.includes(`${privateOf["vm-a"]} `);
    });
    await expectDownloads("vm-a");
  });

  it("lets source and target learn of a link of 1400 bytes on the way to a client (D17)", async () => {
    await shell("client2", `sysctl -q net.ipv4.ip_forward=1; ip route add ${clientAddress} dev eth0 mtu 1400`);
    await shell("gw1", `ip route add ${clientAddress} via 198.51.100.3`);
    await client.open({ ...download, group: "new" });
    await expectDownloads("vm-a", "vm-b");
    for (const host of ["vm-a", "vm-b"])
      expect(await shell(host, `ss -Htin dst ${clientAddress}`)).toContain("pmtu:1400");
  });
});

describe("baton doctor", () => {
  const configOf = (service: string) => readFileSync(fixture.lab.directory.config(service), "utf8");

  /** The checks by name, on a host with these configuration files. */
  async function doctor(host: string, files: Readonly<Record<string, string>>): Promise<Record<string, CheckResult>> {
    const config = mkdtempSync(join(directory, host));
    for (const [service, text] of Object.entries(files)) writeFileSync(join(config, `${service}.yaml`), text);
    const [command = "", ...inside] = fixture.inside(host);
    const program = join(repositoryRoot, "bin/baton");
    const { stdout } = await tryCommand(command, [...inside, program, "doctor", "--json", "--config", config]);
    return Object.fromEntries((JSON.parse(stdout) as CheckResult[]).map((check) => [check.name, check]));
  }

  it("names a routing rule, a firewall, marks and a default route, and its advice mends them", async () => {
    await shell(
      "vm-a",
      `ip rule add priority 0 from 10.77.0.111 lookup 200; ip rule add priority 5210 fwmark 0x80000/0xff0000 lookup 201
       nft 'table ip late { chain f { type filter hook forward priority 0; policy drop; }; }'
       ip route replace default via 10.77.0.254`,
    );
    await until("the coordinator to know the route", withinMs, async () =>
      JSON.stringify((await fixture.baton("instances")).json).includes("10.77.0.254"),
    );
    const agent = configOf("agent-vm-a");
    const found = await doctor("vm-a", { agent });
    const failed = { state: "failed" };
    expect(found).toMatchObject({ "routing rules": failed, forwarding: failed, marks: { state: "limited" } });
    expect(found["vm-a"]?.found).toContain("ip route replace default via 10.77.0.1");
    await shell("vm-a", `${found["routing rules"]?.next}; ${found["forwarding"]?.next}`);
    const setting = /markMask: \w+/.exec(found["marks"]?.next ?? "")?.[0];
    expect(await doctor("vm-a", { agent: `${agent}${setting}\n` })).toMatchObject({
      "routing rules": { state: "ok", found: expect.stringContaining("from 10.77.0.11 lookup 200") },
      forwarding: { state: "ok" },
      marks: { state: "ok" },
    });
  });

  it("demands neither forwarding nor free marks for floating addresses", async () => {
    await shell("vm-a", "nft flush chain ip late f");
    const agent = "name: a\nfloating: [{ address: 10.77.0.200, peers: [10.77.0.12] }]\n";
    expect(await doctor("vm-a", { agent })).toMatchObject({ forwarding: { state: "ok" }, marks: { state: "ok" } });
  });

  it("names swapped devices, disabled forwarding and a wrong fabric, each with its remedy", async () => {
    await shell("vm-a", "ip link add eth1 type veth");
    const gateway = configOf("gateway-gw1").replace(/eth[01]/g, (device) => (device === "eth0" ? "eth1" : "eth0"));
    const coordinator = configOf("coordinator1").replace("10.77.0.0/24", "10.78.0.0/24");
    expect(await doctor("vm-a", { gateway, coordinator })).toMatchObject({
      "gateway devices": { state: "failed", next: expect.stringContaining("set publicDevice: eth0") },
      "ip forwarding": { next: expect.stringContaining("sysctl -w net.ipv4.conf.eth1.forwarding=1") },
      fabric: { state: "failed", next: expect.stringContaining("check fabric") },
    });
  });

  it("names a prefix without a length", async () => {
    const coordinator = configOf("coordinator1").replace("10.77.0.0/24", "10.77.0.0");
    expect(await doctor("coordinator1", { coordinator })).toMatchObject({
      "coordinator configuration": {
        state: "failed",
        found: expect.stringContaining("expected a network prefix like"),
      },
    });
  });

  it("names a NATS server without room for the streams, and the setting that makes room", async () => {
    const storage = `jetstream { store_dir: "${directory}", max_file_store: 100MB }`;
    await using nats = await startNatsServer("127.0.0.1", "", storage);
    expect(await checkStorage(nats.servers.join(), AbortSignal.timeout(withinMs))).toMatchObject({
      state: "failed",
      found: expect.stringContaining("too little storage"),
      next: expect.stringContaining("max_file_store"),
    });
  });
});
