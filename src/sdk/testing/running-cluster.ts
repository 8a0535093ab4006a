/** A started cluster. types.ts documents its methods. */

import { BatonClient } from "../../cluster/rpc/client/baton-client.ts";
import { afterChange } from "../../cluster/rpc/client/in-doubt.ts";
import type { CallOptions } from "../../cluster/rpc/client/leader-calls.ts";
import { count, listOf, required, text } from "../../cluster/rpc/options/values.ts";
import type { Remap } from "../../core/api/remap.ts";
import { BatonEvents } from "../events/subscription.ts";
import { startApplication } from "./application.ts";
import { allSettled, type Engine } from "./engine.ts";
import { Forwarder } from "./forwarding/forwarder.ts";
import type { HostContainer, MachineContainers } from "./machine.ts";
import { forwardOptions, readOption, remapOptions, waitOptions } from "./options.ts";
import { cutBetween } from "./partition.ts";
import { type ClusterPlan, checkPublicPort, type ServiceKind } from "./plan.ts";
import { leaderSeesAll, serviceIsReady, together, untilPassed } from "./readiness.ts";
import type {
  Application,
  ForwardedPort,
  ForwardOptions,
  Host,
  Machine,
  Partition,
  RemapOptions,
  StartedBatonCluster,
} from "./types.ts";

export interface ClusterParts {
  readonly engine: Engine;
  readonly plan: ClusterPlan;
  readonly machines: readonly MachineContainers[];
  readonly outsideHost: HostContainer;
  readonly fabricName: string;
  readonly identityFile: string;
  readonly startupTimeoutMs: number;
}

export class RunningCluster implements StartedBatonCluster {
  readonly #parts: ClusterParts;
  readonly #resources: AsyncDisposableStack;
  readonly #client: BatonClient;
  readonly #forwarder: Forwarder;
  readonly #stopped = new AbortController();

  /** Takes over `resources`. */
  constructor(parts: ClusterParts, resources: AsyncDisposableStack) {
    this.#parts = parts;
    this.#resources = resources;
    this.#client = resources.use(new BatonClient(this.getEndpoint(), { identity: parts.identityFile }));
    this.#forwarder = resources.use(new Forwarder(parts.engine, this.#stopped.signal));
  }

  getEndpoint(): string {
    return this.#published("coordinator").join(",");
  }

  getNatsUrl(): string {
    return this.#published("nats")
      .map((endpoint) => `nats://${endpoint}`)
      .join(",");
  }

  getIdentityFile(): string {
    return this.#parts.identityFile;
  }

  getClient(): BatonClient {
    return this.#client;
  }

  async getEvents(): Promise<BatonEvents> {
    return this.#resources.use(await BatonEvents.connect(this.getNatsUrl(), { identity: this.getIdentityFile() }));
  }

  getInstance(name: string): Machine {
    return named(name, "instance", this.#running("agent"));
  }

  getMachine(name: string): Machine {
    return named(name, "host", this.#parts.machines);
  }

  getMachines(): readonly Machine[] {
    return this.#parts.machines;
  }

  getOutsideHost(): Host {
    return this.#parts.outsideHost;
  }

  getFabricName(): string {
    return this.#parts.fabricName;
  }

  async forwardPort(address: string, givenPort: number, options: ForwardOptions = {}): Promise<ForwardedPort> {
    const { protocol = "tcp" } = readOption(forwardOptions, options);
    const port = readOption(required(count), givenPort, "port");
    checkPublicPort(this.#parts.plan, address, port);
    return await this.#forwarder.forward(this.#parts.outsideHost, { protocol, address, port });
  }

  async runOnInstances<Started>(
    describe: (instance: Machine) => Application<Started> | Promise<Application<Started>>,
  ): Promise<Readonly<Record<string, Started>>> {
    const usage = "runOnInstances needs a function that returns a new container each time, and does not start it";
    if (typeof describe !== "function") throw new TypeError(usage);
    const instances = new Map<Application<Started>, MachineContainers>();
    for (const instance of this.#running("agent")) {
      const application = await describe(instance);
      if (typeof application?.withNetworkMode !== "function" || instances.has(application)) throw new TypeError(usage);
      instances.set(application, instance);
    }
    const place = { engine: this.#parts.engine, forwarder: this.#forwarder, signal: this.#stopped.signal };
    place.signal.throwIfAborted();
    const starts = [...instances].map(
      async ([application, instance]) =>
        [instance.name, await startApplication(application, { ...place, instance })] as const,
    );
    // A container that is created during the cleanup would stay.
    this.#resources.defer(async () => void (await Promise.allSettled(starts)));
    return Object.fromEntries(await allSettled(starts));
  }

  async remap(address: string, target: string, options: RemapOptions = {}): Promise<Remap> {
    const { policy = {}, wait = "draining", ...call } = readOption(remapOptions, options);
    await this.#forwarder.untilOpened(call.signal);
    const { id } = await this.#client.createRemap({ address, target, policy }, call);
    return await afterChange(async () => {
      const remap = await this.#client.waitForRemap(id, wait, call);
      if (remap.phase !== "aborted") return remap;
      const reason = remap.error?.message ?? remap.outcome;
      throw new Error(`the remap of ${address} to ${target} aborted: ${reason}`, { cause: remap });
    });
  }

  async partition(names: readonly string[], others?: readonly string[]): Promise<Partition> {
    const { machines } = this.#parts;
    const group = (field: string, given: unknown): MachineContainers[] | undefined => {
      const listed = readOption(listOf(text), given, field);
      return listed && [...new Set(listed)].map((name) => named(name, "host", machines));
    };
    const one = group("names", names) ?? [];
    const rest = machines.filter((machine) => !one.includes(machine));
    const other = group("others", others) ?? rest;
    if (one.length === 0 || other.length === 0 || other.some((machine) => one.includes(machine)))
      throw new RangeError("a partition needs two groups that are not empty and have no host in common");
    const cut = await cutBetween(one, other);
    const heal = async (): Promise<void> => {
      if (!this.#resources.disposed) await cut.heal();
    };
    return { heal, [Symbol.asyncDispose]: heal };
  }

  async waitUntilReady(options: CallOptions = {}): Promise<void> {
    const { machines, startupTimeoutMs } = this.#parts;
    const { timeoutMs = startupTimeoutMs, signal = new AbortController().signal } = readOption(waitOptions, options);
    const checks = [together(machines.map(serviceIsReady)), leaderSeesAll(this.#client, machines, [])];
    await untilPassed(checks, { timeoutMs, signal });
  }

  async stop(): Promise<void> {
    this.#stopped.abort(new Error("the cluster has stopped"));
    await this.#resources.disposeAsync();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.stop();
  }

  #running(kind: ServiceKind): readonly MachineContainers[] {
    return this.#parts.machines.filter(({ service }) => service === kind);
  }

  #published(kind: "nats" | "coordinator"): readonly string[] {
    return this.#running(kind).map((machine) => machine.publishedEndpoint());
  }
}

function named(name: string, what: string, machines: readonly MachineContainers[]): MachineContainers {
  const found = machines.find((machine) => machine.name === name);
  if (found !== undefined) return found;
  throw new RangeError(`the cluster has no ${what} ${name}, but ${machines.map((one) => one.name).join(", ")}`);
}
