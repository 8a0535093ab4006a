/** A lab with a client of its coordinators, and ways to break its services and its network. */

import { appendFileSync } from "node:fs";
import { expect } from "vitest";
import { runCommand } from "../../services/lab/command.ts";
import { admin, outsideEndpoints } from "../../services/lab/config-files.ts";
import { hostOf, serviceOf, setCut, untilReady } from "../../services/lab/lab.ts";
import type { LabOptions } from "../../services/lab/options.ts";
import type { Service } from "../../services/lab/plan.ts";
import { killService, serviceState, startService } from "../../services/lab/services.ts";
import type { Client } from "../../services/lab/traffic/driver.ts";
import { BatonClient } from "../../src/cluster/rpc/client/baton-client.ts";
import type { Remap } from "../../src/core/api/remap.ts";
import { LabFixture, until } from "./lab-fixture.ts";

export const withinMs = 60_000;

export class OperatedLab implements AsyncDisposable {
  readonly fixture: LabFixture;
  readonly calls: BatonClient;
  readonly address: string;
  #groups = 0;

  constructor(fixture: LabFixture) {
    const { plan, directory } = fixture.lab;
    this.fixture = fixture;
    this.calls = new BatonClient(outsideEndpoints(plan, directory), { requestedBy: "test" });
    this.address = fixture.publicAddress;
  }

  static async start(theme: string, options: Partial<LabOptions> = {}, environment = {}): Promise<OperatedLab> {
    return new OperatedLab(await LabFixture.start(theme, options, environment));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.calls.close();
    await this.fixture[Symbol.asyncDispose]();
  }

  /** Runs a command that must succeed, and returns its last object. */
  async baton<T = { id: string }>(...args: readonly string[]): Promise<T> {
    const result = await this.fixture.baton(...args);
    if (result.code !== 0) throw new Error(await this.fixture.explain(result));
    return result.json.at(-1) as T;
  }

  async holder(address = this.address): Promise<string | undefined> {
    return (await this.calls.listAddresses()).find((view) => view.address === address)?.instance;
  }

  async remapWhere(id: string, what: string, condition: (remap: Remap) => unknown): Promise<Remap> {
    let last: Remap | undefined;
    try {
      for await (last of this.calls.watchRemap(id, { timeoutMs: withinMs })) if (condition(last)) return last;
    } catch {
      // The error below says more.
    }
    const text = JSON.stringify({ ...last, samples: [] }, (_, value) =>
      typeof value === "bigint" ? `${value}` : value,
    );
    throw new Error(`never ${what}: ${text}\n${this.fixture.logs()}`);
  }

  /** The newest remap of the address, once there is one that `isNew`. */
  async nextRemap(isNew: (remap: Remap) => boolean): Promise<Remap> {
    let found: Remap | undefined;
    await until("a new remap", withinMs, async () => {
      found = (await this.calls.listRemaps({ address: this.address })).find(isNew);
      return found !== undefined;
    }).catch((error: unknown) => {
      throw new Error(`${error}\n${this.fixture.logs()}`);
    });
    return found as Remap;
  }

  /** Opens idle connections, none of which may fail. Returns their group, and their number at each server. */
  async open(client: Client, count: number, more: { readonly from?: string; readonly to?: string } = {}) {
    const group = `group-${++this.#groups}`;
    const [kind] = await client.open({ group, kind: "echo", to: this.address, count, ...more });
    expect(kind?.failures).toEqual({});
    return { group, servers: kind?.servers ?? {} };
  }

  #serviceAt(host: string): Service {
    const { lab } = this.fixture;
    return lab.plan.services.find((service) => service.host === host) ?? serviceOf(lab, host);
  }

  /** Kills the service of the host with SIGKILL. */
  async kill(host: string): Promise<void> {
    await killService(this.fixture.lab, this.#serviceAt(host), AbortSignal.timeout(withinMs));
  }

  async restart(host: string): Promise<void> {
    const { lab } = this.fixture;
    if (serviceState(lab, this.#serviceAt(host)) === "running") await this.kill(host);
    startService(lab, this.#serviceAt(host));
    await untilReady(lab, [this.#serviceAt(host)], AbortSignal.timeout(2 * withinMs));
  }

  /** Gives the agent the check `healthy`, which passes while its host has no device `sick`. */
  async addCheck(instance: string): Promise<void> {
    const check = { name: "healthy", command: ["sh", "-c", "! ip link show sick"] };
    await this.configure(instance, `checks: [${JSON.stringify(check)}]`);
  }

  /** Adds a line to the agent's configuration, and restarts it. */
  async configure(instance: string, line: string): Promise<void> {
    appendFileSync(this.fixture.lab.directory.config(this.#serviceAt(instance).name), `${line}\n`);
    await this.restart(instance);
    await this.connected(instance);
  }

  async connected(instance: string): Promise<void> {
    const isConnected = async () =>
      (await this.calls.listInstances()).some((one) => one.name === instance && one.connected);
    await until(`${instance} is connected`, withinMs, isConnected);
  }

  async setSick(instance: string, isSick: boolean): Promise<void> {
    await this.fixture.exec(instance, "ip", "link", ...(isSick ? ["add", "sick", "type", "bridge"] : ["del", "sick"]));
  }

  cut(one: string, other: string, isCut: boolean): Promise<void> {
    const { lab } = this.fixture;
    return setCut(lab, hostOf(lab, one), hostOf(lab, other), isCut);
  }

  setCable(host: string, state: "up" | "down"): Promise<void> {
    return setCable(this.fixture, host, state);
  }

  /** The host of the coordinator that leads. */
  async leader(): Promise<string> {
    for (const { name, role } of this.fixture.lab.plan.hosts) {
      if (role !== "coordinator") continue;
      const metrics = await this.fixture.exec(name, "curl", "-s", "--noproxy", "*", `${admin.listen}/metrics`);
      if (/^baton_leading\S* 1$/m.test(metrics)) return name;
    }
    throw new Error("no coordinator leads");
  }

  /** Gives the address standbys, and waits until each witness has had answers of the holder. */
  async guard(standbys: string, witness: string, ...more: readonly string[]): Promise<void> {
    await this.baton("addresses", "set", this.address, "--standby", standbys, ...more);
    await untilWatching(this.fixture, witness);
  }
}

/** Takes the host's ports from their switch, or puts them back. */
export async function setCable({ lab }: LabFixture, host: string, state: "up" | "down"): Promise<void> {
  for (const { port } of hostOf(lab, host).cables)
    await runCommand("ip", ["-n", lab.plan.fabricNamespace, "link", "set", port, state]);
}

/** Takes the clients' port of a host with `hosts: "real"` out of its VLAN, until disposed. The port keeps its carrier. */
export async function isolate({ lab }: LabFixture, host: string): Promise<AsyncDisposable> {
  const ip = (...args: string[]) => runCommand("ip", ["-n", lab.plan.fabricNamespace, ...args]);
  const [{ master }] = JSON.parse(await ip("-j", "link", "show", `u-${host}`));
  await ip("link", "set", `u-${host}`, "nomaster");
  return { [Symbol.asyncDispose]: async () => void (await ip("link", "set", `u-${host}`, "master", master)) };
}

/** Waits until the witness of a failover has had answers to its echo requests. */
export async function untilWatching(fixture: LabFixture, witness: string): Promise<void> {
  const replies = async (): Promise<number> => {
    const counters = await fixture.exec(witness, "nstat", "-asz", "IcmpInEchoReps", "Icmp6InEchoReplies");
    return [...counters.matchAll(/ +(\d+) /g)].reduce((sum, [, count]) => sum + Number(count), 0);
  };
  const before = await replies();
  await until("answers to echo requests", withinMs, async () => (await replies()) >= before + 20);
}
