/** A secure lab of both families, with a client that logs its connections and a durable subscriber outside. */
import { type ChildProcess, spawn } from "node:child_process";
import { statSync } from "node:fs";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { expect } from "vitest";
import { runCommand } from "../../../services/lab/command.ts";
import { batonProgram } from "../../../services/lab/program-kind.ts";
import { runFileIn } from "../../../src/agent/connections/run-file.ts";
import type { ConnectionEvent, ConnectionGap } from "../../../src/core/api/connection-events.ts";
import { killed } from "../../support/killed.ts";
import { Actor } from "../kernel/actor.ts";
import { addressesOf, until } from "../lab-fixture.ts";
import { OperatedLab, withinMs } from "../operated-lab.ts";
import { differences } from "./compare.ts";
import type { Logged, TrafficCalls } from "./traffic.script.ts";

export const addresses: readonly string[] = [addressesOf.ipv4.publicAddress, addressesOf.ipv6.publicAddress];

export interface Outcome {
  readonly log: readonly Logged[];
  readonly events: readonly ConnectionEvent[];
  readonly gaps: readonly ConnectionGap[];
}

export class LoggedLab implements AsyncDisposable {
  readonly lab: OperatedLab;
  readonly client: Actor<TrafficCalls>;
  /** With the variables of `baton lab env`. */
  readonly env: NodeJS.ProcessEnv;
  readonly #resources: AsyncDisposableStack;
  readonly #ids = new Set<string>();
  readonly #events: ConnectionEvent[] = [];
  #subscriber: ChildProcess | undefined;
  /** Ids that the subscriber has got more than once. */
  readonly repeated = new Set<string>();

  private constructor(lab: OperatedLab, client: Actor<TrafficCalls>, exports: string, resources: AsyncDisposableStack) {
    this.lab = lab;
    this.client = client;
    const variables = [...exports.matchAll(/^export (\w+)=(.*)$/gm)].map(([, name, value]) => [name, value]);
    this.env = { ...process.env, ...Object.fromEntries(variables) };
    this.#resources = resources;
    resources.defer(() => this.killSubscriber());
    this.startSubscriber();
  }

  static async start(theme: string): Promise<LoggedLab> {
    await using resources = new AsyncDisposableStack();
    const options = { family: "dual", secure: true, trackers: 2, coordinators: 2 } as const;
    const lab = resources.use(await OperatedLab.start(theme, options));
    const script = "../connection-log/traffic.script.ts";
    const actorAt = async (host: string): Promise<Actor<TrafficCalls>> =>
      resources.use(await Actor.start<TrafficCalls>({ name: lab.fixture.namespace(host) }, script));
    for (const name of ["vm-a", "vm-b"]) await (await actorAt(name)).call("serve", name);
    const exports = await runCommand(batonProgram, ["lab", "env", "--name", lab.fixture.lab.plan.options.name]);
    return new LoggedLab(lab, await actorAt("client1"), exports, resources.move());
  }

  startSubscriber(): void {
    const script = join(import.meta.dirname, "subscriber.script.ts");
    const child = spawn(process.execPath, [script], { env: this.env, stdio: ["ignore", "pipe", "inherit"] });
    this.#subscriber = child;
    createInterface(child.stdout).on("line", (line) => {
      const event = JSON.parse(line) as ConnectionEvent;
      if (this.#ids.has(event.id)) this.repeated.add(event.id);
      else this.#events.push(event);
      this.#ids.add(event.id);
    });
  }

  killSubscriber(): Promise<void> {
    return killed(this.#subscriber);
  }

  /** Waits until the client has ended so many further connections. */
  async pass(count: number): Promise<void> {
    const wanted = (await this.client.call("ended")) + count;
    await until(`${count} connections`, 5 * withinMs, async () => (await this.client.call("ended")) >= wanted);
  }

  /** Waits until the subscriber has an event of this moment or later. */
  async caughtUp(): Promise<void> {
    const now = new Date().toISOString();
    await until("a new event", withinMs, () => (this.#events.at(-1)?.at ?? "") >= now);
  }

  /** Waits until the agent has recorded that its events are complete up to this moment, which it returns. */
  async checkpoint(instance: string): Promise<string> {
    const now = new Date();
    const file = runFileIn(this.lab.fixture.lab.directory.data(instance));
    await until(`a checkpoint of ${instance}`, withinMs, () => statSync(file).mtime > now);
    return now.toISOString();
  }

  /** Moves both addresses, and keeps some connections open during `drain`. Returns the ids of the remaps. */
  async move(target: string, drain: () => Promise<void>): Promise<readonly string[]> {
    const { lab, client } = this;
    await client.call("hold", "kept", addresses);
    const remaps = await lab.calls.createRemaps({
      remaps: addresses.map((address) => ({ address, target, policy: { lingerMs: 200 } })),
    });
    for (const { id } of remaps) await lab.remapWhere(id, "draining", ({ phase }) => phase === "draining");
    await drain();
    await client.call("release", "kept");
    for (const { id } of remaps) await lab.remapWhere(id, "completed", ({ phase }) => phase === "completed");
    return remaps.map(({ id }) => id);
  }

  /** Stops the client, and expects the events since the last comparison to match its log. */
  async compare(): Promise<Outcome> {
    const { log, failures } = await this.client.call("stop");
    const areEqual = (): boolean => differences(log, this.#events).length === 0;
    // The assertion below shows the differences.
    await until("all events", withinMs, areEqual).catch(() => undefined);
    const events = this.#events.splice(0);
    const gaps = events.filter((event) => event.event === "gap");
    const found = differences(log, events);
    const about = `${found.length} differences, ${log.length} connections, ${events.length} events, gaps ${JSON.stringify(gaps)}`;
    expect([...failures, ...found].slice(0, 10), about).toEqual([]);
    return { log, events, gaps };
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#resources.disposeAsync();
  }
}
