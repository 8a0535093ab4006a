/**
 * Finds the connections that the agent's last run left without a `closed`.
 *
 * This run's first snapshot replaces what the trackers have. So its flow events wait for their answer, but only briefly, and
 * never if a remap waits for them. If the answer comes too late, the retained events take its place.
 */
import { eventsOf, lastBatch } from "../../cluster/bus/connection-history.ts";
import type { NatsBus } from "../../cluster/bus/nats.ts";
import type { StoredMessage } from "../../cluster/bus/nats-streams.ts";
import {
  type ConnectionSources,
  type TrackedFlows,
  trackedFlows,
  unclosedConnections,
} from "../../cluster/rpc/client/unclosed-connections.ts";
import { connectionSubject } from "../../core/api/connection-events.ts";
import type { UnclosedConnection } from "../../core/connections/unclosed.ts";
import type { IpAddress } from "../../core/flow/address.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { Run } from "./run-file.ts";

export interface LastRunParts extends ConnectionSources {
  readonly bus: ConnectionSources["bus"] & Pick<NatsBus, "connection">;
  readonly instance: string;
  readonly clock: Clock;
}

/** Where the last run's events of an address end. */
export interface RunEnd {
  readonly address: IpAddress;
  readonly last: StoredMessage | undefined;
  readonly completeUntilMs: number;
}

const holdMsMax = 2_000;
const nothing: TrackedFlows = { flows: [], isComplete: false };

export class LastRun {
  readonly saved: Run | undefined;
  readonly #parts: LastRunParts;
  readonly #startedAtMs: number;
  readonly #tracked = new Map<IpAddress, TrackedFlows>();
  #hold: PromiseWithResolvers<void> | undefined;

  constructor(parts: LastRunParts, saved: Run | undefined) {
    this.#parts = parts;
    this.saved = saved;
    this.#startedAtMs = parts.clock.nowMs();
    if (saved?.isRecovered) this.#hold = Promise.withResolvers();
  }

  /** Flow events wait for this. */
  get hold(): Promise<void> | undefined {
    return this.#hold?.promise;
  }

  release(): void {
    this.#hold?.resolve();
    this.#hold = undefined;
  }

  /** Throws only the abort reason. */
  async askTrackers(signal: AbortSignal): Promise<void> {
    const { bus, instance, clock } = this.#parts;
    if (!this.saved?.isRecovered) return;
    const ask = async (address: IpAddress): Promise<void> => {
      const { flows, isComplete } = await trackedFlows(this.#parts, { instance, address }, signal);
      const isInTime = this.#hold !== undefined;
      const earlier = isInTime ? flows : flows.filter(({ openedAtMs }) => openedAtMs < this.#startedAtMs);
      this.#tracked.set(address, { flows: earlier, isComplete: isComplete && isInTime });
    };
    try {
      await bus.connection(signal);
      using _limit = clock.after(holdMsMax, () => this.release());
      await Promise.all(this.saved.addresses.map(ask));
    } finally {
      this.release();
    }
  }

  /** Call it before this run publishes an event. Empty if there was no earlier run. Throws BusError. */
  async ends(present: readonly IpAddress[], signal: AbortSignal): Promise<RunEnd[]> {
    const { bus, instance } = this.#parts;
    const ends: RunEnd[] = [];
    for (const address of new Set([...present, ...(this.saved?.addresses ?? [])])) {
      const last = await lastBatch(bus, connectionSubject(address, instance), signal);
      const lastAt = last && eventsOf(last)[0]?.at;
      const completeUntilMs = this.saved?.completeUntilMs ?? (lastAt === undefined ? undefined : Date.parse(lastAt));
      if (completeUntilMs !== undefined) ends.push({ address, last, completeUntilMs });
    }
    return ends;
  }

  /** Call it after {@link askTrackers}. Throws BusError. */
  async unclosed(end: RunEnd, signal: AbortSignal): Promise<UnclosedConnection[]> {
    const { bus, instance } = this.#parts;
    const found = await unclosedConnections(
      bus,
      { ...end, instance },
      this.#tracked.get(end.address) ?? nothing,
      signal,
    );
    this.#tracked.delete(end.address);
    return found;
  }
}
