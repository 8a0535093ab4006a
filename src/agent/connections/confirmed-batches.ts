/**
 * Finds the connection events that NATS has lost after it confirmed them: by a restore, a power cut or a deleted folder (SPEC T17).
 *
 * A stream loses only its end. So if it still has the agent's newest batch, it has all earlier ones. The agent reads that batch
 * back and compares its content, because other hosts use the lost sequences again.
 */
import { crc32 } from "node:zlib";
import { eventsOf, lastBatch } from "../../cluster/bus/connection-history.ts";
import type { NatsBus } from "../../cluster/bus/nats.ts";
import { connectionStreamName, connectionSubject } from "../../core/api/connection-events.ts";
import type { IpAddress } from "../../core/flow/address.ts";

/** The last batch of an address that NATS has confirmed. */
export interface ConfirmedBatch {
  readonly address: IpAddress;
  readonly sequence: number;
  readonly checksum: number;
  /** The time of the address's first event. */
  readonly sinceMs: number;
}

export interface EventLoss {
  readonly address: IpAddress;
  readonly fromMs: number;
}

export type ConfirmingBus = Pick<NatsBus, "storedMessage" | "streamRange">;

/** An event may be published this much later than events with a later time, because it waits for the kernel's counts. */
const disorderMs = 5_000;

export class ConfirmedBatches {
  readonly #bus: ConfirmingBus;
  readonly #instance: string;
  readonly #batches: Map<IpAddress, ConfirmedBatch>;
  /** Undefined once the stream is known to lack it. */
  #newest: ConfirmedBatch | undefined;

  /** `saved`: {@link all} of the agent's last run. */
  constructor(bus: ConfirmingBus, instance: string, saved: readonly ConfirmedBatch[] = []) {
    this.#bus = bus;
    this.#instance = instance;
    this.#batches = new Map(saved.map((batch) => [batch.address, batch]));
    this.#newest = saved.at(-1);
  }

  /** Oldest first. Includes the addresses that have left this instance, until NATS removes their events as old. */
  get all(): ConfirmedBatch[] {
    return [...this.#batches.values()];
  }

  /** 0 if there is no batch to check. */
  get newestSequence(): number {
    return this.#newest?.sequence ?? 0;
  }

  add(address: IpAddress, sequence: number, data: Uint8Array, nowMs: number): void {
    const sinceMs = this.#batches.get(address)?.sinceMs ?? Math.min(nowMs, ...timesIn(data));
    this.#newest = { address, sequence, checksum: crc32(data), sinceMs };
    this.#batches.delete(address);
    this.#batches.set(address, this.#newest);
  }

  /** `unlisted`: the sequence of a batch that is stored, and not added yet. Throws BusError. */
  async findLosses(signal: AbortSignal, unlisted?: number): Promise<EventLoss[]> {
    if (this.#newest === undefined) return [];
    const isIntact = await this.#isStored(this.#newest, signal);
    if (isIntact && this.#batches.size === 1) return [];
    const { first } = await this.#bus.streamRange(connectionStreamName, signal);
    // Readers report the events that NATS has removed as old (T7).
    for (const { address, sequence } of this.all) if (sequence < first) this.#batches.delete(address);
    const losses: EventLoss[] = [];
    for (const batch of isIntact ? [] : this.all)
      if (!(await this.#isStored(batch, signal)))
        losses.push({ address: batch.address, fromMs: await this.#completeUntilMs(batch, unlisted, signal) });
    if (!isIntact) this.#newest = undefined;
    return losses;
  }

  async #isStored({ sequence, checksum }: ConfirmedBatch, signal: AbortSignal): Promise<boolean> {
    const stored = await this.#bus.storedMessage(connectionStreamName, { seq: sequence }, signal);
    return stored !== undefined && crc32(stored.data) === checksum;
  }

  /** The loss begins at the address's last remaining batch. The leader may have published one with a gap after the loss. */
  async #completeUntilMs(lost: ConfirmedBatch, unlisted: number | undefined, signal: AbortSignal): Promise<number> {
    const last = await lastBatch(this.#bus, connectionSubject(lost.address, this.#instance), signal);
    const event = last === undefined || Number(last.sequence) === unlisted ? undefined : eventsOf(last).at(-1);
    const isOwn = event?.event === "opened" || (event?.event === "closed" && event.end !== "lost");
    return (isOwn ? Date.parse(event.at) : lost.sinceMs) - disorderMs;
  }
}

function timesIn(data: Uint8Array): number[] {
  return eventsOf({ data }).map((event) => Date.parse(event.event === "gap" ? event.from : event.at));
}
