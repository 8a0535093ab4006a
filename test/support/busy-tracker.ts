/** Keeps a tracker at a given load with look-ups of unknown flows, which do not depend on the shards that it holds. */

import { TrackerServiceClient } from "../../src/cluster/gen/baton/v1/tracker.ts";
import { dial, unary } from "../../src/cluster/rpc/client/client.ts";
import { flowKeyToProto } from "../../src/cluster/rpc/codec/flow-codec.ts";
import type { FlowKey } from "../../src/core/flow/flow.ts";
import { sleep } from "../../src/runtime/retry.ts";
import type { TrackerProcess } from "./tracker-process.ts";

const deadlineMs = 10_000;
const measureEveryMs = 500;
/** The measured load follows within about five seconds. With larger steps, the load would oscillate. */
const stepMax = 1.1;
const pauseMinMs = 0.25;
const pauseMaxMs = 1_000;

export class BusyTracker {
  /** Target load, from 0 to 1. */
  wanted: number;
  /** Load that the tracker measures. The load that it publishes follows with hysteresis, at most twice a minute. */
  load = 0;
  readonly #tracker: TrackerProcess;
  #pauseMs = 20;

  constructor(tracker: TrackerProcess, wanted: number) {
    this.#tracker = tracker;
    this.wanted = wanted;
  }

  /** Throws if the tracker does not answer. */
  async run(keys: readonly FlowKey[], stop: AbortSignal): Promise<void> {
    await Promise.all([this.#ask(keys, stop), this.#measure(stop)]);
  }

  async #ask(keys: readonly FlowKey[], stop: AbortSignal): Promise<void> {
    const client = dial(TrackerServiceClient, this.#tracker.socket);
    const request = { keys: keys.map(flowKeyToProto), columns: undefined, atLeast: [], layouts: [] };
    const { signal } = new AbortController();
    let owedMs = 0;
    while (!stop.aborted) {
      await unary(client, "lookupFlows", request, { signal, deadlineMs });
      owedMs += this.#pauseMs;
      const pauseMs = Math.trunc(owedMs);
      owedMs -= pauseMs;
      if (pauseMs > 0) await sleep(pauseMs, stop).catch(() => undefined);
    }
    client.close();
  }

  async #measure(stop: AbortSignal): Promise<void> {
    while (!stop.aborted) {
      this.load = await this.#tracker.metric("baton_gossip_load");
      const step = Math.min(stepMax, Math.max(1 / stepMax, this.load / this.wanted));
      this.#pauseMs = Math.min(pauseMaxMs, Math.max(pauseMinMs, this.#pauseMs * step));
      await sleep(measureEveryMs, stop).catch(() => undefined);
    }
  }
}
