/** A service learns the cluster's servers: from the answers to GetTrust, and between those from a watch. */

import type { Logger } from "../../../runtime/log.ts";
import { byKind, type ClusterEndpoints } from "../../authority/endpoint-memory.ts";
import { AuthorityServiceClient } from "../../gen/baton/v1/authority.ts";
import type { KnownEndpoints } from "../known-endpoints.ts";
import { dial, unary } from "./client.ts";
import type { Failover } from "./failover.ts";

const askDeadlineMs = 2_000;

export interface LearnerOptions {
  readonly saved: KnownEndpoints;
  readonly coordinators: Failover;
  readonly log: Logger;
}

export class EndpointLearner implements AsyncDisposable {
  readonly #options: LearnerOptions;
  readonly #end = new AbortController();
  #watching: Promise<void> | undefined;
  #isUnsaved = false;

  constructor(options: LearnerOptions) {
    this.#options = options;
  }

  /** `told` is undefined if the coordinator's version tells no endpoints. It has no watch either. */
  take(told: ClusterEndpoints | undefined): void {
    if (told === undefined) return;
    this.#learn(told);
    this.#watching ??= this.#watch().finally(() => {
      this.#watching = undefined;
    });
  }

  /** Learns what any of these coordinators knows. */
  async askAll(endpoints: readonly string[], signal: AbortSignal): Promise<void> {
    const answers = await Promise.all(
      endpoints.map(async (endpoint) => {
        const client = dial(AuthorityServiceClient, endpoint);
        const asked = unary(client, "getTrust", {}, { signal, deadlineMs: askDeadlineMs });
        return (await asked.catch(() => undefined).finally(() => client.close()))?.endpoints ?? [];
      }),
    );
    const told = answers.flat();
    if (told.length > 0) this.#learn(byKind((kind) => told.flatMap((one) => one[kind])));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#end.abort();
    await this.#watching;
  }

  async #watch(): Promise<void> {
    const terms = { signal: this.#end.signal, resumable: false };
    try {
      for await (const told of this.#options.coordinators.stream(AuthorityServiceClient, "watchEndpoints", {}, terms))
        this.#learn(told);
    } catch {
      // The next answer to GetTrust begins a new watch.
    }
  }

  #learn(told: ClusterEndpoints): void {
    const { saved, log } = this.#options;
    const known = (): ClusterEndpoints => byKind((kind) => saved.all(kind).toSorted());
    const before = JSON.stringify(known());
    saved.learn(told, Date.now());
    if (JSON.stringify(known()) !== before) log.info(known(), "learnt the cluster's servers");
    try {
      saved.save();
      this.#isUnsaved = false;
    } catch (error) {
      if (!this.#isUnsaved) log.warn({ error }, "could not save the cluster's servers: a restart would forget them");
      this.#isUnsaved = true;
    }
  }
}
