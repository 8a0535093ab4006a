/** A secure cluster without a gateway for the hosts of a LAN. `baton init` puts its services on the client `near`. */
import { appendFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "vitest";
import type { ConnectionEvent } from "../../../src/core/api/connection-events.ts";
import { formatEndpoint } from "../../../src/runtime/endpoint.ts";
import { repositoryRoot } from "../../check/files.ts";
import type { Lan } from "./lan.ts";
import { type Outcome, withinMs } from "./site.ts";

const baton = join(repositoryRoot, "bin/baton");

interface Initialized {
  readonly toStart: readonly string[];
  readonly joins: readonly { readonly name: string; readonly command: string }[];
}

export class LanCluster {
  readonly #lan: Lan;
  readonly #initialized: Initialized;

  private constructor(lan: Lan, initialized: Initialized) {
    this.#lan = lan;
    this.#initialized = initialized;
  }

  /** `setting`: a further line of the coordinator's configuration. */
  static async init(lan: Lan, setting = ""): Promise<LanCluster> {
    const options = ["--agents", lan.hosts.join(","), "--directory", lan.directory("near"), "--json"];
    const { stdout, stderr } = await lan.baton("near", "init", lan.address, ...options);
    expect(stdout, stderr).not.toBe("");
    const cluster = new LanCluster(lan, JSON.parse(stdout));
    appendFileSync(join(lan.directory("near"), "coordinator.yaml"), `${setting}\n`);
    cluster.start();
    return cluster;
  }

  /** Starts NATS, the coordinator and the tracker. */
  start(): void {
    for (const [index, command] of this.#initialized.toStart.entries()) {
      const [program = "", ...args] = command.split(" ");
      this.#lan.start(`service-${index}`, "near", program === "baton" ? baton : program, ...args);
    }
  }

  async kill(): Promise<void> {
    for (const index of this.#initialized.toStart.keys()) await this.#lan.kill(`service-${index}`, "SIGKILL");
  }

  async join(host: string): Promise<void> {
    const [, ...args] = this.#initialized.joins.find(({ name }) => name === host)?.command.split(" ") ?? [];
    const enter = () => this.#lan.baton(host, ...args, "--directory", this.#lan.directory(host));
    await expect.poll(enter, { timeout: withinMs }).toMatchObject({ code: 0 });
  }

  baton(...args: string[]): Promise<Outcome> {
    const endpoint = `unix:${join(this.#lan.directory("near"), "run/coordinator.sock")}`;
    return this.#lan.run("near", "env", `BATON_ENDPOINT=${endpoint}`, baton, ...args);
  }

  /** Undefined if the command fails. */
  async json<T>(...args: string[]): Promise<T | undefined> {
    const { code, stdout } = await this.baton(...args, "--json");
    return code === 0 ? JSON.parse(stdout) : undefined;
  }

  watchMoves(): Promise<() => unknown[]> {
    return this.#watch("moves");
  }

  watchConnections(): Promise<() => ConnectionEvent[]> {
    return this.#watch("connections");
  }

  /** Subscribes as a person with the role `view`. The function returns the events so far. */
  async #watch<Event>(script: string): Promise<() => Event[]> {
    const lan = this.#lan;
    const identity = join(lan.directory("near"), "carol.json");
    const { code, stdout, stderr } = await this.baton("users", "add", "carol", "--role", "view", "--json");
    expect(code, stderr).toBe(0);
    writeFileSync(identity, stdout, { mode: 0o600 });
    const server = formatEndpoint(lan.own("near"), 4222);
    lan.start(script, "near", process.execPath, join(import.meta.dirname, `${script}.script.ts`), server, identity);
    return () => {
      const log = lan.log(script);
      if (/^\w*Error\b/m.test(log)) throw new Error(`the subscriber has failed: ${log.slice(-2_000)}`);
      return (log.match(/^\{.*\}$/gm) ?? []).map((line) => JSON.parse(line));
    };
  }
}
