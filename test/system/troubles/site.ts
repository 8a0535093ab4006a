/**
 * A secure cluster on a LAN: the control hosts c1, …, and vm-a and vm-b as each other's standbys. Each host has its own disk
 * and clock. A service that ends starts again, as under systemd.
 */
import { rmSync } from "node:fs";
import { join } from "node:path";
import { expect, vi } from "vitest";
import { runCommand } from "../../../services/lab/command.ts";
import { hostOf } from "../../../services/lab/lab.ts";
import type { Finding } from "../../../src/core/status/findings.ts";
import { spareOf } from "../../../src/runtime/boot-file.ts";
import { repositoryRoot } from "../../check/files.ts";
import { expectCopies } from "../secure/grown-cluster.ts";
import { type Initialized, TypedCluster, waitMs } from "../secure/typed-cluster.ts";
import { HostClock } from "./host-clock.ts";
import { type FileSystem, HostDisk } from "./host-disk.ts";

export const address = "10.77.0.100";
export const instances: readonly string[] = ["vm-a", "vm-b"];
export const patiently = { timeout: waitMs, interval: 2_000 };

/** Of `baton status --json`. */
export interface Status {
  readonly health: string;
  readonly leader?: string;
  readonly openRemaps?: number;
  readonly findings: readonly Finding[];
}

interface Machine {
  readonly disk: HostDisk;
  readonly clock: HostClock;
}

export class Site implements AsyncDisposable {
  readonly cluster: TypedCluster;
  readonly controlHosts: readonly string[];
  readonly #machines = new Map<string, Machine>();

  private constructor(cluster: TypedCluster, controlHosts: number) {
    this.cluster = cluster;
    this.controlHosts = Array.from({ length: controlHosts }, (_, index) => `c${index + 1}`);
  }

  static async start(controlHosts: 1 | 3, fileSystem: FileSystem = "ext4"): Promise<Site> {
    const name = `baton-t-ill${process.pid.toString(36)}`;
    const cluster = await TypedCluster.create({ name, controlHosts, edge: "lan", isSupervised: true });
    await using onFailure = new AsyncDisposableStack();
    const site = onFailure.use(new Site(cluster, controlHosts));
    await site.#install(fileSystem);
    onFailure.move();
    return site;
  }

  get hosts(): readonly string[] {
    return [...this.controlHosts, ...instances];
  }

  machine(host: string): Machine {
    const machine = this.#machines.get(host);
    if (machine === undefined) throw new Error(`the site has no host ${host}`);
    return machine;
  }

  exec(host: string, ...words: readonly string[]): Promise<string> {
    return runCommand("ip", ["netns", "exec", hostOf(this.cluster.lab, host).namespace, ...words]);
  }

  /** The hosts stop at the same moment, and their disks lose what was not flushed. */
  async cutPower(hosts: readonly string[]): Promise<void> {
    for (const host of hosts) this.cluster.signal(host, "SIGSTOP");
    await Promise.all(hosts.map((host) => this.machine(host).disk.cutPower(() => this.cluster.powerOff(host))));
  }

  /** After `cluster.powerOff` or {@link cutPower}. */
  async boot(host: string): Promise<void> {
    await this.cluster.powerOn(host);
    this.#removeSpareFile(host);
    const isInstance = instances.includes(host);
    if (isInstance) await this.exec(host, "nft", "-f", join(repositoryRoot, "packaging/systemd/agent-gate.nft"));
    for (const service of isInstance ? ["agent"] : ["nats", "coordinator", "tracker"])
      await this.cluster.restart(host, service);
    await this.cluster.serve();
  }

  async status(host: string): Promise<Status> {
    const { stdout, stderr } = await this.cluster.run(host, ["status", "--json"]);
    expect(stdout, stderr).not.toBe("");
    return JSON.parse(stdout) as Status;
  }

  /** Waits until the cluster is healthy, and no remap is open. */
  settled(): Promise<Status> {
    return vi.waitFor(async () => {
      const status = await this.status("c1");
      expect(status, JSON.stringify(status.findings)).toMatchObject({ health: "healthy", openRemaps: 0 });
      return status;
    }, patiently);
  }

  /** The instances that have the address on their device. */
  async holders(): Promise<readonly string[]> {
    const listings = await Promise.all(instances.map((host) => this.exec(host, "ip", "-o", "address", "show", "eth0")));
    return instances.filter((_, index) => listings[index]?.includes(` ${address}/`));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await using _cluster = this.cluster;
    for (const { disk } of this.#machines.values()) await disk.thaw();
    for (const [host, { disk }] of this.#machines) {
      await using _disk = disk;
      await this.cluster.powerOff(host);
    }
    for (const host of instances) this.#removeSpareFile(host);
  }

  /** An agent with a bad disk writes to /run, which the hosts share with the machine. */
  #removeSpareFile(host: string): void {
    rmSync(spareOf(this.cluster.at(host, "state/agent/sysctls.json")), { force: true });
  }

  async #install(fileSystem: FileSystem): Promise<void> {
    const { cluster, controlHosts } = this;
    for (const host of this.hosts) {
      const clock = new HostClock(`${cluster.at(host)}.clock`);
      this.#machines.set(host, { clock, disk: await HostDisk.mount(cluster.at(host), fileSystem) });
      cluster.hostVariables.set(host, { ...clock.variables, BATON_DIRECTORY: cluster.at(host) });
    }
    const own = ["--address", cluster.address("c1"), "--directory", cluster.at("c1")];
    const first = await cluster.done<Initialized>("c1", ["init", "--agents", instances.join(), ...own]);
    cluster.start("c1", first);
    for (const { name, command } of first.joins) await cluster.join(name, command);
    await cluster.serve();
    await cluster.eventually("c1", ["addresses", "add", address, "--instance", "vm-a", "--edge", "lan"]);
    for (const host of controlHosts.slice(1)) await cluster.add("c1", host, "control");
    if (controlHosts.length > 1) await expectCopies(cluster, "c1", controlHosts);
    await cluster.eventually("c1", ["addresses", "set", address, "--standby", instances.join()]);
  }
}
