/** One process of the real coordinator in simulated time. Its trackers and event streams are fakes. */
import pino from "pino";
import { Coordinator, type CoordinatorOptions } from "../../src/coordinator/coordinator.ts";
import type { EventPublisher, StoredAudit, TrackerQueries } from "../../src/coordinator/dependencies.ts";
import { renewShare, stopShare } from "../../src/coordinator/election/election.ts";
import type { LeaseRenewal } from "../../src/coordinator/election/lease-renewal.ts";
import { LeaseWriter } from "../../src/coordinator/election/lease-writer.ts";
import { RemapFeed } from "../../src/coordinator/events/remap-feed.ts";
import type { Clock } from "../../src/runtime/clock.ts";
import { isAbort } from "../../src/runtime/retry.ts";
import type { Random } from "../simulation/random.ts";
import { projection, sourceLostMs } from "./fake-cluster.ts";
import type { KvPath, MemoryKv, MemoryKvBucket } from "./memory-kv.ts";
import type { SimulatedClock } from "./simulated-clock.ts";

export const leaseMs = 3_000;
const openPauseMs = 100;

export interface SimulatedCoordinatorOptions {
  readonly name: string;
  readonly store: MemoryKv;
  readonly tracker: TrackerQueries;
  /** The clock of this process alone. A crash disposes it. */
  readonly clock: SimulatedClock;
  readonly random: Random;
  readonly sealKey?: string | undefined;
  /** Makes the path of a connection to the store. With it, the lease has a connection of its own, as in the product. */
  readonly storePath?: () => KvPath;
  readonly settings?: Partial<
    Pick<
      CoordinatorOptions,
      "bounds" | "drivers" | "revokedNodes" | "ephemeralHosts" | "gossiping" | "services" | "shouldYield"
    >
  >;
}

export class SimulatedCoordinator {
  readonly name: string;
  readonly coordinator: Coordinator;
  /** Its connection to the store. */
  readonly bucket: MemoryKvBucket;
  readonly leaseBucket: MemoryKvBucket;
  /** The errors that it has logged. */
  readonly errors: string[] = [];
  readonly audits: StoredAudit[] = [];
  readonly clock: SimulatedClock;
  /** Its disk has a trouble, and that of another coordinator has none. */
  shouldYield = false;
  readonly #end = new AbortController();
  #hasCrashed = false;

  constructor({ name, store, tracker, clock, random, sealKey, storePath, settings }: SimulatedCoordinatorOptions) {
    const { signal } = this.#end;
    const hex = (digits: number): string =>
      Array.from({ length: digits }, () => random.below(16).toString(16)).join("");
    const process = hex(16);
    const feed = new RemapFeed({ push: () => undefined }, process, clock);
    this.name = name;
    this.clock = clock;
    this.bucket = store.connect(clock, storePath?.());
    this.leaseBucket = storePath === undefined ? this.bucket : store.connect(clock, storePath());
    this.coordinator = new Coordinator({
      ...{ name, process, leaseMs, projection, tracker, feed, clock },
      endpoint: `${name}:1`,
      shards: 8,
      bounds: { preparingMs: 10_000, armingMs: 10_000, sourceLostMs },
      firstAddresses: [],
      sealKey: async () => sealKey,
      renewal: renewalOf(this.leaseBucket, clock, signal),
      events: { ...eventsOf(feed), audit: (audit) => void this.audits.push(audit) },
      flowAges: async () => ({ flows: 0 }),
      openBucket: async (opening) => {
        while (!this.bucket.isConnected) await clock.sleep(openPauseMs, opening);
        return this.bucket;
      },
      storeTrouble: () => undefined,
      onStoreLost: (listener) => this.bucket.onStatus((isConnected) => isConnected || listener()),
      random: random.next,
      newId: () => `r${hex(10)}`,
      newLease: () => hex(24),
      onWrite: () => undefined,
      log: pino(
        { level: "error", base: null, timestamp: false, serializers: { error: String } },
        { write: (line) => void this.errors.push(line) },
      ),
      shouldYield: () => this.shouldYield,
      ...settings,
    });
    void this.coordinator.run(signal);
  }

  get hasCrashed(): boolean {
    return this.#hasCrashed;
  }

  get leads(): boolean {
    return !this.#hasCrashed && this.coordinator.leader?.reconciler.stopped === false;
  }

  /** Ends the process at once: it neither releases its lease nor tells its nodes. */
  crash(): void {
    this.#hasCrashed = true;
    this.clock[Symbol.dispose]();
  }

  /** Ends the process as SIGTERM does. */
  stop(): void {
    this.#end.abort(new Error(`${this.name} is stopping`));
  }
}

/** The real writer of the lease, without a thread. */
function renewalOf(bucket: MemoryKvBucket, clock: Clock, signal: AbortSignal): LeaseRenewal {
  let renewedMs = 0;
  const onRenewed = (atMs: number): void => {
    renewedMs = atMs;
  };
  const writer = new LeaseWriter({
    bucket: async () => bucket,
    reconnect: () => undefined,
    intervalMs: leaseMs * renewShare,
    validMs: leaseMs * stopShare,
    renewedMs: () => renewedMs,
    onRenewed,
    hangs: () => false,
    clock,
  });
  bucket.onStatus(() => writer.noteConnectionChange());
  writer.run(signal).catch((error: unknown) => {
    if (!isAbort(error, signal)) throw error;
  });
  return {
    ready: Promise.resolve(),
    nowMs: () => clock.monotonicMs(),
    hold(key, lease, by, createdMs) {
      onRenewed(createdMs);
      writer.hold({ key, lease, writer: by });
    },
    ageMs: () => clock.monotonicMs() - renewedMs,
    release: () => void writer.release(),
  };
}

function eventsOf(feed: RemapFeed): Omit<EventPublisher, "audit"> {
  return {
    owned: async () => undefined,
    remapChanged: (remap, step) => feed.changed(remap, step),
    takenOver: () => undefined,
  };
}
