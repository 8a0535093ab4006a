/**
 * Publishes a coordinator's messages on NATS: the streams of remaps, of the audit and of the cluster's members, and the
 * owners of addresses in the stream of flow events.
 */

import type { ExistingStream, StreamConfig } from "../../cluster/bus/bus.ts";
import { keepConsumerLimits } from "../../cluster/bus/consumer-limit.ts";
import { serveFlowStream } from "../../cluster/bus/flow-stream.ts";
import type { NatsBus } from "../../cluster/bus/nats.ts";
import { lacksStorage } from "../../cluster/bus/nats-fault.ts";
import { Outbox, type OutgoingMessage } from "../../cluster/bus/outbox.ts";
import { newStreamBytesMax } from "../../cluster/bus/stream-sizes.ts";
import { clusterStream } from "../../cluster/membership/events.ts";
import { encodeFlowEventBatch } from "../../cluster/rpc/codec/flow-event-codec.ts";
import { connectionStreamName } from "../../core/api/connection-events.ts";
import type { Remap } from "../../core/api/remap.ts";
import type { IpAddress } from "../../core/flow/address.ts";
import { flowSubject } from "../../core/flow/events.ts";
import { type Layout, shardsOf } from "../../core/flow/layout.ts";
import { abortable } from "../../runtime/abortable.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { Logger } from "../../runtime/log.ts";
import { isAbort, retry } from "../../runtime/retry.ts";
import type { CoordinatorConfig } from "../config.ts";
import type { EventPublisher } from "../dependencies.ts";
import { HistoryKeeper, type HistoryOptions } from "./history-keeper.ts";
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
  readonly store: HistoryOptions["store"];
  readonly metrics: { noteDrop(): void; noteRemap(remap: Remap): void };
  readonly clock: Clock;
  /** Returns a number from 0 to 1. */
  readonly random: () => number;
  readonly log: Logger;
}

interface Publisher {
  run(signal: AbortSignal): Promise<void>;
}

/** Each stream has its own queue, so that one without room holds back no other. */
interface Outlet {
  readonly stream: StreamConfig;
  readonly outbox: Outbox;
}

export class Publishing {
  readonly feed: RemapFeed;
  readonly #options: PublishingOptions;
  readonly #outlets: readonly Outlet[];
  readonly #stalls: StallEvents;
  readonly #end = new AbortController();
  readonly #streamsWithoutRoom = new Set<string>();

  constructor(options: PublishingOptions) {
    const { bus, processId, metrics, clock, log } = options;
    this.#options = options;
    const newOutbox = (): Outbox => new Outbox({ bus, onDrop: metrics.noteDrop, clock, log });
    this.#outlets = this.#streams().map((stream) => ({ stream, outbox: newOutbox() }));
    const outboxes = { push: (message: OutgoingMessage) => this.#outboxOf(message.subject)?.push(message) };
    this.feed = new RemapFeed(outboxes, processId, clock);
    this.#stalls = new StallEvents(outboxes, clock, log);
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
        const { feed } = this;
        const ends = () => unpublishedEnds(bus, ended, signal);
        void this.#catchUp("remaps", ends, ({ remap, step }) => feed.changed(remap, step), signal);
        const actions = () => unpublishedAudits(bus, audits, signal);
        void this.#catchUp("audits", actions, (audit) => feed.audit(audit), signal);
      },
    };
  }

  /**
   * Keeps the streams, publishes queued messages, and creates the stream that trackers ask for, until {@link end}.
   * `members` starts when the stream of the cluster's events exists.
   */
  async run({ members, lost }: Readonly<Record<"members" | "lost", Publisher>>): Promise<void> {
    const { bus, log } = this.#options;
    const { signal } = this.#end;
    try {
      await Promise.all([
        ...this.#outlets.map((outlet) =>
          this.#runOutlet(outlet, outlet.stream.name === clusterStream.name ? members : undefined, signal),
        ),
        this.#keepHistory(signal),
        lost.run(signal),
        keepConsumerLimits(bus, log, signal),
        serveFlowStream(bus, signal),
      ]);
    } catch (error) {
      if (!isAbort(error, signal)) throw error;
    }
  }

  #outboxOf(subject: string): Outbox | undefined {
    const pattern = `${subject.split(".", 2).join(".")}.*`;
    return this.#outlets.find(({ stream }) => stream.subjects.includes(pattern))?.outbox;
  }

  /** A stream that has no room for a higher limit keeps the old one, and still takes messages. */
  async #runOutlet({ stream, outbox }: Outlet, other: Publisher | undefined, signal: AbortSignal): Promise<void> {
    const ensure = (existing: ExistingStream): Promise<void> =>
      this.#configure(stream.name, () => this.#options.bus.ensureStream(stream, signal, existing), signal);
    await ensure("keep");
    const keeping = ensure("set").then(() => this.#afterReconnects(() => ensure("keep"), signal));
    await Promise.all([keeping, outbox.run(signal), other?.run(signal)]);
  }

  async #keepHistory(signal: AbortSignal): Promise<void> {
    const { bus, config } = this.#options;
    const name = connectionStreamName;
    if (config.connectionEvents === false)
      return await this.#configure(name, () => bus.deleteStream(name, signal), signal);
    const keeper = new HistoryKeeper(this.#options);
    const ensure = (): Promise<void> => this.#configure(name, () => keeper.ensure(signal), signal);
    const keeping = config.connectionEvents && ensure().then(() => this.#afterReconnects(ensure, signal));
    await Promise.all([keeping, keeper.run(signal)]);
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
    const limit = this.#options.clock.timeout(drainMs);
    await Promise.all(this.#outlets.map(({ outbox }) => outbox.drained(limit)));
    const waiting = this.#outlets.reduce((sum, { outbox }) => sum + outbox.waiting, 0);
    if (waiting > 0)
      this.#options.log.warn(
        { waiting, drainMs },
        "stopping with unpublished messages; the next leader publishes them",
      );
    this.#end.abort(new Error("the coordinator is stopping"));
  }

  async #catchUp<T>(
    kind: string,
    find: () => Promise<readonly T[]>,
    publish: (missed: T) => void,
    signal: AbortSignal,
  ): Promise<void> {
    const { clock, random, log } = this.#options;
    try {
      await retry(
        async () => {
          const missed = await find();
          for (const each of missed) publish(each);
          if (missed.length > 0)
            log.info({ [kind]: missed.length }, "publishing what an earlier leader stored but did not publish");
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

  #streams(): readonly StreamConfig[] {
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
