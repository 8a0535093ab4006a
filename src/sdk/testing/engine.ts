/** Creates the networks, volumes and containers of one cluster through testcontainers, and removes them. */
import { randomBytes } from "node:crypto";
import {
  type ContainerRuntimeClient,
  GenericContainer,
  getContainerRuntimeClient,
  getReaper,
  ImageName,
  LABEL_TESTCONTAINERS_SESSION_ID,
  type StartedTestContainer,
  Wait,
} from "testcontainers";
import { retry } from "../../runtime/retry.ts";
import { networksWithin } from "./plan.ts";

type Docker = ContainerRuntimeClient["container"]["dockerode"];
export type DockerContainer = ReturnType<Docker["getContainer"]>;

export interface Network {
  readonly name: string;
  readonly prefix: string;
}

export interface ContainerSpec {
  readonly image: string;
  readonly name: string;
  /** Replaces the image's entry point. */
  readonly command: readonly string[];
  readonly user: "root" | "baton";
  readonly capabilities?: readonly string[];
  readonly environment?: Readonly<Record<string, string>>;
  /** Names of volumes by their directory. */
  readonly volumes?: Readonly<Record<string, string>>;
  /** A host with its addresses, or the network mode of a container without any. */
  readonly network: HostNetwork | string;
  /** /proc/sys is writable. */
  readonly setsSysctls?: boolean;
  /** Starting it waits for its end, and fails unless the exit code is 0. */
  readonly runsOnce?: boolean;
}

export interface HostNetwork {
  readonly hostname: string;
  readonly network: Network;
  readonly address: string;
  readonly publishedPort?: number;
}

const clusterLabel = "baton.cluster";
/** Another cluster may take a prefix in the moment in which it is free. */
const networkAttempts = 10;
const headerBytes = 8;
const linesInError = 20;

export class Engine implements AsyncDisposable {
  readonly #client: ContainerRuntimeClient;
  readonly #id = `baton-${randomBytes(4).toString("hex")}`;
  /** What has these labels is removed with the cluster. */
  readonly labels: Record<string, string>;
  #freePrefixes: string[] = [];

  private constructor(client: ContainerRuntimeClient, sessionId: string) {
    this.#client = client;
    // By the second label, Ryuk removes what a killed process has left behind.
    this.labels = { [clusterLabel]: this.#id, [LABEL_TESTCONTAINERS_SESSION_ID]: sessionId };
  }

  static async connect(): Promise<Engine> {
    const client = await getContainerRuntimeClient();
    return new Engine(client, (await getReaper(client)).sessionId);
  }

  /** Where this process reaches published ports. */
  get host(): string {
    return this.#client.info.containerRuntime.host;
  }

  container(id: string): DockerContainer {
    return this.#docker.getContainer(id);
  }

  /** Fixed addresses need a network that was created with a prefix. */
  async createNetwork(role: string, signal: AbortSignal): Promise<Network> {
    const options = { Name: `${this.#id}-${role}`, Labels: this.labels };
    const create = async (): Promise<Network> => {
      if (this.#freePrefixes.length === 0) this.#freePrefixes = [...networksWithin(await this.#freePrefix())];
      const prefix = this.#freePrefixes.shift() ?? "";
      await this.#docker.createNetwork({ ...options, IPAM: { Driver: "default", Config: [{ Subnet: prefix }] } });
      return { name: options.Name, prefix };
    };
    return await retry(create, { signal, attempts: networkAttempts, initialMs: 50, maxMs: 500, onError: () => {} });
  }

  /** A trial network shows which prefix Docker has free. An internal one needs fewer firewall rules. */
  async #freePrefix(): Promise<string> {
    const trial = await this.#docker.createNetwork({ Name: `${this.#id}-trial`, Labels: this.labels, Internal: true });
    const { IPAM } = await trial.inspect();
    await trial.remove();
    return IPAM?.Config?.find(({ Subnet }) => Subnet?.includes("."))?.Subnet ?? "";
  }

  async createVolume(name: string): Promise<void> {
    await this.#docker.createVolume({ Name: `${this.#id}-${name}`, Labels: this.labels });
  }

  async connect(container: StartedTestContainer, { name }: Network, address: string): Promise<void> {
    const EndpointConfig = { IPAMConfig: { IPv4Address: address } };
    await this.#docker.getNetwork(name).connect({ Container: container.getId(), EndpointConfig });
  }

  /** Pulls the image if the engine lacks it. */
  async provideImage(image: string): Promise<void> {
    await this.#client.image.pull(ImageName.fromString(image));
  }

  async start(spec: ContainerSpec): Promise<StartedTestContainer> {
    const container = await new SpecifiedContainer(spec, this.#id).withLabels(this.labels).start();
    if (spec.runsOnce !== true) return container;
    const { StatusCode } = await this.container(container.getId()).wait();
    if (StatusCode === 0) return container;
    throw new Error(`${spec.name} ended with exit code ${StatusCode}:\n${await this.lastLines(container.getId())}`);
  }

  async logs(id: string, tail?: number): Promise<string> {
    const options = { stdout: true, stderr: true, follow: false, ...(tail !== undefined && { tail }) } as const;
    const output: unknown = await this.container(id).logs(options);
    // The library parses an output that is a single line of JSON.
    return Buffer.isBuffer(output) ? withoutHeaders(output).replaceAll("\r\n", "\n") : `${JSON.stringify(output)}\n`;
  }

  async lastLines(id: string): Promise<string> {
    return await this.logs(id, linesInError);
  }

  /** Finds everything by its label, also a container whose start has failed. */
  async [Symbol.asyncDispose](): Promise<void> {
    const filters = { label: [`${clusterLabel}=${this.#id}`] };
    const containers = await this.#docker.listContainers({ all: true, filters });
    await this.#releaseGuests(containers.map(({ Id }) => Id));
    await allSettled(containers.map(({ Id }) => this.container(Id).remove({ force: true, v: true }).catch(unlessGone)));
    const networks = await this.#docker.listNetworks({ filters });
    const { Volumes } = await this.#docker.listVolumes({ filters });
    await allSettled([
      ...networks.map(({ Id }) => this.#docker.getNetwork(Id).remove()),
      ...(Volumes ?? []).map(({ Name }) => this.#docker.getVolume(Name).remove()),
    ]);
  }

  /**
   * Ends the containers that a test has started on the hosts by itself, and disconnects those in the networks. They are not
   * removed, because the test may still call their `stop()`.
   */
  async #releaseGuests(own: readonly string[]): Promise<void> {
    const others = (await this.#docker.listContainers()).filter(({ Id }) => !own.includes(Id));
    for (const { Id, HostConfig, NetworkSettings } of others) {
      if (own.some((host) => HostConfig.NetworkMode === `container:${host}`))
        await this.container(Id).kill().catch(unlessGone);
      for (const name of Object.keys(NetworkSettings.Networks).filter((one) => one.startsWith(`${this.#id}-`)))
        await this.#docker.getNetwork(name).disconnect({ Container: Id, Force: true }).catch(unlessGone);
    }
  }

  get #docker(): Docker {
    return this.#client.container.dockerode;
  }
}

/** Docker answers 404 or 409 if the container has ended, or if somebody else removes it. */
function unlessGone(error: { readonly statusCode?: number }): void {
  if (error.statusCode !== 404 && error.statusCode !== 409) throw error;
}

/** Unless a container has a terminal, each part of its output begins with the stream's number, three zeros and a length. */
function withoutHeaders(output: Buffer): string {
  const parts: Buffer[] = [];
  let rest = output;
  while (rest.length >= headerBytes && rest.readUIntBE(1, 3) === 0) {
    const end = headerBytes + rest.readUInt32BE(4);
    parts.push(rest.subarray(headerBytes, end));
    rest = rest.subarray(end);
  }
  return Buffer.concat([...parts, rest]).toString();
}

/** Like Promise.all, but throws only when all have ended, so that nothing is created during the cleanup. */
export async function allSettled<T>(promises: readonly Promise<T>[]): Promise<T[]> {
  await Promise.allSettled(promises);
  return await Promise.all(promises);
}

/** Sets the options for which testcontainers has no methods. */
class SpecifiedContainer extends GenericContainer {
  constructor(spec: ContainerSpec, clusterId: string) {
    super(spec.image);
    const { network, capabilities = [], volumes = {} } = spec;
    this.withName(`${clusterId}-${spec.name}`)
      .withEntrypoint([...spec.command])
      .withUser(spec.user)
      .withEnvironment({ ...spec.environment })
      .withDroppedCapabilities("ALL")
      .withAddedCapabilities(...capabilities)
      .withNetworkMode(typeof network === "string" ? network : network.network.name)
      // The cluster waits for all of its parts together.
      .withWaitStrategy(Wait.forAll([]));
    this.createOpts.Tty = true;
    this.createOpts.Healthcheck = { Test: ["NONE"] };
    this.hostConfig.Init = true;
    this.hostConfig.Binds = Object.entries(volumes).map(([directory, name]) => `${clusterId}-${name}:${directory}`);
    if (spec.setsSysctls === true) {
      this.hostConfig.ReadonlyPaths = ["/proc/bus", "/proc/fs", "/proc/irq", "/proc/sysrq-trigger"];
      // Docker's default profile forbids writing to /proc/sys/net.
      this.withSecurityOpt("apparmor=unconfined");
    }
    if (typeof network === "string") return;
    this.withHostname(network.hostname);
    if (network.publishedPort !== undefined) this.withExposedPorts(network.publishedPort);
    const endpoint = { IPAMConfig: { IPv4Address: network.address } };
    this.createOpts.NetworkingConfig = { EndpointsConfig: { [network.network.name]: endpoint } };
  }
}
