/** Two hosts of a pair or a cluster with HAProxy, whose agents reload it in a drain. */
import { appendFileSync, existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "vitest";
import { baton } from "../floating/site.ts";
import { ClusterSite } from "../unfit/cluster-site.ts";
import { PairSite } from "../unfit/pair-site.ts";
import { datagramsAt } from "../unfit/services.ts";
import { type Site, type Step, web } from "../unfit/site.ts";
import type { ClientKind } from "./clients.script.ts";
import { Clients, Program } from "./program.ts";
import { ports, quietMs } from "./protocol.ts";
import { backendCommand, haproxyConfiguration } from "./servers.ts";

interface Setup {
  readonly site: Site;
  /** Adds a line to the agent's configuration, and restarts the agent. */
  configure(host: string, line: string): Promise<void>;
  commandOf(step: Step, host: string, other: string): string[];
}

const setups = {
  /** As `baton floating init` sets it up. */
  async pair(): Promise<Setup> {
    const site = await PairSite.start("--keep", "planned");
    const { lan } = site;
    const fileOf = (host: string): string => join(lan.directory(host), "agent.yaml");
    // A cluster has no such setting.
    for (const host of lan.hosts) appendFileSync(fileOf(host), `udpIdleMs: ${2 * quietMs}\n`);
    return {
      site,
      async configure(host, line) {
        appendFileSync(fileOf(host), `${line}\n`);
        await lan.kill(`agent-${host}`, "SIGTERM");
        lan.startAgent(host);
        await lan.untilHealthy(host);
      },
      commandOf: (step, host) => [...site.inside(host), baton, step, "--directory", lan.directory(host)],
    };
  },
  /** The target has a second address. */
  async cluster(theme: string): Promise<Setup> {
    const site = await ClusterSite.start("lan", theme);
    return {
      site,
      configure: (host, line) => site.lab.configure(host, line),
      commandOf: (step, host, other) => [
        ...site.asOperator,
        baton,
        step,
        host,
        ...(step === "drain" ? ["--to", other] : []),
      ],
    };
  },
} as const;
export type Way = keyof typeof setups;

export class ProxyHosts implements AsyncDisposable {
  readonly site: Site;
  readonly #setup: Setup;
  readonly #resources = new AsyncDisposableStack();
  readonly #directory = mkdtempSync(join(tmpdir(), "baton-t-proxies-"));

  private constructor(setup: Setup) {
    this.site = setup.site;
    this.#setup = setup;
    this.#resources.defer(() => rmSync(this.#directory, { recursive: true }));
    this.#resources.use(setup.site);
    writeFileSync(join(this.#directory, "haproxy.cfg"), haproxyConfiguration);
  }

  static async start(way: Way, theme: string): Promise<ProxyHosts> {
    return new ProxyHosts(await setups[way](theme));
  }

  /** `then`: what the hook does after the reload. `settings`: further ones of the hook. */
  addHook(host: string, then = "true", settings: object = {}): Promise<void> {
    const base = join(this.#directory, host);
    const command = ["sh", "-c", `echo "$BATON_INSTANCE" >>${base}.runs; kill -USR2 "$(cat ${base}.pid)"; ${then}`];
    return this.#setup.configure(host, `drainHook: ${JSON.stringify({ ...settings, command })}`);
  }

  restartAgent(host: string): Promise<void> {
    return this.#setup.configure(host, "");
  }

  hookRuns(host: string): number {
    const file = join(this.#directory, `${host}.runs`);
    return existsSync(file) ? readFileSync(file, "utf8").trim().split("\n").length : 0;
  }

  async startProxy(host: string): Promise<void> {
    const files = ["-f", join(this.#directory, "haproxy.cfg"), "-p", join(this.#directory, `${host}.pid`)];
    await this.site.serve(host, { ...web, port: ports.backend, server: backendCommand });
    await this.site.serve(host, { ...web, server: () => ["haproxy", "-W", "-db", ...files] });
  }

  /** HAProxy closes its listeners at once, and each connection after its next response. */
  async stopProxySoftly(host: string): Promise<void> {
    await this.site.sh(host, `kill -USR1 "$(cat ${join(this.#directory, `${host}.pid`)})"`);
  }

  startUdpServer(host: string): Promise<void> {
    return this.site.serve(host, datagramsAt(ports.udp), this.site.address);
  }

  async finishDownloads(host: string): Promise<void> {
    await this.site.sh(host, `curl --noproxy '*' -sf http://127.0.0.1:${ports.backend}/finish`);
  }

  clients(...kinds: readonly ClientKind[]): Clients {
    return this.#resources.use(new Clients(this.site.inside(this.site.client), this.site.address, ...kinds));
  }

  otherThan(host: string): string {
    return host === this.site.source ? this.site.target : this.site.source;
  }

  begin(step: Step, host: string, ...options: readonly string[]): Program {
    return this.#resources.use(new Program([...this.#setup.commandOf(step, host, this.otherThan(host)), ...options]));
  }

  /** Returns what the command has said. */
  async succeed(step: Step, host: string): Promise<string> {
    const command = this.begin(step, host);
    expect(await command.exitCode(), command.text).toBe(0);
    return command.text;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#resources.disposeAsync();
  }
}
