/** The events that wait for NATS, in batches by address. What exceeds the bound is counted, and becomes a gap. */
import type { IpAddress } from "../flow/address.ts";
import { batchText, type Gap, gapText } from "./event-text.ts";

/** A batch then stays far below NATS's default limit of 1 MiB for a message. */
export const eventsPerBatch = 500;

export interface QueuedBatch {
  readonly address: IpAddress;
  readonly text: string;
  readonly events: number;
}

export class EventQueue {
  readonly #instance: string;
  readonly #bytesMax: number;
  readonly #growing = new Map<IpAddress, string[]>();
  readonly #sealed: QueuedBatch[] = [];
  /** One for each address and cause, so they need no other bound. */
  readonly #gaps = new Map<string, Gap & { readonly address: IpAddress }>();
  #bytes = 0;
  readonly counts = { added: 0, removed: 0, dropped: 0, gaps: 0 };

  constructor(instance: string, bytesMax: number) {
    this.#instance = instance;
    this.#bytesMax = bytesMax;
  }

  get waiting(): number {
    return this.counts.added - this.counts.removed + this.#gaps.size;
  }

  add(address: IpAddress, text: string, atMs: number): void {
    if (this.#bytes + text.length <= this.#bytesMax) this.#append(address, text);
    else {
      this.counts.dropped++;
      this.addGap(address, { cause: "buffer-full", fromMs: atMs, toMs: atMs, count: 1 });
    }
  }

  addGap(address: IpAddress, gap: Gap): void {
    const name = `${address} ${gap.cause} ${gap.translatedOnly}`;
    const known = this.#gaps.get(name);
    this.#gaps.set(name, { ...(known === undefined ? gap : merged(known, gap)), address });
  }

  /** Returns all that waits, in order. Call {@link removeOldest} for each batch that is stored. */
  seal(): readonly QueuedBatch[] {
    for (const gap of this.#gaps.values()) this.#append(gap.address, gapText(this.#instance, gap.address, gap));
    this.counts.gaps += this.#gaps.size;
    this.#gaps.clear();
    for (const [address, texts] of this.#growing) this.#seal(address, texts);
    return [...this.#sealed];
  }

  removeOldest(): void {
    const batch = this.#sealed.shift();
    this.#bytes -= batch?.text.length ?? 0;
    this.counts.removed += batch?.events ?? 0;
  }

  clear(): void {
    this.#gaps.clear();
    for (const _ of this.seal()) this.removeOldest();
  }

  #append(address: IpAddress, text: string): void {
    const texts = this.#growing.get(address) ?? [];
    if (texts.push(text) === 1) this.#growing.set(address, texts);
    this.#bytes += text.length;
    this.counts.added++;
    if (texts.length === eventsPerBatch) this.#seal(address, texts);
  }

  #seal(address: IpAddress, texts: readonly string[]): void {
    const text = batchText(texts);
    this.#growing.delete(address);
    this.#sealed.push({ address, text, events: texts.length });
    this.#bytes += texts.reduce((framing, { length }) => framing - length, text.length);
  }
}

function merged(one: Gap, other: Gap): Gap {
  const period = { fromMs: Math.min(one.fromMs, other.fromMs), toMs: Math.max(one.toMs, other.toMs) };
  const count = one.count !== undefined && other.count !== undefined && { count: one.count + other.count };
  return { cause: one.cause, ...period, ...count, ...(one.translatedOnly && { translatedOnly: true }) };
}
