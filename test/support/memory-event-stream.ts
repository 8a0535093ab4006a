/** The stream of connection events as an agent's sender uses it. A test sets it back by shortening `messages`. */
import type { StreamRange } from "../../src/cluster/bus/bus.ts";
import type { MessageQuery, StoredMessage } from "../../src/cluster/bus/nats-streams.ts";

export class MemoryEventStream {
  readonly messages: StoredMessage[] = [];
  /** The messages before this sequence were removed as old. */
  first = 1;
  reads = 0;
  /** Runs before a message is stored. It may wait or throw. */
  onPublish: ((data: Uint8Array) => unknown) | undefined;
  readonly #listeners = new Set<(isConnected: boolean) => void>();

  async publish(subject: string, data: Uint8Array): Promise<bigint> {
    await this.onPublish?.(data);
    const sequence = BigInt(this.messages.length + 1);
    this.messages.push({ subject, data, sequence, pending: 0, storedAtMs: 0 });
    return sequence;
  }

  async hasStream(): Promise<boolean> {
    return true;
  }

  async storedMessage(_stream: string, which: MessageQuery): Promise<StoredMessage | undefined> {
    const retained = this.messages.slice(this.first - 1);
    this.reads++;
    if (typeof which === "number") throw new Error("the bus takes no bare sequence");
    if ("last_by_subj" in which) return retained.findLast(({ subject }) => subject === which.last_by_subj);
    if (!("next_by_subj" in which)) return retained.find(({ sequence }) => Number(sequence) === which.seq);
    return retained.find(({ subject, sequence }) => subject === which.next_by_subj && sequence >= which.seq);
  }

  async streamRange(): Promise<StreamRange> {
    return { first: BigInt(this.first), last: BigInt(this.messages.length), identity: "stream" };
  }

  onStatus(listener: (isConnected: boolean) => void): Disposable {
    this.#listeners.add(listener);
    return { [Symbol.dispose]: () => void this.#listeners.delete(listener) };
  }

  reconnect(): void {
    for (const isConnected of [false, true]) for (const listener of this.#listeners) listener(isConnected);
  }
}

/** The text of an event of vm-a. */
export function openedAt(address: string, atMs: number): string {
  const ends = { protocol: "tcp", address, port: 443, peer: "198.51.100.7", peerPort: 40_000 };
  const id = `${address} ${atMs}`;
  return JSON.stringify({
    event: "opened",
    id,
    connection: id,
    at: new Date(atMs).toISOString(),
    instance: "vm-a",
    ...ends,
  });
}
