/**
 * The two machines of docs/setup/lan.md as each other's standbys. keepalived with its default timers has a second address on them,
 * so every fault hits both at the same moment. Neither address moves back by itself.
 */

import { spawn } from "node:child_process";
import { readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, vi } from "vitest";
import { runCommand } from "../../../services/lab/command.ts";
import { hostOf } from "../../../services/lab/lab.ts";
import { Client } from "../../../services/lab/traffic/driver.ts";
import { repositoryRoot } from "../../check/files.ts";
import { vrrpInstance } from "../../support/keepalived.ts";
import { type Initialized, type TypedCluster, waitMs } from "../secure/typed-cluster.ts";

export const address = "10.77.0.100";
export const controlAddress = "10.77.0.101";
export const patiently = { timeout: waitMs, interval: 200 };

export type Machine = "vm-a" | "vm-b";
export type Fault = "killed" | "unplugged" | "rebooted";
export const otherOf = (host: Machine): Machine => (host === "vm-a" ? "vm-b" : "vm-a");
const servicesOf = (host: Machine) => (host === "vm-a" ? ["agent", "coordinator", "tracker", "nats"] : ["agent"]);

/** How long clients have waited: for a new connection, for the end of an old one on which they send, and in an old UDP flow. */
export type Waits = Readonly<Record<"connecting" | "sending" | "udp", number>>;

const intervalMs = 50;

export class CoveringPair {
  readonly cluster: TypedCluster;
  #groups = 0;

  constructor(cluster: TypedCluster) {
    this.cluster = cluster;
  }

  /** vm-a is the only control host, and holds both addresses. */
  async start(): Promise<void> {
    const { cluster } = this;
    await this.#startKeepalived("vm-a");
    const init = ["init", "--agent", "--agents", "vm-b", "--directory", cluster.at("vm-a")];
    const first = await cluster.done<Initialized>("vm-a", init);
    cluster.start("vm-a", first);
    await cluster.join("vm-b", first.joins[0]?.command ?? "");
    await cluster.eventually("vm-a", ["addresses", "add", address, "--instance", "vm-a", "--edge", "lan"]);
    await vi.waitUntil(() => this.has("vm-a", controlAddress), patiently);
    await this.#startKeepalived("vm-b");
  }

  async guard(): Promise<void> {
    await this.cluster.eventually("vm-a", ["addresses", "set", address, "--standby", "vm-a,vm-b"]);
    await this.settled("vm-a");
  }

  exec(host: string, ...words: readonly string[]): Promise<string> {
    return runCommand("ip", ["netns", "exec", hostOf(this.cluster.lab, host).namespace, ...words]);
  }

  async has(host: Machine, which = address): Promise<boolean> {
    return (await this.exec(host, "ip", "-o", "address", "show", "eth0")).includes(` ${which}/`);
  }

  /** Opens connections, and returns their group. */
  async connect(): Promise<string> {
    const group = `group-${++this.#groups}`;
    await this.cluster.connect(group, address);
    return group;
  }

  async status(): Promise<string> {
    return (await this.cluster.run("vm-a", ["status"])).stdout.replace(/\s+/g, " ");
  }

  /** The leader knows the holder, no remap is open, and the cluster would survive either machine. */
  async settled(holder: Machine): Promise<void> {
    await this.adopted(holder);
    const promise = /is healthy.* 0 open remaps\.(?!.*clients lose).* Without vm-a, remaps stop/;
    await vi.waitFor(async () => expect(await this.status()).toMatch(promise), patiently);
    expect(await this.has(otherOf(holder))).toBe(false);
  }

  async adopted(instance: Machine): Promise<void> {
    const listed = () => this.cluster.eventually("vm-a", ["addresses"]);
    await vi.waitFor(async () => expect(await listed()).toMatchObject([{ instance }]), patiently);
  }

  async fail(host: Machine, fault: Fault): Promise<void> {
    if (fault === "unplugged") return await this.#setCable(host, "down");
    if (fault === "rebooted") await this.#shutDown(host);
    await this.cluster.powerOff(host);
  }

  async mend(host: Machine, fault: Fault): Promise<void> {
    if (fault === "unplugged") return await this.#setCable(host, "up");
    await this.cluster.powerOn(host);
    await this.exec(host, "nft", "-f", join(repositoryRoot, "packaging/systemd/agent-gate.nft"));
    for (const service of servicesOf(host)) await this.cluster.restart(host, service);
    await this.#startKeepalived(host);
  }

  /** Fails the holder. A host that shuts down keeps its connections until they end, so only new ones count there. */
  async outagesMs(holder: Machine, fault: Fault): Promise<{ baton: Waits; keepalived: Waits }> {
    await using subject = new Client(this.cluster.inside("client1"));
    await using control = new Client(this.cluster.inside("client1"));
    const answersOf = async (client: Client, name: Machine): Promise<number[]> =>
      (await client.report()).visits.filter(({ server }) => server === name).map(({ atMs, tookMs }) => atMs + tookMs);
    const begin = async (client: Client, to: string): Promise<void> => {
      await client.open({ group: "old", kind: "echo", to, count: 5, intervalMs });
      await client.datagrams({ group: "old", to, count: 1, intervalMs });
      await client.visit(to, intervalMs);
      await expect.poll(async () => (await answersOf(client, holder)).length, patiently).toBeGreaterThan(20);
    };
    const waitsOf = async (client: Client): Promise<Waits> => {
      await expect.poll(() => answersOf(client, otherOf(holder)), patiently).not.toEqual([]);
      const failedMs = Math.max(...(await answersOf(client, holder)));
      const connecting = Math.round(Math.min(...(await answersOf(client, otherOf(holder)))) - failedMs);
      if (fault === "rebooted") return { connecting, sending: 0, udp: 0 };
      const endedMs = async () =>
        Math.max(...(await client.report({ records: true })).records.map(({ endedAtMs }) => endedAtMs ?? Infinity));
      // Without baton the server's answers are foreign, because they come from the host's own address.
      const datagrams = async () => {
        const { sent, lostAtMs, foreign } = await client.collect("old", { end: false });
        return { lost: lostAtMs.length - foreign, answered: sent - lostAtMs.length + foreign };
      };
      await expect.poll(endedMs, patiently).toBeLessThan(Infinity);
      const { answered } = await datagrams();
      await expect.poll(async () => (await datagrams()).answered, patiently).toBeGreaterThan(answered);
      const udp = (await datagrams()).lost * intervalMs;
      return { connecting, sending: Math.round((await endedMs()) - failedMs), udp };
    };
    await Promise.all([begin(subject, address), begin(control, controlAddress)]);
    await this.fail(holder, fault);
    return { baton: await waitsOf(subject), keepalived: await waitsOf(control) };
  }

  /** The router asks for the address again and again, as some neighbour of a busy segment does. */
  provoke(): Disposable {
    const router = this.cluster.lab.plan.hosts.find(({ role }) => role !== "instance" && role !== "client");
    const [program, ...prefix] = this.cluster.inside(router?.name ?? "");
    const child = spawn(
      program,
      [...prefix, "sh", "-c", `while sleep 0.1; do ip neighbour flush to ${address}; done`],
      { stdio: "ignore" },
    );
    return { [Symbol.dispose]: () => void child.kill("SIGKILL") };
  }

  /** Does what systemd does after `baton drain-at-shutdown`. keepalived hands its address over when it stops. */
  async #shutDown(host: Machine): Promise<void> {
    const { cluster } = this;
    await cluster.run(host, ["drain-at-shutdown", "15s", "--now", "--directory", cluster.at(host)]);
    process.kill(Number(readFileSync(join(cluster.directory, `keepalived-${host}.pid`), "utf8")), "SIGTERM");
    await expect.poll(() => this.has(host, controlAddress), patiently).toBe(false);
    for (const service of servicesOf(host)) await cluster.stop(host, service);
  }

  async #setCable(host: Machine, state: "up" | "down"): Promise<void> {
    const { lab } = this.cluster;
    for (const { port } of hostOf(lab, host).cables)
      await runCommand("ip", ["-n", lab.plan.fabricNamespace, "link", "set", port, state]);
  }

  /** It ends with its host's namespace. */
  async #startKeepalived(host: Machine): Promise<void> {
    const file = (ending: string): string => join(this.cluster.directory, `keepalived-${host}.${ending}`);
    writeFileSync(file("conf"), `${vrrpInstance({ addresses: [controlAddress], more: "nopreempt" })}\n`);
    for (const ending of ["pid", "vrrp"]) rmSync(file(ending), { force: true });
    const [program, ...prefix] = this.cluster.inside(host);
    const files = ["-f", file("conf"), "-p", file("pid"), "-r", file("vrrp")];
    spawn(program, [...prefix, "keepalived", "--dont-fork", "--vrrp", "--no-syslog", ...files], { stdio: "ignore" });
    await vi.waitFor(() => readFileSync(file("vrrp")), patiently);
  }
}
