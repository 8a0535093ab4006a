/** A lab with three instances as a site of the table. */
import { copyFileSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, vi } from "vitest";
import { outsideEndpoints } from "../../../services/lab/config-files.ts";
import { hostOf } from "../../../services/lab/lab.ts";
import { fabricAddress } from "../../../services/lab/plan.ts";
import { hasEnded } from "../../../src/core/api/goal.ts";
import { repositoryRoot } from "../../check/files.ts";
import { provider } from "../edges/provider.ts";
import { OperatedLab } from "../operated-lab.ts";
import { type Outcome, type Service, Site, type SiteKind, type Step, web, withinMs } from "./site.ts";

const patiently = { timeout: withinMs, interval: 100 };

export class ClusterSite extends Site {
  readonly lab: OperatedLab;
  readonly address: string;
  readonly isOnHost: boolean;
  readonly source = "vm-a";
  readonly target = "vm-c";
  readonly others = ["vm-b"];
  readonly client = "client1";
  readonly router = "router1";
  readonly clientsNetwork = "198.51.100.0/24";
  readonly stranger = "neighbour1";
  /** Has the source's configuration, as `--directory` expects it. */
  readonly directory = mkdtempSync(join(tmpdir(), "baton-unfit-"));
  #markerPort = 20_000;

  private constructor(lab: OperatedLab, kind: SiteKind) {
    super();
    this.lab = lab;
    this.address = lab.address;
    this.isOnHost = kind === "lan" || kind === "bgp";
    copyFileSync(lab.fixture.lab.directory.config("agent-vm-a"), join(this.directory, "agent.yaml"));
  }

  static async start(kind: Exclude<SiteKind, "pair">, theme: string): Promise<ClusterSite> {
    // On the LAN, the clients use eth1, and the cluster a private network at eth0.
    const hosts = kind === "cloud" || kind === "lan" ? "real" : "plain";
    const options = { edge: kind, instances: 3, hosts, ...(kind === "cloud" && { mtu: 1450 }) } as const;
    const lab = await OperatedLab.start(`${theme}-${kind}`, options);
    // A source that still answers would hide an unfit target.
    if (kind === "cloud") await provider(lab.fixture, { delayMs: 0 });
    // The target has fewer addresses than the other host, and never counts as emptied.
    const further = kind === "lan" ? { "10.0.1.102": "vm-b", "10.0.1.103": "vm-c" } : {};
    for (const [address, instance] of Object.entries(further))
      await lab.baton("addresses", "add", address, "--instance", instance, "--edge", "lan");
    return new ClusterSite(lab, kind);
  }

  inside(host: string): string[] {
    const { fixture } = this.lab;
    return host === "switch" ? ["ip", "netns", "exec", fixture.lab.plan.fabricNamespace] : fixture.inside(host);
  }

  switchPortOf(host: string): string {
    return hostOf(this.lab.fixture.lab, host).cables.at(-1)?.port ?? "";
  }

  protected override setCables(host: string, state: "up" | "down"): Promise<void> {
    return this.lab.setCable(host, state);
  }

  untilBack(host: string): Promise<void> {
    return this.lab.connected(host);
  }

  async nameStandbys(): Promise<void> {
    await this.lab.calls.updateAddress(this.address, { standbys: [this.source, this.target] });
  }

  operate(program: readonly string[], step: Step, options: readonly string[]): Promise<Outcome> {
    const to = step === "drain" ? ["--to", this.target] : [];
    return this.#runAsOperator(...program, step, this.source, ...to, ...options);
  }

  ownAddress(host: string): string {
    return fabricAddress(hostOf(this.lab.fixture.lab, host));
  }

  /** Runs a command as an operator sees it, without `--json`. */
  baton(...args: readonly string[]): Promise<Outcome> {
    return this.#runAsOperator(join(repositoryRoot, "bin/baton"), ...args);
  }

  /** Runs its further arguments on the control host. */
  get asOperator(): string[] {
    return [...this.inside("coordinator1"), "env", this.#endpoint];
  }

  get #endpoint(): string {
    const { plan, directory } = this.lab.fixture.lab;
    return `BATON_ENDPOINT=${outsideEndpoints(plan, directory).join(",")}`;
  }

  #runAsOperator(...command: readonly string[]): Promise<Outcome> {
    return this.run("coordinator1", "env", this.#endpoint, ...command);
  }

  holder(): Promise<string | undefined> {
    return this.lab.holder();
  }

  status(): Promise<Outcome> {
    return this.baton("status");
  }

  /** Opens one more port at each host, and waits until the previews show that. A report has all listeners of its host. */
  async untilKnown(): Promise<void> {
    const port = ++this.#markerPort;
    const marker: Service = {
      ...web,
      port,
      server: () => [process.execPath, "-e", `net.createServer().listen(${port})`],
    };
    // A drained source is neither the holder nor a possible target.
    const holder = (await this.holder()) ?? this.source;
    const targets = [this.target, ...this.others].filter((host) => host !== holder);
    const warned = (): Promise<boolean[]> =>
      Promise.all(
        targets.map(async (target) => {
          const { warnings = [] } = await this.lab.calls.previewRemap({ address: this.address, target });
          return warnings.join().includes(`tcp/${port}`);
        }),
      );
    await this.serve(holder, marker);
    await vi.waitFor(async () => expect(await warned()).not.toContain(false), patiently);
    await Promise.all(targets.map((host) => this.serve(host, marker)));
    await vi.waitFor(async () => expect(await warned()).not.toContain(true), patiently);
  }

  async reset(remaps?: "cut"): Promise<void> {
    const { lab, source, address } = this;
    await lab.calls.updateAddress(address, { standbys: [], checks: [] });
    await lab.setCable(source, "up");
    for (const host of [source, this.target, ...this.others]) {
      await lab.connected(host);
      await lab.calls.cordonInstance(host, false);
    }
    if ((await this.holder()) !== source) await vi.waitFor(() => this.#moveBack(), { ...patiently, interval: 500 });
    for (const { id, phase } of await lab.calls.listRemaps({ openOnly: true })) {
      // The remap may end by itself meanwhile.
      if (remaps === "cut" && phase === "draining") await lab.calls.cutRemap(id).catch(() => undefined);
      await lab.remapWhere(id, "ends", hasEnded);
    }
  }

  /** It fails while a host that has been unplugged has not connected again. */
  async #moveBack(): Promise<void> {
    const { lab, address, source: target } = this;
    const { id } = await lab.calls.createRemap({ address, target, policy: { lingerMs: 200 } });
    await lab.remapWhere(id, "flips", ({ phase }) => phase === "draining" || phase === "completed");
  }

  logs(): string {
    return this.lab.fixture.logs();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.stopServers();
    await this.lab[Symbol.asyncDispose]();
    rmSync(this.directory, { recursive: true });
  }
}
