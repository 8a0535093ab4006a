/** A pair with keepalived as a site of the table. */
import { expect, vi } from "vitest";
import { stoppedMoverAnswer } from "../../../src/floating/planned/host-answers.ts";
import { Lan } from "../floating/lan.ts";
import { type Outcome, Site, type Step, withinMs } from "./site.ts";

export class PairSite extends Site {
  readonly lan = new Lan(4);
  readonly address = this.lan.address;
  readonly isOnHost = true;
  readonly source = "lb1";
  readonly target = "lb2";
  readonly others = [];
  readonly client = "far";
  readonly router = "router";
  readonly clientsNetwork = "10.0.2.0/24";
  readonly stranger = "near";

  /** `options`: of `baton floating add`. */
  static async start(...options: readonly string[]): Promise<PairSite> {
    const site = new PairSite();
    for (const host of site.lan.hosts) site.startKeepalived(host);
    await site.lan.install(...options);
    await site.lan.untilHeldBy("lb1");
    return site;
  }

  inside(host: string): string[] {
    return this.lan.inside(host);
  }

  ownAddress(host: string): string {
    return this.lan.own(host);
  }

  switchPortOf(host: string): string {
    return `to-${host}`;
  }

  /** `more`: further lines of its instance. */
  startKeepalived(host: string, more = ""): void {
    this.lan.startKeepalived(host, host === this.source ? 150 : 100, more);
  }

  async restartKeepalived(more = ""): Promise<void> {
    await Promise.all(this.lan.hosts.map((host) => this.stopKeepalived(host)));
    for (const host of this.lan.hosts) this.startKeepalived(host, more);
    await this.lan.untilHeldBy(this.source);
  }

  stopKeepalived(host: string): Promise<void> {
    return this.lan.kill(`keepalived-${host}`, "SIGTERM");
  }

  /** keepalived makes each host the other's standby. */
  async nameStandbys(): Promise<void> {}

  operate(program: readonly string[], step: Step, options: readonly string[]): Promise<Outcome> {
    return this.run(this.source, ...program, step, ...options, "--directory", this.lan.directory(this.source));
  }

  untilBack(host: string): Promise<void> {
    return this.lan.untilHealthy(host);
  }

  /** Runs a command at the source. */
  async baton(...args: readonly string[]): Promise<Outcome> {
    const { code, stdout, stderr } = await this.lan.baton(
      this.source,
      ...args,
      "--directory",
      this.lan.directory(this.source),
    );
    return { code, text: stdout + stderr };
  }

  async holder(): Promise<string | undefined> {
    return this.lan.hosts.findLast((host) => this.lan.holds(host));
  }

  status(): Promise<Outcome> {
    return this.baton("status");
  }

  /**
   * A drain asks the peer itself, but the kernel keeps the answers to an earlier drain for two seconds. A peer without keepalived
   * repeats that fact unasked.
   */
  async untilKnown(): Promise<void> {
    const answers = (): number[] =>
      [...this.lan.sh(this.source, "nft list ruleset").matchAll(/set \w*answers\w* \{[^}]*elements = \{([^}]*)/g)]
        .flatMap(([, elements = ""]) => elements.split(","))
        .map((element) => Number.parseInt(element, 10))
        .filter((answer) => answer !== stoppedMoverAnswer);
    await vi.waitFor(() => expect(answers()).toEqual([]), { timeout: withinMs, interval: 200 });
  }

  async reset(): Promise<void> {
    await this.baton("floating", "resume");
    await this.lan.untilHeldBy(this.source);
    await Promise.all(this.lan.hosts.map((host) => this.lan.untilHealthy(host)));
  }

  logs(): string {
    return this.lan.hosts.map((host) => this.lan.log(`agent-${host}`)).join("\n");
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.stopServers();
    await this.lan[Symbol.asyncDispose]();
  }
}
