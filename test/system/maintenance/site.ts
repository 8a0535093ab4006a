/** Two hosts on a LAN that serve an address as a keepalived pair, as a cluster, or one address in each way. */
import { spawn } from "node:child_process";
import { readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { vi } from "vitest";
import { type CommandResult, runCommand } from "../../../services/lab/command.ts";
import { startServer } from "../../../services/lab/traffic/driver.ts";
import { repositoryRoot } from "../../check/files.ts";
import { vrrpInstance } from "../../support/keepalived.ts";
import { type Initialized, TypedCluster, waitMs } from "../secure/typed-cluster.ts";

export const hosts = ["vm-a", "vm-b"] as const;
export type Host = (typeof hosts)[number];
export type Kind = "pair" | "cluster" | "both";
export const patiently = { timeout: waitMs, interval: 200 };

const mapped = "10.77.0.100";
const floating = "10.77.0.101";

export class Site implements AsyncDisposable {
  readonly lab: TypedCluster;
  readonly addresses: readonly string[];
  readonly #servers = new Map<Host, AsyncDisposable>();

  private constructor(lab: TypedCluster, kind: Kind) {
    this.lab = lab;
    this.addresses = { pair: [floating], cluster: [mapped], both: [mapped, floating] }[kind];
    for (const host of hosts) lab.hostVariables.set(host, { BATON_DIRECTORY: lab.at(host) });
  }

  /** vm-a has the addresses, and is the only control host. Root on vm-b has no certificate of a user. */
  static async create(kind: Kind): Promise<Site> {
    await using onFailure = new AsyncDisposableStack();
    const lab = await TypedCluster.create({ name: `baton-t-out-${kind}`, controlHosts: 0, edge: "lan" });
    const site = onFailure.use(new Site(lab, kind));
    await Promise.all(hosts.map((host) => site.startServer(host)));
    if (kind !== "pair") await site.#makeCluster();
    if (kind !== "cluster") await site.#makePair();
    await vi.waitUntil(async () => (await site.held("vm-a")).length === site.addresses.length, patiently);
    await lab.eventually("vm-a", ["status"]);
    onFailure.move();
    return site;
  }

  baton(host: Host, line: string): Promise<CommandResult> {
    return this.lab.run(host, line.split(" "));
  }

  /** What the host's kernel says. */
  async held(host: Host): Promise<string[]> {
    const listed = await this.#exec(host, "ip", "-o", "address", "show", "eth0");
    return this.addresses.filter((address) => listed.includes(` ${address}/`));
  }

  async startServer(host: Host): Promise<void> {
    this.#servers.set(host, await startServer(this.lab.inside(host), host));
  }

  async stopServer(host: Host): Promise<void> {
    await this.#servers.get(host)?.[Symbol.asyncDispose]();
  }

  /** Cuts the power, and starts what systemd would, except for the server. */
  async reboot(host: Host, whileOff: () => Promise<void>): Promise<void> {
    const { lab } = this;
    const services = ["nats", "coordinator", "tracker", "agent"].filter((service) => lab.isRunning(host, service));
    await lab.powerOff(host);
    await whileOff();
    await lab.powerOn(host);
    if (this.addresses.includes(mapped))
      await this.#exec(host, "nft", "-f", join(repositoryRoot, "packaging/systemd/agent-gate.nft"));
    for (const service of services) await lab.restart(host, service);
    if (!this.addresses.includes(floating)) return;
    // The agent's unit starts before keepalived's.
    await vi.waitFor(() => this.#exec(host, "nft", "list table inet baton_vrrp"), patiently);
    await this.#startKeepalived(host);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const host of hosts) await this.stopServer(host);
    await this.lab[Symbol.asyncDispose]();
  }

  async #makeCluster(): Promise<void> {
    const { lab } = this;
    const init = ["init", "--hosting", "--agent", "--agents", "vm-b", "--directory", lab.at("vm-a")];
    const first = await lab.done<Initialized>("vm-a", init);
    lab.start("vm-a", first);
    await lab.join("vm-b", first.joins[0]?.command ?? "");
    await lab.eventually("vm-a", ["addresses", "add", mapped, "--instance", "vm-a", "--edge", "lan"]);
  }

  async #makePair(): Promise<void> {
    const { lab } = this;
    const peers = hosts.map((host) => lab.address(host)).join();
    for (const host of hosts) {
      await this.#startKeepalived(host);
      await lab.done(host, ["floating", "init", "--peer", peers, "--include", "all", "--yes"]);
      if (!lab.isRunning(host, "agent"))
        lab.start(host, { toStart: [`baton agent --config ${lab.at(host, "agent.yaml")}`] });
    }
  }

  /** It prefers vm-a, has no check of the server, and ends with its host's namespace. */
  async #startKeepalived(host: Host): Promise<void> {
    const file = (ending: string): string => join(this.lab.directory, `keepalived-${host}.${ending}`);
    writeFileSync(file("conf"), `${vrrpInstance({ addresses: [floating], priority: host === "vm-a" ? 101 : 100 })}\n`);
    for (const ending of ["pid", "vrrp"]) rmSync(file(ending), { force: true });
    const [program, ...prefix] = this.lab.inside(host);
    const files = ["-f", file("conf"), "-p", file("pid"), "-r", file("vrrp")];
    spawn(program, [...prefix, "keepalived", "--dont-fork", "--vrrp", "--no-syslog", ...files], { stdio: "ignore" });
    await vi.waitFor(() => readFileSync(file("vrrp")), patiently);
  }

  #exec(host: Host, ...words: readonly string[]): Promise<string> {
    const [program, ...prefix] = this.lab.inside(host);
    return runCommand(program, [...prefix, ...words]);
  }
}
