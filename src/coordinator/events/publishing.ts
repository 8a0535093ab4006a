/**
 * Publishes a coordinator's messages on NATS: the streams of remaps, of the audit and of the cluster's members, and the
 * owners of addresses in the stream of flow events.
 */

import type { ExistingStream } from "../../cluster/bus/bus.ts";
import { keepConsumerLimits } from "../../cluster/bus/consumer-limit.ts";
import { serveFlowStream } from "../../cluster/bus/flow-stream.ts";
import type { NatsBus } from "../../cluster/bus/nats.ts";
import { lacksStorage } from "../../cluster/bus/nats-fault.ts";
import { Outbox } from "../../cluster/bus/outbox.ts";
import { newStreamBytesMax } from "../../cluster/bus/stream-sizes.ts";
import { clusterStream } from "../../cluster/membership/events.ts";
import { encodeFlowEventBatch } from "../../cluster/rpc/codec/flow-event-codec.ts";
import { connectionStreamName, connectionSubjects } from "../../core/api/connection-events.ts";
import type { Remap } from "../../core/api/remap.ts";
import type { IpAddress } from "../../core/flow/address.ts";
import { flowStreamName, flowSubject } from "../../core/flow/events.ts";
import { type Layout, shardsOf } from "../../core/flow/layout.ts";
import { abortable } from "../../runtime/abortable.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { Logger } from "../../runtime/log.ts";
import { isAbort, retry } from "../../runtime/retry.ts";
import type { CoordinatorConfig } from "../config.ts";
import type { EndedRemap, EventPublisher, StoredAudit } from "../dependencies.ts";
import { auditStreamName, RemapFeed, remapStreamName } from "./remap-feed.ts";
import { StallEvents } from "./stall-events.ts";
import { unpublishedAudits, unpublishedEnds } from "./unpublished.ts";

const retryInitialMs = 100;
const retryMaxMs = 2_000;
/** JetStream discards repeated messages for this long. */
const duplicateWindowMs = 120_000;
/** Messages about remaps and for the audit are kept for ten years, as long as the streams have room. */
const keptMs = 315_360_000_000;
/** Maximum time that a stopping process waits for its messages to be stored. The next leader publishes the others. */
const drainMs = 3_000;

export interface PublishingOptions {
  readonly config: CoordinatorConfig;
  readonly bus: NatsBus;
  /** The leader's bucket layout of an address. Every shard with flows of the address must learn who owns it. */
  readonly layout: (address: IpAddress) => Layout;
  /** Random id of this process. */
  readonly processId: string;
  readonly metrics: { noteDrop(): void; noteRemap(remap: Remap): void };
  readonly clock: Clock;
  /** Returns a number from 0 to 1. */
  readonly random: () => number;
  readonly log: Logger;
}

export class Publishing {
  readonly feed: RemapFeed;
  readonly #options: PublishingOptions;
  readonly #outbox: Outbox;
  readonly #stalls: StallEvents;
  readonly #end = new AbortController();
  readonly #streamsWithoutRoom = new Set<string>();

  constructor(options: PublishingOptions) {
    const { bus, processId, metrics, clock, log } = options;
    this.#options = options;
    this.#outbox = new Outbox({ bus, onDrop: metrics.noteDrop, clock, log });
    this.feed = new RemapFeed(this.#outbox, processId, clock);
    this.#stalls = new StallEvents(this.#outbox, clock, log);
  }

  get trouble(): string | undefined {
    const [stream] = this.#streamsWithoutRoom;
    return stream && `NATS has no room for ${stream}; restart it with more free space or a higher max_file_store`;
  }

  get port(): EventPublisher {
    const { config, bus, layout, metrics } = this.#options;
    return {
      async owned(address, instance, generation, signal) {
        const body = { kind: "address-owned", address, instance, generation } as const;
        for (const shard of shardsOf(address, layout(address), config.shards)) {
          const data = encodeFlowEventBatch({ instance: "", boot: "", shard, sequence: 0n, body });
          await bus.publish(flowSubject(shard), data, { messageId: `owned ${address} ${generation} ${shard}`, signal });
        }
      },
      remapChanged: (remap, step) => {
        metrics.noteRemap(remap);
        this.feed.changed(remap, step);
        this.#stalls.changed(remap);
      },
      audit: (audit) => this.feed.audit(audit),
      takenOver: (ended, audits, signal) => {
        signal.addEventListener("abort", () => this.feed.endTerm(), { once: true });
        signal.addEventListener("abort", () => this.#stalls.endTerm(), { once: true });
        void this.#catchUp(ended, audits, signal);
      },
    };
  }

  /** Publishes queued messages, creates the stream that trackers ask for, and runs `others`, until {@link end}. */
  async run(others: readonly { run(signal: AbortSignal): Promise<void> }[]): Promise<void> {
    const { bus, log } = this.#options;
    const { signal } = this.#end;
    try {
      await this.#ensureStreams("set", signal);
      const publishers = [this.#outbox, ...others].map((each) => each.run(signal));
      const keepers = [
        this.#afterReconnects(() => this.#ensureStreams("keep", signal), signal),
        this.#keepConnectionStream(signal),
        keepConsumerLimits(bus, log, signal),
      ];
      await Promise.all([...keepers, serveFlowStream(bus, signal), ...publishers]);
    } catch (error) {
      if (!isAbort(error, signal)) throw error;
    }
  }

  async #ensureStreams(existing: ExistingStream, signal: AbortSignal): Promise<void> {
    for (const stream of this.#streams())
      await this.#configure(stream.name, () => this.#options.bus.ensureStream(stream, signal, existing), signal);
  }

  /** Apart from the other streams, so that they work even if NATS has no room for this one. */
  async #keepConnectionStream(signal: AbortSignal): Promise<void> {
    const { bus, config } = this.#options;
    const name = connectionStreamName;
    if (config.connectionEvents === undefined) return;
    if (!config.connectionEvents) return await this.#configure(name, () => bus.deleteStream(name, signal), signal);
    const limits = { ...config.connectionRetention, duplicateWindowMs, replicas: config.store.replicas };
    const stream = { name, subjects: [connectionSubjects], ...limits };
    const ensure = async (): Promise<void> => {
      // Remaps need the stream of flow events. Until that exists, this one is created only if both have room.
      if (!(await bus.hasStream(flowStreamName, signal)))
        await bus.ensureStream({ ...stream, maxBytes: stream.maxBytes + newStreamBytesMax.flows }, signal, "keep");
      await bus.ensureStream(stream, signal);
    };
    await this.#configure(name, ensure, signal);
    await this.#afterReconnects(() => this.#configure(name, ensure, signal), signal);
  }

  async #configure(stream: string, attempt: () => Promise<void>, signal: AbortSignal): Promise<void> {
    const { clock, random, log } = this.#options;
    await retry(attempt, {
      signal,
      initialMs: retryInitialMs,
      maxMs: retryMaxMs,
      clock,
      random,
      onError: (error) => {
        if (lacksStorage(error)) this.#streamsWithoutRoom.add(stream);
        log.warn({ error, stream }, "could not create a stream; retrying");
      },
    });
    this.#streamsWithoutRoom.delete(stream);
  }

  /** Creates missing streams after each new connection, because NATS may come back without its data. */
  async #afterReconnects(restore: () => Promise<void>, signal: AbortSignal): Promise<never> {
    let reconnected = Promise.withResolvers<void>();
    using _status = this.#options.bus.onStatus((connected) => connected && reconnected.resolve());
    for (;;) {
      await abortable(reconnected.promise, signal);
      reconnected = Promise.withResolvers();
      await restore();
    }
  }

  /** Publishes what is still queued, as far as time allows, and stops. */
  async end(): Promise<void> {
    await this.#outbox.drained(this.#options.clock.timeout(drainMs));
    const { waiting } = this.#outbox;
    if (waiting > 0)
      this.#options.log.warn(
        { waiting, drainMs },
        "stopping with unpublished messages; the next leader publishes them",
      );
    this.#end.abort(new Error("the coordinator is stopping"));
  }

  async #catchUp(ended: readonly EndedRemap[], audits: readonly StoredAudit[], signal: AbortSignal): Promise<void> {
    const { bus, clock, random, log } = this.#options;
    try {
      await retry(
        async () => {
          const missedEnds = await unpublishedEnds(bus, ended, signal);
          const missedAudits = await unpublishedAudits(bus, audits, signal);
          for (const { remap, step } of missedEnds) this.feed.changed(remap, step);
          for (const audit of missedAudits) this.feed.audit(audit);
          if (missedEnds.length + missedAudits.length === 0) return;
          const figures = { remaps: missedEnds.length, audits: missedAudits.length };
          log.info(figures, "publishing what an earlier leader stored but did not publish");
        },
        {
          signal,
          initialMs: retryInitialMs,
          maxMs: retryMaxMs,
          clock,
          random,
          onError: (error) => log.debug({ error }, "could not read the streams; retrying"),
        },
      );
    } catch (error) {
      if (!isAbort(error, signal))
        log.error({ error }, "could not publish what an earlier leader stored but did not publish");
    }
  }

  #streams() {
    const { streamBytesMax, replicas } = this.#options.config.store;
    const size = (bytes: number) => ({
      maxBytes: streamBytesMax ?? bytes,
      keepsMaxBytes: streamBytesMax === undefined,
    });
    const limits = { maxAgeMs: keptMs, duplicateWindowMs, replicas };
    return [
      { name: remapStreamName, subjects: ["baton.remaps.*"], ...limits, ...size(newStreamBytesMax.remaps) },
      { name: auditStreamName, subjects: ["baton.audit.*"], ...limits, ...size(newStreamBytesMax.audit) },
      { ...clusterStream, replicas },
    ];
  }
}
