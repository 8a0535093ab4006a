/** Opens the key-value bucket of the cluster, and knows why it can't be used. */
import type { KvBucket } from "../../src/cluster/bus/kv.ts";
import type { NatsBus } from "../../src/cluster/bus/nats.ts";
import { NatsKvBucket } from "../../src/cluster/bus/nats-kv.ts";
import { natsUpgradeAdvice } from "../../src/cluster/bus/nats-program.ts";
import { keepsCopiesEqual, replicationVersionMin } from "../../src/cluster/bus/nats-version.ts";
import type { CoordinatorConfig } from "../../src/coordinator/config.ts";
import type { Logger } from "../../src/runtime/log.ts";
import { retry } from "../../src/runtime/retry.ts";

const retryInitialMs = 100;
const retryMaxMs = 2_000;

export class Store {
  readonly #config: CoordinatorConfig;
  readonly #bus: NatsBus;
  readonly #log: Logger;
  #bucket: NatsKvBucket | undefined;
  #fault: string | undefined;
  /** Version of nats-server that a warning has named. */
  #warnedOf: string | undefined;

  constructor(config: CoordinatorConfig, bus: NatsBus, log: Logger) {
    this.#config = config;
    this.#bus = bus;
    this.#log = log;
  }

  /** Why the store can't be used; undefined if no fault is known. */
  get trouble(): string | undefined {
    return this.#bus.trouble ?? this.#fault;
  }

  get isOutOfStorage(): boolean {
    return this.#bucket?.isOutOfStorage === true;
  }

  /** Retries until the bucket is open or the signal aborts. A lasting fault is logged once. */
  async open(signal: AbortSignal): Promise<KvBucket> {
    const bucket = await retry(
      async () => {
        const connection = await this.#bus.connection(signal);
        this.#checkVersion(connection.info?.version ?? "unknown");
        return await NatsKvBucket.open(connection, this.#config.store.replicas);
      },
      { signal, initialMs: retryInitialMs, maxMs: retryMaxMs, onError: (error) => this.#noteFault(error) },
    );
    this.#fault = undefined;
    this.#bucket = bucket;
    return bucket;
  }

  #checkVersion(version: string): void {
    if (this.#config.store.replicas === 1 || keepsCopiesEqual(version) || version === this.#warnedOf) return;
    this.#warnedOf = version;
    this.#log.warn(
      { version },
      `the copies of a replicated store can drift apart with this nats-server: use ${replicationVersionMin} or newer; ${natsUpgradeAdvice}`,
    );
  }

  #noteFault(error: unknown): void {
    const fault = error instanceof Error ? error.message : String(error);
    if (fault !== this.#fault) this.#log.warn({ error }, "could not open the store; trying again");
    this.#fault = fault;
  }
}
