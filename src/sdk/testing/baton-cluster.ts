/** Describes a cluster in containers, and starts it. */
import { required, text, timeLimit, count as wholeNumber } from "../../cluster/rpc/options/values.ts";
import { readOption, startOptions } from "./options.ts";
import { checkedSpec } from "./plan.ts";
import type { StartedBatonCluster } from "./types.ts";

const defaultStartupTimeoutMs = 120_000;

/** By default: one NATS server, one tracker, one coordinator, one gateway, and the instances vm-a and vm-b. */
export class BatonCluster {
  readonly #image: string | undefined;
  readonly #addresses: { address: string; instance: string }[] = [];
  #natsServers = 1;
  #trackers = 1;
  #coordinators = 1;
  #instances: readonly string[] = ["vm-a", "vm-b"];
  #hasDemoApplication = false;
  #startupTimeoutMs = defaultStartupTimeoutMs;

  /** `image`: built from baton's Dockerfile, of the same version as this package. Default: that of {@link buildImage}. */
  constructor(image?: string) {
    this.#image = readOption(text, image, "image") || undefined;
  }

  /** Builds baton's image from this package, unless Docker has it already. Returns its name. */
  static async buildImage(options: { readonly signal?: AbortSignal } = {}): Promise<string> {
    const { signal } = readOption(startOptions, options);
    await loadTestcontainers();
    const { provideOwnImage } = await import("./image.ts");
    return await provideOwnImage(signal ?? new AbortController().signal);
  }

  withNatsServers(count: 1 | 3 | 5): this {
    this.#natsServers = readOption(required(wholeNumber), count, "natsServers");
    return this;
  }

  /** 1 to 16. */
  withTrackers(count: number): this {
    this.#trackers = readOption(required(wholeNumber), count, "trackers");
    return this;
  }

  /** 1 to 5. */
  withCoordinators(count: number): this {
    this.#coordinators = readOption(required(wholeNumber), count, "coordinators");
    return this;
  }

  /** 1 to 16 names. */
  withInstances(...names: readonly string[]): this {
    this.#instances = names;
    return this;
  }

  /** Maps a public IPv4 address to an instance. Up to 7 addresses. */
  withAddress(address: string, instance: string): this {
    this.#addresses.push({ address, instance });
    return this;
  }

  /** Runs a server on every instance that answers with the instance's name: at port 8080 for `/whoami`, for example. */
  withDemoApplication(): this {
    this.#hasDemoApplication = true;
    return this;
  }

  /** How long the services may take to become ready. Default: two minutes. */
  withStartupTimeout(timeoutMs: number): this {
    this.#startupTimeoutMs = readOption(timeLimit, timeoutMs, "timeoutMs") ?? defaultStartupTimeoutMs;
    return this;
  }

  /** Resolves when the public addresses are reachable and can move. Removes what it has created if it fails. */
  async start(options: { readonly signal?: AbortSignal } = {}): Promise<StartedBatonCluster> {
    const { signal = new AbortController().signal } = readOption(startOptions, options);
    const spec = checkedSpec({
      natsServers: this.#natsServers,
      trackers: this.#trackers,
      coordinators: this.#coordinators,
      instances: this.#instances,
      addresses: this.#addresses,
    });
    await loadTestcontainers();
    const { startCluster } = await import("./start-cluster.ts");
    return await startCluster(spec, {
      image: this.#image ?? (await BatonCluster.buildImage({ signal })),
      hasDemoApplication: this.#hasDemoApplication,
      startupTimeoutMs: this.#startupTimeoutMs,
      signal,
    });
  }
}

/** The module loads without that package, so that a suite can skip its tests of a cluster where the package can't run. */
async function loadTestcontainers(): Promise<void> {
  try {
    await import("testcontainers");
  } catch (cause) {
    throw new Error(`baton/testing can't load the package testcontainers: install its version 12 (${cause})`, {
      cause,
    });
  }
}
