/** The history of connections: each agent's real queue and sender publish to a stream in memory, which can lose its end. */
import { EventSender } from "../../../../src/agent/connections/event-sender.ts";
import type { MessageQuery, StoredMessage } from "../../../../src/cluster/bus/nats-streams.ts";
import {
  type ConnectionEvent,
  connectionBatch,
  connectionStreamName,
  connectionSubjects,
} from "../../../../src/core/api/connection-events.ts";
import { EventQueue } from "../../../../src/core/connections/event-queue.ts";
import { type Described, describe, openedText } from "../../../../src/core/connections/event-text.ts";
import type { IpAddress } from "../../../../src/core/flow/address.ts";
import type { Clock } from "../../../../src/runtime/clock.ts";
import { keyOf } from "../../../support/flows.ts";
import { MemoryBus } from "../../../support/memory-bus.ts";
import { flowStream, quietLog } from "../../../support/tracker.ts";

const { signal } = new AbortController();
const bufferBytes = 2 ** 20;

/** Has the further requests that a sender makes. */
class HistoryBus extends MemoryBus {
  async hasStream(): Promise<boolean> {
    return true;
  }

  async storedMessage(stream: string, which: MessageQuery, stop: AbortSignal): Promise<StoredMessage | undefined> {
    const { seq, last_by_subj: subject = "" } = which as { readonly seq?: number; readonly last_by_subj?: string };
    const sequence = seq === undefined ? await this.lastSequence(stream, subject, stop) : BigInt(seq);
    const message = await this.messageAt(stream, sequence, stop);
    return message && { ...message, storedAtMs: 0 };
  }
}

export class History {
  readonly bus = new HistoryBus();
  readonly #clock: Clock;
  readonly #opened: Described[] = [];

  constructor(clock: Clock) {
    this.#clock = clock;
    void this.bus.ensureStream({ ...flowStream, name: connectionStreamName, subjects: [connectionSubjects] }, signal);
  }

  /** Starts the sender of an agent's process. Returns the function that reports a new connection. */
  senderOf(instance: string, clock: Clock): (address: IpAddress) => void {
    const [queue, addresses, startedMs] = [new EventQueue(instance, bufferBytes), new Set<IpAddress>(), clock.nowMs()];
    // Version 0.7.0 passes no arguments, and means all addresses since the agent's start.
    const onLost = (lost?: IpAddress, fromMs = startedMs): void => {
      for (const address of lost === undefined ? addresses : [lost])
        queue.addGap(address, { cause: "stream-lost", fromMs, toMs: clock.nowMs() });
      sender.wake();
    };
    const parts = { instance, queue, onLost, clock, bus: this.bus, log: quietLog };
    const sender = new EventSender({ ...parts, async prepare() {} });
    void sender.run(new AbortController().signal);
    return (address) => {
      const opened = describe(instance, { key: keyOf(this.#opened.length + 1, address), openedAtMs: clock.nowMs() });
      this.#opened.push(opened);
      addresses.add(address);
      queue.add(address, openedText(opened), opened.openedAtMs);
      sender.wake();
    };
  }

  async lastSequence(): Promise<bigint> {
    return (await this.bus.streamRange(connectionStreamName, signal)).last;
  }

  /** Undefined if each connection that is older than `ageMs` has its event, or lies in a gap of its address (T17). */
  async hiddenLoss(ageMs: number): Promise<string | undefined> {
    const events = await this.#events();
    const isTold = ({ id, key, openedAtMs }: Described): boolean =>
      events.some((event) =>
        event.event === "gap"
          ? event.address === key.address && Date.parse(event.from) <= openedAtMs && openedAtMs <= Date.parse(event.to)
          : event.connection === id,
      );
    const hidden = this.#opened.find((one) => one.openedAtMs < this.#clock.nowMs() - ageMs && !isTold(one));
    return hidden && `a connection of ${hidden.key.address} has no event, and no gap says so`;
  }

  async #events(): Promise<readonly ConnectionEvent[]> {
    const events: ConnectionEvent[] = [];
    for (let sequence = await this.lastSequence(); sequence > 0n; sequence--) {
      const message = await this.bus.messageAt(connectionStreamName, sequence, signal);
      if (message !== undefined)
        events.push(...connectionBatch.parse(JSON.parse(`${Buffer.from(message.data)}`)).events);
    }
    return events;
  }
}
