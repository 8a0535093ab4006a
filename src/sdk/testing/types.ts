/** What a test can do with a started cluster. These types do not depend on those of testcontainers. */

import type { BatonClient } from "../../cluster/rpc/client/baton-client.ts";
import type { CallOptions } from "../../cluster/rpc/client/leader-calls.ts";
import type { RemapGoal } from "../../core/api/goal.ts";
import type { RemapPolicy } from "../../core/api/policy.ts";
import type { Remap } from "../../core/api/remap.ts";
import type { BatonEvents } from "../events/subscription.ts";

export interface ExecResult {
  readonly exitCode: number;
  readonly stdout: string;
  readonly stderr: string;
  /** Both streams, in the order of arrival. */
  readonly output: string;
}

/** A container that stands for a host: it has the addresses, the routes, the kernel's rules and the connections. */
export interface Host {
  readonly name: string;
  /** Id of the container. */
  getId(): string;
  getIpAddress(): string;
  /** For `withNetworkMode` of another container, which then runs on this host. */
  getNetworkMode(): string;
  /** Runs a command as root. The host has `baton`, `node`, `curl`, `ip` and `nft`. */
  exec(command: string | readonly string[]): Promise<ExecResult>;
}

/** A host with a service in a second container. The methods below affect the service, and leave the host running. */
export interface Machine extends Host {
  readonly service: "nats" | "tracker" | "coordinator" | "gateway" | "agent";
  /** Id of the service's container. */
  getServiceId(): string;
  /** Sends SIGTERM, and resolves with the exit code. */
  stop(): Promise<number>;
  /** Sends SIGKILL, and resolves when the service has ended. */
  kill(): Promise<void>;
  /** Freezes the service. The kernel still accepts its connections. */
  pause(): Promise<void>;
  unpause(): Promise<void>;
  /** Starts a stopped or killed service. It may need others to become ready: see `waitUntilReady` of the cluster. */
  start(): Promise<void>;
  /** Stops the service, removes its container, and starts a new one with the same volume. Default: the same image. */
  replace(image?: string): Promise<void>;
  /** What the service's present container has printed. */
  logs(): Promise<string>;
}

export interface Partition extends AsyncDisposable {
  heal(): Promise<void>;
}

/** A `GenericContainer` of testcontainers, or the container of one of its modules, before its start. */
export interface Application<Started> {
  withNetworkMode(mode: string): unknown;
  start(): Promise<Started>;
}

export interface ForwardOptions {
  /** Default: `tcp`. */
  readonly protocol?: "tcp" | "udp";
}

/** A port of this process. The cluster closes it when it stops. */
export interface ForwardedPort extends Disposable {
  readonly host: string;
  readonly port: number;
  /** Ends the port's connections too. */
  close(): void;
}

export interface RemapOptions extends CallOptions {
  readonly policy?: Partial<RemapPolicy>;
  /** `draining`, the default: until new connections go to the target. `completed`: until the old ones have ended. */
  readonly wait?: RemapGoal;
}

/** Release it with `await using` or `stop()`. */
export interface StartedBatonCluster extends AsyncDisposable {
  /** The coordinators, separated by commas, as this process reaches them. They require `getIdentityFile()`. */
  getEndpoint(): string;
  /** The NATS servers, separated by commas, as this process reaches them. They require `getIdentityFile()`. */
  getNatsUrl(): string;
  /** File with the identity of an administrator, for the option `identity` and for BATON_IDENTITY. */
  getIdentityFile(): string;
  /** The cluster closes this client. */
  getClient(): BatonClient;
  /** Opens a connection to NATS, which the cluster closes. */
  getEvents(): Promise<BatonEvents>;
  getInstance(name: string): Machine;
  /** An instance, or `nats-1`, `tracker-1`, `coordinator-1`, `gateway-1` and so on. */
  getMachine(name: string): Machine;
  getMachines(): readonly Machine[];
  /** The host `client`, which reaches the public addresses through the gateway. */
  getOutsideHost(): Host;
  /** Name of the Docker network between the machines. */
  getFabricName(): string;
  /** Opens a local port whose connections go through the outside host to a public address. Ends and resets pass in both directions. */
  forwardPort(address: string, port: number, options?: ForwardOptions): Promise<ForwardedPort>;
  /**
   * Runs a container on each instance, and waits until all are ready. `describe` must return a new container each time. Resolves
   * with the started containers by the instance's name. `stop()` removes them.
   */
  runOnInstances<Started>(
    describe: (instance: Machine) => Application<Started> | Promise<Application<Started>>,
  ): Promise<Readonly<Record<string, Started>>>;
  /** Moves a public address to an instance. Throws if the remap is refused or aborts. */
  remap(address: string, target: string, options?: RemapOptions): Promise<Remap>;
  /** Drops all packets between two groups of machines. Default of `others`: all that are not in `names`. */
  partition(names: readonly string[], others?: readonly string[]): Promise<Partition>;
  /** Resolves when the cluster is as ready as after `start()`. Throws with the reasons after the startup timeout. */
  waitUntilReady(options?: CallOptions): Promise<void>;
  /** Removes all containers, networks, volumes and files. */
  stop(): Promise<void>;
}
