/**
 * A separate lab for each suite, which is always removed at the end. Tests control baton as a user would, with
 * `bin/baton`, and check its traffic with services/lab/traffic.
 */

import { runCommand } from "../../services/lab/command.ts";
import { type BatonResult, type RemapJson, runBaton } from "../../services/lab/demo/baton.ts";
import type { OpenLab } from "../../services/lab/directory.ts";
import { labAddresses } from "../../services/lab/foreign/addresses.ts";
import { createLab, hostOf, removeLab, serviceOf } from "../../services/lab/lab.ts";
import { defaultOptions, type LabOptions } from "../../services/lab/options.ts";
import { serviceNice } from "../../services/lab/program-kind.ts";
import { logExcerpt } from "../../services/lab/services.ts";
import { Client, startServer } from "../../services/lab/traffic/driver.ts";
import { until } from "../support/until.ts";

export const publicAddress = "203.0.113.10";
export const clientAddress = "198.51.100.2";
export const privateOf = { "vm-a": "10.77.0.11", "vm-b": "10.77.0.112" } as const;

/** The same addresses for each family. */
export const addressesOf = {
  ipv4: { publicAddress, clientAddress, privateOf },
  ipv6: {
    publicAddress: "2001:db8:f::10",
    clientAddress: "2001:db8:c::2",
    privateOf: { "vm-a": "fd77::11", "vm-b": "fd77::112" },
  },
} as const;

const startTimeoutMs = 240_000;
const commandTimeoutMs = 60_000;
const cleanUpTimeoutMs = 30_000;

export class LabFixture implements AsyncDisposable {
  readonly lab: OpenLab;
  readonly #cleanUp: AsyncDisposableStack;
  readonly #servers: AsyncDisposable[] = [];

  private constructor(lab: OpenLab, cleanUp: AsyncDisposableStack) {
    this.lab = lab;
    this.#cleanUp = cleanUp;
  }

  /**
   * Starts a lab with test servers on all instances. `theme`: letters that no other suite uses. `environment`:
   * additional environment variables of all services.
   */
  static async start(
    theme: string,
    options: Partial<LabOptions> = {},
    environment: NodeJS.ProcessEnv = {},
  ): Promise<LabFixture> {
    const name = `baton-t-${theme}`;
    await removeLab(name, AbortSignal.timeout(cleanUpTimeoutMs));
    await using cleanUp = new AsyncDisposableStack();
    cleanUp.defer(async () => {
      await removeLab(name, AbortSignal.timeout(cleanUpTimeoutMs));
    });
    const wanted = { ...defaultOptions, instances: 2, trackers: 1, ...options, name };
    const lab = await withEnvironment(environment, () =>
      createLab(wanted, () => undefined, AbortSignal.timeout(startTimeoutMs)),
    );
    const fixture = new LabFixture(lab, cleanUp.move());
    for (const host of lab.plan.hosts) if (host.role === "instance") await fixture.server(host.name);
    return fixture;
  }

  /** The address that {@link remap} moves. */
  get publicAddress(): string {
    return labAddresses(this.lab.plan)[0]?.address ?? publicAddress;
  }

  namespace(host: string): string {
    return hostOf(this.lab, host).namespace;
  }

  /** Starts a test server that sends the host's name as its greeting. */
  async server(host: string): Promise<void> {
    this.#servers.push(this.#cleanUp.use(await startServer(this.#withPriority(host), host)));
  }

  /** For a suite with servers of its own. The test servers have TCP and UDP ports. */
  async stopServers(): Promise<void> {
    for (const server of this.#servers.splice(0)) await server[Symbol.asyncDispose]();
  }

  client(host = "client1"): Client {
    return this.#cleanUp.use(new Client(this.#withPriority(host)));
  }

  inside(host: string): string[] {
    return ["ip", "netns", "exec", this.namespace(host)];
  }

  /** Tests judge by what these programs see, so other work on the machine must not delay them. */
  #withPriority(host: string): string[] {
    return ["nice", "-n", String(serviceNice), ...this.inside(host)];
  }

  exec(host: string, ...command: readonly string[]): Promise<string> {
    const [program = "", ...args] = [...this.inside(host), ...command];
    return runCommand(program, args);
  }

  nft(host: string, ruleset: string): Promise<string> {
    return this.exec(host, "nft", ruleset);
  }

  baton(...args: readonly string[]): Promise<BatonResult> {
    return runBaton(this.lab, args, { signal: AbortSignal.timeout(commandTimeoutMs) });
  }

  /** Starts a remap of the public address, and waits for the given phase. Throws if the command fails. */
  async remap(to: string, wait: "draining" | "completed" | "no", ...more: readonly string[]): Promise<RemapJson> {
    const waiting = wait === "no" ? [] : ["--wait", wait];
    const linger = more.includes("--linger") ? [] : ["--linger", "200ms"];
    const result = await this.baton("remap", this.publicAddress, "--to", to, "--yes", ...linger, ...waiting, ...more);
    if (result.code !== 0) throw new Error(await this.explain(result));
    return result.json.at(-1) as RemapJson;
  }

  async show(id: string): Promise<RemapJson> {
    const result = await this.baton("remaps", "show", id);
    if (result.code !== 0) throw new Error(await this.explain(result));
    return result.json.at(-1) as RemapJson;
  }

  /** Waits until `condition` holds for the remap. Fails if the remap ends first, or after `withinMs`. */
  async follow(id: string, condition: (remap: RemapJson) => boolean, withinMs = 30_000): Promise<RemapJson> {
    const over = new AbortController();
    let latest: RemapJson | undefined;
    let found: RemapJson | undefined;
    const onJson = (value: unknown) => {
      latest = value as RemapJson;
      if (found !== undefined || !condition(latest)) return;
      found = latest;
      over.abort();
    };
    const signal = AbortSignal.any([over.signal, AbortSignal.timeout(withinMs)]);
    const ended = await runBaton(this.lab, ["remaps", "watch", id], { signal, onJson }).catch(() => undefined);
    if (found !== undefined) return found;
    const why = ended === undefined ? `not within ${withinMs} ms` : `it ended: ${ended.stderr}`;
    throw new Error(`remap ${id}: ${why}; it is ${JSON.stringify(latest)}\n${this.logs()}`);
  }

  /** The last lines of all services' logs, to explain a failure. */
  logs(): string {
    return this.lab.plan.services
      .map((service) => `--- ${service.name}\n${logExcerpt(this.lab, serviceOf(this.lab, service.name))}`)
      .join("\n");
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#cleanUp.disposeAsync();
  }

  async explain(result: BatonResult): Promise<string> {
    return `exit code ${result.code}: ${result.stderr} ${JSON.stringify(result.json.at(-1))}\n${this.logs()}`;
  }
}

/** Runs `act` with additional environment variables, because services inherit this process's environment. */
async function withEnvironment<T>(environment: NodeJS.ProcessEnv, act: () => Promise<T>): Promise<T> {
  const before = Object.keys(environment).map((name) => [name, process.env[name]] as const);
  Object.assign(process.env, environment);
  try {
    return await act();
  } finally {
    for (const [name, value] of before)
      if (value === undefined) delete process.env[name];
      else process.env[name] = value;
  }
}

export { until };
