/** A running cluster without certificates becomes secure host by host, with the steps of docs/operations/security.md (SPEC A1, A4, A5). */

import { appendFileSync, copyFileSync, mkdirSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join, relative } from "node:path";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { type CommandResult, tryCommand } from "../../../services/lab/command.ts";
import { serviceOf, untilReady } from "../../../services/lab/lab.ts";
import { startService, stopService } from "../../../services/lab/services.ts";
import type { Client } from "../../../services/lab/traffic/driver.ts";
import { repositoryRoot } from "../../check/files.ts";
import { none } from "../../support/none.ts";
import { LabFixture, publicAddress } from "../../system/lab-fixture.ts";

const waitMs = 60_000;
const soon = { timeout: waitMs, interval: 1_000 };
/** Each coordinator manages the NATS server with its number. */
const numbers = [1, 2, 3];
const count = 20;
const baton = join(repositoryRoot, "bin/baton");
/** Service, role and the name that its configuration has. */
const others = [
  ["tracker1", "tracker", "tracker1"],
  ["agent-vm-a", "agent", "vm-a"],
  ["gateway-gw1", "gateway", "gw1"],
  ["agent-vm-b", "agent", "vm-b"],
] as const;

describe("a running cluster", { timeout: 600_000 }, () => {
  const directory = mkdtempSync(join(tmpdir(), "baton-becoming-"));
  const { signal } = new AbortController();
  let fixture: LabFixture;
  let client: Client;

  beforeAll(async () => {
    fixture = await LabFixture.start("becoming", { coordinators: 3, nats: 3 });
    client = fixture.client();
    await client.open({ group: "old", kind: "push", to: publicAddress, count, intervalMs: 50 });
    await client.visit(publicAddress, 200);
  }, 2 * waitMs);

  afterAll(async () => {
    await fixture?.[Symbol.asyncDispose]();
    rmSync(directory, { recursive: true, force: true });
  });

  /** Runs a command where the service runs, with its configuration as /etc/baton has it. Then restarts the service. */
  async function secure(service: string, role: string, args: readonly string[]): Promise<CommandResult> {
    const [file, own] = [fixture.lab.directory.config(service), join(directory, service)];
    mkdirSync(own);
    copyFileSync(file, join(own, `${role}.yaml`));
    const host = serviceOf(fixture.lab, service).host;
    const inside = ["netns", "exec", fixture.namespace(host), baton, ...args, "--directory", own];
    const result = await tryCommand("ip", inside, { timeoutMs: waitMs });
    expect(result).toMatchObject({ code: 0 });
    copyFileSync(join(own, `${role}.yaml`), file);
    await restart(service);
    return result;
  }

  async function restart(service: string): Promise<void> {
    const found = serviceOf(fixture.lab, service);
    await stopService(fixture.lab, found, signal);
    startService(fixture.lab, found);
    await untilReady(fixture.lab, [found], signal);
  }

  async function doctor(): Promise<string> {
    const { json } = await fixture.baton("doctor");
    const checks = json.flat() as { readonly name: string; readonly found: string }[];
    return checks.find(({ name }) => name === "certificates")?.found ?? "";
  }

  async function joinAs(service: string, role: string, name: string, ...more: string[]): Promise<void> {
    const added = await fixture.baton("nodes", "add", name, "--role", role);
    expect(added).toMatchObject({ code: 0 });
    const { command } = added.json.at(-1) as { readonly command: string };
    await secure(service, role, [...command.split(" ").slice(1), ...more]);
  }

  async function remap(to: string): Promise<void> {
    const preview = () => fixture.baton("remap", publicAddress, "--to", to, "--dry-run");
    await expect.poll(preview, soon).toMatchObject({ code: 0 });
    await fixture.remap(to, "draining");
  }

  /** The clients of all NATS servers, as the servers report them. */
  async function natsClients(): Promise<{ readonly name?: string; readonly tls_version?: string }[]> {
    const ask = (number: number) =>
      fixture.exec(`nats${number}`, "curl", "-s", "--noproxy", "*", "127.0.0.1:8222/connz");
    return (await Promise.all(numbers.map(ask))).flatMap((text) => JSON.parse(text).connections);
  }

  it("is told by doctor and by its services that it is open", async () => {
    expect(await doctor()).toContain("this cluster has no CA");
    for (const service of ["coordinator1", "tracker1"])
      expect(readFileSync(fixture.lab.directory.log(service), "utf8")).toContain("without authentication");
  });

  it("does not require certificates while NATS checks no keys", async () => {
    await secure("coordinator1", "coordinator", ["init"]);
    for (const name of ["coordinator2", "coordinator3"]) await joinAs(name, "coordinator", name, "--nats");
    await expect.poll(doctor, soon).toBe("nats-server accepts every client");
    const early = await fixture.baton("nodes", "require-certificates");
    expect(early).toMatchObject({ code: 3, stderr: expect.stringContaining("does not check keys yet") });
  });

  it("moves addresses while its hosts join one after another", async () => {
    for (const number of numbers) {
      const [access, nats] = [join(directory, `coordinator${number}`), fixture.lab.directory.config(`nats${number}`)];
      const users = relative(dirname(nats), join(access, "nats-users.conf"));
      appendFileSync(nats, `pid_file: "${join(access, "run/nats.pid")}"\ninclude "${users}"\n`);
      await restart(`nats${number}`);
    }
    await expect
      .poll(doctor, soon)
      .toBe("without a certificate: agent vm-a, agent vm-b, gateway gw1, tracker tracker1");
    for (const [service, role, name] of others) {
      await joinAs(service, role, name);
      if (name === "vm-a") await remap("vm-b");
    }
    await expect.poll(doctor, soon).toContain("every member has a certificate");
    await remap("vm-a");
  });

  it("refuses clients without a certificate after the last step, and encrypts all connections to NATS", async () => {
    const plain = async () => {
      const inside = [...fixture.inside("vm-a").slice(1), "env", "BATON_ENDPOINT=10.77.0.41:7400", "HOME=/nowhere"];
      return await tryCommand("ip", [...inside, baton, "addresses", "--json"], { timeoutMs: waitMs });
    };
    const before = (await natsClients()).map(({ name }) => `${name} 1.3`).toSorted();
    expect(await plain()).toMatchObject({ code: 0 });
    expect(await fixture.baton("nodes", "require-certificates")).toMatchObject({ code: 0 });
    await expect.poll(async () => (await plain()).stderr, soon).toContain("only members with a certificate");
    const encrypted = async () => (await natsClients()).map((one) => `${one.name} ${one.tls_version}`).toSorted();
    await expect.poll(encrypted, soon).toEqual(before);
    await remap("vm-b");
    expect(await doctor()).toContain("every connection needs a certificate, but members can write");
  });

  it("has kept every old connection and answered every new one", async () => {
    expect(await client.ping("old")).toMatchObject([{ states: { open: count }, failures: none }]);
    const { visits } = await client.report();
    expect(visits.length).toBeGreaterThan(100);
    expect(visits.filter(({ failure }) => failure !== undefined)).toEqual([]);
  });

  it("refuses a revoked agent at all NATS servers within a minute", async () => {
    const log = (number: number) => readFileSync(fixture.lab.directory.log(`nats${number}`), "utf8");
    const lengths = numbers.map((number) => log(number).length);
    expect(await fixture.baton("nodes", "revoke", "vm-a")).toMatchObject({ code: 0 });
    const refusing = () =>
      numbers.filter((number, index) => /10\.77\.0\.11:.*authentication error/.test(log(number).slice(lengths[index])));
    await expect.poll(refusing, soon).toEqual(numbers);
    // A server also lists the attempts to reconnect, which have no name at first.
    const agents = async () => (await natsClients()).map(({ name }) => name).filter((name) => name?.includes("vm-"));
    await expect.poll(agents, soon).toEqual(["agent vm-b"]);
  });
});
