/** A pair with keepalived as a site of the table. */
import { expect } from "vitest";
import { Lan } from "../floating/lan.ts";
import { type Outcome, Site, withinMs } from "./site.ts";

export class PairSite extends Site {
  readonly lan = new Lan(4);
  readonly address = this.lan.address;
  readonly isOnHost = true;
  readonly source = "lb1";
  readonly target = "lb2";
  readonly others = [];
  readonly client = "far";

  static async start(): Promise<PairSite> {
    const site = new PairSite();
    site.lan.startKeepalived("lb1", 150);
    site.lan.startKeepalived("lb2", 100);
    await site.lan.install();
    await site.lan.untilHeldBy("lb1");
    return site;
  }

  inside(host: string): string[] {
    return this.lan.inside(host);
  }

  ownAddress(host: string): string {
    return this.lan.own(host);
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

  /** A drain asks the peer itself, but the kernel keeps the answers to an earlier drain for two seconds. */
  async untilKnown(): Promise<void> {
    const answers = () => this.lan.sh(this.source, "nft list ruleset").match(/set \w*answers\w* \{[^}]*elements/g);
    await expect.poll(answers, { timeout: withinMs }).toBeNull();
  }

  async reset(): Promise<void> {
    await this.baton("floating", "resume");
    await this.lan.untilHeldBy(this.source);
    for (const host of this.lan.hosts) await this.lan.untilHealthy(host);
  }

  logs(): string {
    return this.lan.hosts.map((host) => this.lan.log(`agent-${host}`)).join("\n");
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.stopServers();
    await this.lan[Symbol.asyncDispose]();
  }
}
