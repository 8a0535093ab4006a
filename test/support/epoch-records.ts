/** Reads all epochs of a cluster from their store, and checks their order and content. */
import { decodeEpoch, epochKeys, epochOfKey } from "../../src/cluster/bus/epoch-record.ts";
import type { NatsBus } from "../../src/cluster/bus/nats.ts";
import { type Assignment, holdersOf } from "../../src/core/placement/assignment.ts";

export interface EpochRecord {
  readonly atMs: number;
  readonly assignment: Assignment;
}

export class EpochRecords implements AsyncDisposable {
  readonly records: EpochRecord[] = [];
  readonly #faults: string[] = [];
  readonly #shards: number;
  /** "shard name" → the epoch that removed this copy, since the last {@link cause}. */
  readonly #lost = new Map<string, bigint>();
  #end: () => Promise<void> = async () => {};

  private constructor(shards: number) {
    this.#shards = shards;
  }

  /** The bucket must exist. */
  static async watch(bus: NatsBus, shards: number, signal: AbortSignal): Promise<EpochRecords> {
    const found = new EpochRecords(shards);
    const connection = await bus.connection(signal);
    const bucket = await connection.jetstream().views.kv("baton", { bindOnly: true });
    const changes = await bucket.watch({ key: epochKeys });
    const reading = (async () => {
      for await (const { key, operation, value } of changes) if (operation === "PUT") found.#read(key, value);
    })();
    found.#end = async () => {
      changes.stop();
      await reading;
    };
    return found;
  }

  get current(): Assignment | undefined {
    return this.records.at(-1)?.assignment;
  }

  /** Records an external event. After it, a tracker may receive copies again that it had before. */
  cause(): void {
    this.#lost.clear();
  }

  /** Numbers written twice or skipped, invalid records, and copies that were removed and returned without a cause. */
  faults(): readonly string[] {
    return this.#faults;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#end();
  }

  #read(key: string, value: Uint8Array): void {
    const epoch = epochOfKey(key) ?? 0n;
    const expected = (this.current?.epoch ?? 0n) + 1n;
    if (epoch !== expected) this.#faults.push(`epoch ${epoch} was written, but ${expected} was expected`);
    const decoded = decodeEpoch(epoch, value, this.#shards);
    if (!decoded.ok) {
      this.#faults.push(`epoch ${epoch} can't be read: ${decoded.error}`);
      return;
    }
    const before = this.current;
    if (before !== undefined) this.#compare(before, decoded.value);
    this.records.push({ atMs: performance.now(), assignment: decoded.value });
  }

  #compare(before: Assignment, after: Assignment): void {
    for (let shard = 0; shard < this.#shards; shard++) {
      const [had, has] = [before, after].map((it) => holdersOf(it, shard).map(({ name }) => name));
      for (const name of had ?? []) if (!has?.includes(name)) this.#lost.set(`${shard} ${name}`, after.epoch);
      for (const name of has ?? []) {
        const lostIn = had?.includes(name) ? undefined : this.#lost.get(`${shard} ${name}`);
        if (lostIn !== undefined)
          this.#faults.push(
            `shard ${shard} returned to ${name} in epoch ${after.epoch}, after epoch ${lostIn} had removed it`,
          );
      }
    }
  }
}
