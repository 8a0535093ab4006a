/** The list of connections: a real copy of a shard follows a stream in memory, and stores on the disk of its host. */
import type { Clock } from "../../../../src/runtime/clock.ts";
import type { ShardReplica } from "../../../../src/tracker/replica.ts";
import { rowOf } from "../../../support/flows.ts";
import { MemoryBus } from "../../../support/memory-bus.ts";
import { flowStream, quietLog, Speaker } from "../../../support/tracker.ts";
import type { Process } from "./disk-code.ts";

export class FlowList implements Disposable {
  readonly #clock: Clock;
  readonly #bus = new MemoryBus();
  readonly #speaker = new Speaker(this.#bus, new AbortController().signal);
  /** When the stream has got each connection. */
  readonly #publishedMs: number[] = [];
  #replica: ShardReplica | undefined;
  #end = new AbortController();

  constructor(clock: Clock) {
    this.#clock = clock;
    void this.#bus.ensureStream(flowStream, new AbortController().signal);
  }

  /** What a listing says about itself. As the tracker's server does, it first compares the copy with the stream. */
  async note(): Promise<string | undefined> {
    const replica = this.#replica;
    // Version 0.7.0 has no such comparison.
    await replica?.confirm?.(this.#end.signal);
    return replica?.whyBehind();
  }

  /** Replaces the copy by an empty one in this process. */
  async keepIn({ code, clock, disk }: Process): Promise<void> {
    this.#end.abort();
    this.#end = new AbortController();
    const { signal } = this.#end;
    const parts = { bus: this.#bus, store: await code.FlowStore.open(disk.directory), clock, log: quietLog };
    const replica = new code.ShardReplica({ ...parts, shard: 0, rebuildSettleMs: 0, onBatch() {} });
    this.#replica = replica;
    await replica.load();
    await replica.run(signal);
  }

  add(): void {
    const port = this.#publishedMs.push(this.#clock.monotonicMs());
    void this.#speaker.say({ kind: "changes", rows: [rowOf(port)], coalesced: [] });
  }

  /** Undefined if the list has all connections that the stream has had for `ageMs`. */
  lack(ageMs: number): string | undefined {
    const listed = this.#replica?.table.size ?? 0;
    const isLacking = (this.#publishedMs[listed] ?? Number.POSITIVE_INFINITY) <= this.#clock.monotonicMs() - ageMs;
    return isLacking ? `the list has ${listed} of ${this.#publishedMs.length} connections` : undefined;
  }

  [Symbol.dispose](): void {
    this.#end.abort();
  }
}
