/** A secure cluster of a released version, with every kind of setting and live connections, and the steps of its upgrade. */
import { expect } from "vitest";
import { repositoryRoot } from "../../check/files.ts";
import { endDrain, expectHistory, type Stream, storedAt } from "../../system/secure/grown-cluster.ts";
import { backUp, restore, untilConnected, untilListed } from "../../system/secure/restoring.ts";
import type { TypedCluster } from "../../system/secure/typed-cluster.ts";

interface Listed {
  readonly id: string;
  readonly address: string;
  readonly phase: string;
  readonly policy: { readonly share?: number };
}

const [first, second, ramped] = ["10.77.0.100", "10.77.0.101", "10.77.0.102"];
export const quickly: readonly string[] = ["--yes", "--linger", "200ms"];

export const instancesOf = ({ lab }: TypedCluster): string[] =>
  lab.plan.hosts.filter(({ role }) => role === "instance").map(({ name }) => name);

type AfterEach = (host: string, service: string) => Promise<void>;

/** Tests may add further addresses to the cluster. */
const own = (all: readonly Listed[]) => all.filter(({ address }) => [first, second, ramped].includes(address));

/** Each step continues the one before. */
export class UpgradedCluster {
  readonly #cluster: TypedCluster;
  readonly #released: string;
  #ramp: Pick<Listed, "id" | "policy"> = { id: "", policy: {} };
  #backup = "";
  #history: Record<string, Stream> = {};

  /** `cluster`: empty hosts on a LAN. `released`: the checkout of the earlier version. */
  constructor(cluster: TypedCluster, released: string) {
    this.#cluster = cluster;
    this.#released = released;
    cluster.defaults = { checkout: released };
  }

  /** This version's command line, whichever version the coordinator has. */
  baton<T>(...args: string[]): Promise<T> {
    return this.#cluster.eventually<T>("c1", args, { checkout: repositoryRoot });
  }

  /** `options`: of `baton init`. */
  async start(...options: string[]): Promise<void> {
    const { joins } = await this.#cluster.init("c1", [...options, "--agents", instancesOf(this.#cluster).join()]);
    await this.baton("nodes");
    await Promise.all(joins.map(({ name, command }) => this.#cluster.join(name, command)));
  }

  /** Adds LAN addresses, a group, a standby, a cordon and an open ramp. The released version makes the backup. */
  async fillAndBackUp(): Promise<void> {
    for (const address of [first, second, ramped]) {
      await this.baton("addresses", "add", address, "--instance", "vm-a", "--edge", "lan");
      await this.#cluster.connect(address, address);
    }
    await this.baton("addresses", "set", first, "--group", "web", "--standby", "vm-b");
    await this.baton("addresses", "set", second, "--group", "web");
    await this.baton("instances", "cordon", "vm-a");
    this.#ramp = await this.baton("remap", ramped, "--to", "vm-b", ...quickly, "--ramp", "12m", "--wait", "draining");
    this.#history = await storedAt(this.#cluster, "c1");
    this.#backup = await backUp(this.#cluster, "c1");
  }

  /** Keeps the order of docs/upgrading.md. `afterEach` runs when one of baton's services has been replaced. */
  async replaceServices(afterEach: AfterEach): Promise<void> {
    this.#cluster.defaults = {};
    const agents = instancesOf(this.#cluster).map((host) => [host, "agent"] as const);
    for (const [host, service] of [["c1", "tracker"], ["c1", "coordinator"], ...agents] as const) {
      await this.#cluster.restart(host, service);
      await this.untilConnected();
      await afterEach(host, service);
    }
    await this.#cluster.restart("c1", "nats");
  }

  untilConnected(further: readonly string[] = []): Promise<void> {
    return untilConnected(this.#cluster, "c1", [...instancesOf(this.#cluster), ...further]);
  }

  /** As `replaceServices`, and checks all that `fillAndBackUp` has added. */
  async upgrade(afterEach?: AfterEach): Promise<void> {
    await this.replaceServices(async (host, service) => {
      await afterEach?.(host, service);
      await this.#expectConnections();
    });
    await this.#expectNothingLost();
  }

  /** `meanwhile` runs while the cluster has no control host. */
  async restore(meanwhile?: () => Promise<void>): Promise<void> {
    await this.#cluster.replace("c1");
    await meanwhile?.();
    await restore(this.#cluster, "c1", this.#backup);
    await this.#expectNothingLost();
  }

  async endRampAndCordon(): Promise<void> {
    await this.baton("remaps", "share", this.#ramp.id, "100%");
    await endDrain(this.#cluster, "c1", ramped);
    await this.baton("instances", "uncordon", "vm-a");
  }

  /** Uses and removes settings that version 0.3.0 lacks, and starts the released coordinator and tracker. */
  async goBack(): Promise<void> {
    const check = ["--check", "http://example.test:8080/whoami"];
    await this.baton("addresses", "set", ramped, "--on-failover", "cut", ...check);
    await this.baton("remap", ramped, "--to", "vm-a", ...quickly, "--skip-checks", "--wait", "completed");
    await this.baton("addresses", "set", ramped, "--on-failover", "follow", "--no-check");
    for (const service of ["coordinator", "tracker"])
      await this.#cluster.restart("c1", service, { checkout: this.#released });

    const completed = { outcome: "completed", flows: { lost: 0, cut: 0 } };
    expect(own(await this.baton("remaps"))).toMatchObject([completed, completed]);
    await this.baton("remap", first, "--to", "vm-b", ...quickly, "--wait", "draining");
    for (const address of [first, second]) {
      await this.#cluster.expectAlive(address, "vm-a");
      await this.#cluster.connect(`new at ${address}`, address);
      await this.#cluster.expectAlive(`new at ${address}`, "vm-b");
    }
  }

  async #expectConnections(): Promise<void> {
    for (const address of [first, second, ramped]) await this.#cluster.expectAlive(address, "vm-a");
  }

  async #expectNothingLost(): Promise<void> {
    await this.untilConnected();
    expect(own(await this.baton("addresses"))).toMatchObject([
      { address: first, instance: "vm-a", edge: { name: "lan" }, group: "web", standbys: ["vm-b"] },
      { address: second, instance: "vm-a", edge: { name: "lan" }, group: "web" },
      { address: ramped, instance: "vm-b", edge: { name: "lan" } },
    ]);
    expect(await this.baton("instances")).toMatchObject([{ name: "vm-a", cordoned: true }, { name: "vm-b" }]);
    const { share = 100 } = (await this.baton<Listed>("remaps", "show", this.#ramp.id)).policy;
    expect(share).toBeGreaterThanOrEqual(this.#ramp.policy.share ?? 100);
    await untilListed<Listed>(this.#cluster, "c1", ["remaps"], (all) => {
      const remaps = own(all);
      expect(remaps).toMatchObject([
        { id: this.#ramp.id, phase: "draining", flows: { remaining: 10, lost: 0, cut: 0 } },
      ]);
      expect(remaps[0]?.policy.share, "the share of the ramp").toBeGreaterThan(share);
      this.#ramp = remaps[0] ?? this.#ramp;
    });
    await expectHistory(this.#cluster, "c1", this.#history);
    await this.#expectConnections();
  }
}
