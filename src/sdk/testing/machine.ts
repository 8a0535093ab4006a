/** Hosts, and the services on them, as containers. */
import type { StartedTestContainer } from "testcontainers";
import type { ContainerSpec, DockerContainer, Engine } from "./engine.ts";
import type { PlannedMachine, ServiceKind } from "./plan.ts";
import type { ExecResult, Host, Machine } from "./types.ts";

/** A service gives up on a clean stop after 10 s. */
const stopTimeoutSeconds = 15;

export class HostContainer implements Host {
  readonly name: string;
  readonly #address: string;
  readonly #container: StartedTestContainer;

  constructor(name: string, address: string, container: StartedTestContainer) {
    this.name = name;
    this.#address = address;
    this.#container = container;
  }

  getId(): string {
    return this.#container.getId();
  }

  getIpAddress(): string {
    return this.#address;
  }

  getNetworkMode(): string {
    return `container:${this.getId()}`;
  }

  async exec(command: string | readonly string[]): Promise<ExecResult> {
    return await this.#container.exec(typeof command === "string" ? ["sh", "-c", command] : [...command]);
  }

  /** Returns the standard output. Throws if the command fails. */
  async run(command: string): Promise<string> {
    const { exitCode, stdout, output } = await this.exec(command);
    if (exitCode === 0) return stdout;
    throw new Error(`${this.name}: \`${command}\` ended with exit code ${exitCode}: ${output}`);
  }

  /** As "host:port", for this process. */
  publishedEndpoint(): string {
    return `${this.#container.getHost()}:${this.#container.getFirstMappedPort()}`;
  }
}

export interface MachineParts {
  readonly engine: Engine;
  readonly planned: PlannedMachine;
  readonly host: StartedTestContainer;
  readonly serviceSpec: ContainerSpec;
  readonly service: StartedTestContainer;
}

export class MachineContainers extends HostContainer implements Machine {
  readonly service: ServiceKind;
  readonly #engine: Engine;
  #spec: ContainerSpec;
  #started: StartedTestContainer;

  constructor({ engine, planned, host, serviceSpec, service }: MachineParts) {
    super(planned.name, planned.address, host);
    this.service = planned.service;
    this.#engine = engine;
    this.#spec = serviceSpec;
    this.#started = service;
  }

  getServiceId(): string {
    return this.#started.getId();
  }

  async stop(): Promise<number> {
    if ((await this.state()) === "paused") await this.unpause();
    if ((await this.state()) === "running") await this.#docker.stop({ t: stopTimeoutSeconds });
    return (await this.#docker.inspect()).State.ExitCode;
  }

  async kill(): Promise<void> {
    await this.#docker.kill();
    await this.#docker.wait();
  }

  async pause(): Promise<void> {
    await this.#docker.pause();
  }

  async unpause(): Promise<void> {
    await this.#docker.unpause();
  }

  async start(): Promise<void> {
    await this.#docker.start();
  }

  async replace(image: string = this.#spec.image): Promise<void> {
    await this.#engine.provideImage(image);
    await this.stop();
    await this.#docker.remove();
    this.#spec = { ...this.#spec, image };
    this.#started = await this.#engine.start(this.#spec);
  }

  async logs(): Promise<string> {
    return await this.#engine.logs(this.getServiceId());
  }

  async lastLines(): Promise<string> {
    return await this.#engine.lastLines(this.getServiceId());
  }

  /** Docker's word for the state of the service: running, paused or exited. */
  async state(): Promise<string> {
    return (await this.#docker.inspect()).State.Status;
  }

  /** Returns a file of the service's volume. */
  async read(file: string): Promise<string> {
    const { exitCode, stdout, stderr } = await this.#started.exec(["cat", file]);
    if (exitCode === 0) return stdout;
    throw new Error(`${this.name}: ${stderr}`);
  }

  get #docker(): DockerContainer {
    return this.#engine.container(this.getServiceId());
  }
}
