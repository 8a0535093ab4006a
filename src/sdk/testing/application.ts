/** Runs a container of the user in the network of an instance. */
import { isIP } from "node:net";
import { type BoundPorts, type GenericContainer, Wait, type WaitStrategy } from "testcontainers";
import { abortable } from "../../runtime/abortable.ts";
import { waitFor } from "../../runtime/retry.ts";
import type { DockerContainer, Engine } from "./engine.ts";
import type { Forwarder } from "./forwarding/forwarder.ts";
import type { Destination } from "./forwarding/tunnel.ts";
import type { HostContainer } from "./machine.ts";
import type { Application } from "./types.ts";

export interface Placement {
  readonly engine: Engine;
  readonly forwarder: Forwarder;
  readonly instance: HostContainer;
  readonly signal: AbortSignal;
}

/** As in testcontainers. */
const defaultTimeoutMs = 60_000;
const pollMs = 200;

export async function startApplication<Started>(application: Application<Started>, place: Placement): Promise<Started> {
  const { engine, instance } = place;
  // testcontainers has no methods that read or remove these options.
  const container = application as unknown as GenericContainer;
  const exposed = Object.keys(container["createOpts"].ExposedPorts ?? {});
  // Docker refuses them for a container in the network of another one.
  container["exposedPorts"] = [];
  container["networkAliases"] = [];
  container["createOpts"].ExposedPorts = {};
  container["createOpts"].Hostname = "";
  container["hostConfig"].PortBindings = {};
  await addHostNames(instance, container["hostConfig"].ExtraHosts ?? []);
  container["hostConfig"].ExtraHosts = [];
  container
    .withNetworkMode(instance.getNetworkMode())
    .withLabels(engine.labels)
    .withWaitStrategy(new OnInstance(place, exposed, container["waitStrategy"]));
  return await application.start();
}

/**
 * A container in the network of an instance has that instance's /etc/hosts. `entries`: such as "db:10.0.0.5". They replace earlier
 * ones with the same names.
 */
async function addHostNames(instance: HostContainer, entries: readonly string[]): Promise<void> {
  if (entries.length === 0) return;
  const added = entries.map((entry) => {
    const [, name, address = ""] = /^([^\s:#]+):(.*)$/.exec(entry) ?? [];
    if (name !== undefined && isIP(address) !== 0) return { name, line: `${address}\t${name}\n` };
    const expected = "a name and an IP address, such as that of a container in the network getFabricName()";
    throw new RangeError(`withExtraHosts needs ${expected}, not ${entry}`);
  });
  const present = (await instance.run("cat /etc/hosts")).split(/(?<=\n)/);
  const kept = present.filter((line) => !added.some(({ name }) => line.endsWith(`\t${name}\n`)));
  const content = [...kept, ...added.map(({ line }) => line)].join("");
  const { exitCode, output } = await instance.exec(["sh", "-c", 'printf %s "$0" >/etc/hosts', content]);
  if (exitCode !== 0) throw new Error(`${instance.name}: the names of withExtraHosts can't be added: ${output}`);
}

/** Forwards the exposed ports in place of Docker, and then waits for the container. */
class OnInstance implements WaitStrategy {
  readonly #place: Placement;
  readonly #ports: readonly Destination[];
  readonly #chosen: WaitStrategy | undefined;
  #timeoutMs: number | undefined;

  /** `exposed`: such as "80/tcp". `chosen`: the user's strategy. */
  constructor(place: Placement, exposed: readonly string[], chosen: WaitStrategy | undefined) {
    this.#place = place;
    this.#chosen = chosen;
    this.#ports = exposed.map((text) => ({
      protocol: /udp$/i.test(text) ? "udp" : "tcp",
      address: place.instance.getIpAddress(),
      port: Number.parseInt(text, 10),
    }));
  }

  async waitUntilReady(container: DockerContainer, bound: BoundPorts, startTime?: Date): Promise<void> {
    const { engine, forwarder, instance, signal } = this.#place;
    try {
      for (const to of this.#ports)
        bound.setBinding(to.port, (await forwarder.forward(instance, to)).port, to.protocol);
      const hasHealthCheck = (await container.inspect()).State.Health !== undefined;
      const strategy = this.#chosen ?? (hasHealthCheck ? Wait.forHealthCheck() : undefined);
      if (this.#timeoutMs !== undefined) strategy?.withStartupTimeout(this.#timeoutMs);
      if (strategy === undefined) for (const to of this.#ports) await this.#untilListening(container, to);
      else await abortable(strategy.waitUntilReady(container, bound, startTime), signal);
    } catch (cause) {
      const reason = cause instanceof Error ? cause.message : String(cause);
      const lines = await engine.lastLines(container.id).catch(() => "");
      throw new Error(`the application on ${instance.name} is not ready: ${reason}. Its last lines:\n${lines}`, {
        cause,
      });
    }
  }

  withStartupTimeout(timeoutMs: number): this {
    this.#timeoutMs = timeoutMs;
    return this;
  }

  isStartupTimeoutSet(): boolean {
    return this.#timeoutMs !== undefined;
  }

  getStartupTimeout(): number {
    return this.#timeoutMs ?? this.#chosen?.getStartupTimeout() ?? defaultTimeoutMs;
  }

  /** Asks the host, because the application's image may have no shell. */
  async #untilListening(container: DockerContainer, { protocol, port }: Destination): Promise<void> {
    const { instance, signal } = this.#place;
    const listens = async (): Promise<boolean> => {
      const { Running, ExitCode } = (await container.inspect()).State;
      if (!Running) throw new Error(`it ended with exit code ${ExitCode}`);
      const filter = `sport = :${port} and not src 127.0.0.0/8 and not src [::1]`;
      return (await instance.run(`ss --no-header --numeric --listening --${protocol} '${filter}'`)) !== "";
    };
    const what = `a listener at 0.0.0.0:${port} (${protocol})`;
    await waitFor(listens, { what, signal, timeoutMs: this.getStartupTimeout(), intervalMs: pollMs });
  }
}
