/** Three instances on a LAN that are also the control hosts, as a site of the table of drains. */
import { expect, vi } from "vitest";
import { type Initialized, TypedCluster } from "../secure/typed-cluster.ts";
import { type Outcome, Site, type Step, withinMs } from "./site.ts";

const patiently = { timeout: 2 * withinMs, interval: 1_000 };

export class ControlSite extends Site {
  readonly cluster: TypedCluster;
  readonly address = "10.77.0.100";
  readonly isOnHost = true;
  readonly source = "vm-a";
  readonly target = "vm-c";
  readonly others = ["vm-b"];
  readonly client = "client1";
  readonly router = "router1";
  readonly clientsNetwork = "198.51.100.0/24";
  readonly stranger = "neighbour1";
  /** The operator's host, which is never switched off. */
  readonly #desk = "vm-b";

  private constructor(cluster: TypedCluster) {
    super();
    this.cluster = cluster;
  }

  static async start(theme: string): Promise<ControlSite> {
    await using onFailure = new AsyncDisposableStack();
    const options = { controlHosts: 0, instances: 3, edge: "lan", isSupervised: true } as const;
    const name = `baton-t-${theme}-control`;
    const site = onFailure.use(new ControlSite(await TypedCluster.create({ name, ...options })));
    const { cluster, source, target, others, address } = site;
    const init = ["init", "--agent", "--directory", cluster.at(source)];
    cluster.start(source, await cluster.done<Initialized>(source, init));
    for (const role of ["agent", "control"])
      for (const host of [...others, target]) await cluster.add(source, host, role);
    await cluster.eventually(source, ["addresses", "add", address, "--instance", source, "--edge", "lan"]);
    await site.reset();
    onFailure.move();
    return site;
  }

  inside(host: string): string[] {
    const { fabricNamespace } = this.cluster.lab.plan;
    return host === "switch" ? ["ip", "netns", "exec", fabricNamespace] : [...this.cluster.inside(host)];
  }

  ownAddress(host: string): string {
    return this.cluster.address(host);
  }

  switchPortOf(host: string): string {
    return `f-${host}`;
  }

  async holder(): Promise<string | undefined> {
    return (await this.cluster.done<{ instance: string }[]>(this.#desk, ["addresses"]))[0]?.instance;
  }

  async status(): Promise<Outcome> {
    const { code, stdout, stderr } = await this.cluster.run(this.#desk, ["status"]);
    return { code, text: stdout + stderr };
  }

  /** No row of this site depends on a listener. */
  async untilKnown(): Promise<void> {}

  async nameStandbys(): Promise<void> {
    await this.cluster.done(this.#desk, [
      "addresses",
      "set",
      this.address,
      "--standby",
      `${this.source},${this.target}`,
    ]);
  }

  operate(program: readonly string[], step: Step, options: readonly string[]): Promise<Outcome> {
    const to = step === "drain" ? ["--to", this.target] : [];
    return this.run(this.#desk, ...program, step, this.source, ...to, ...options);
  }

  /** The other two hosts must still have a leader. */
  override async switchOff(host: string): Promise<void> {
    await super.switchOff(host);
    await this.cluster.eventually(this.#desk, ["instances"]);
  }

  async untilBack(): Promise<void> {
    await this.#untilNatsRuns(3);
  }

  /** Returns when the cluster has a leader without that server. */
  async stopNats(host: string): Promise<void> {
    await this.cluster.stop(host, "nats");
    await this.#untilNatsRuns(2);
  }

  async #untilNatsRuns(running: number): Promise<void> {
    const parts = async () => JSON.parse((await this.cluster.run(this.#desk, ["status", "--json"])).stdout).parts;
    const nats = expect.objectContaining({ part: "nats", running, total: 3 });
    await vi.waitFor(async () => expect(await parts()).toContainEqual(nats), patiently);
  }

  async reset(): Promise<void> {
    await this.untilBack();
    await vi.waitFor(async () => expect(await this.status()).toMatchObject({ code: 0 }), patiently);
    expect(await this.holder()).toBe(this.source);
  }

  logs(): string {
    return this.cluster.logEnds();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.stopServers();
    await this.cluster[Symbol.asyncDispose]();
  }
}
