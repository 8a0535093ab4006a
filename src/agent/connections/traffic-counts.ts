/**
 * Finds the bytes and packets of ended connections, if the kernel counts them.
 *
 * The kernel reports them only when it removes an entry, which is seconds after the end of a TCP connection. So this class
 * asks for the entry. A new connection with the same ends may have replaced it; then the event of its removal counts.
 * After a server's reset, the new connection continues in the same entry. Counts that mix two connections are left out,
 * and so are those of an entry that is younger than its connection.
 */
import type { Connection } from "../../core/connections/connection-id.ts";
import type { Traffic } from "../../core/connections/event-text.ts";
import type { FlowKey } from "../../core/flow/flow.ts";
import { type ConntrackRecord, type EntryCounters, isEndedConnection } from "../../core/flow/observe.ts";
import type { TrackingState } from "../../core/flow/tracking-state.ts";
import { eachInSlices } from "../../runtime/slices.ts";

/** Returns the present entries with the ends of these records, in any order. */
type ReadEntries = (records: readonly ConntrackRecord[]) => readonly ConntrackRecord[];

interface Waiting {
  readonly key: FlowKey;
  readonly record: ConntrackRecord;
  readonly done: (traffic: Traffic | undefined) => void;
  /** Set if this run of the agent has not seen the entry begin. It then counts only if it began at this time. */
  readonly startMs: number | undefined;
  counters?: EntryCounters | undefined;
}

/** Further connections get their event without counts. */
const waitingMax = 50_000;
/** `finish` makes a further pass only for a few ends. More show that the agent is behind, and its events must not wait. */
const furtherEndsMax = 64;
const passesMax = 3;
/** Their answers fit into the default buffer of a socket. */
const entriesPerRead = 16;
const resetMax = 500_000;
/** Before Linux 6.14, an opening time is that of the next reading. */
const startErrorMs = 300;

export class TrafficCounts {
  isCounted = false;
  readonly #read: ReadEntries;
  /** By the id of the entry. */
  readonly #waiting = new Map<number, Waiting>();
  /** Ids of entries whose connection was reset, until their removal. */
  readonly #reset = new Set<number>();

  constructor(read: ReadEntries) {
    this.#read = read;
  }

  /** Calls `done` once, at the latest in the next {@link finish}. */
  count(
    { key, openedAtMs }: Connection,
    record: ConntrackRecord,
    tracking: TrackingState,
    done: Waiting["done"],
  ): void {
    if (tracking === "partial" || tracking === "lost" || record.isPickedUp === true || this.#reset.has(record.id)) {
      const earlier = this.#waiting.get(record.id);
      if (earlier !== undefined) this.#end(earlier, undefined);
      done(undefined);
      return;
    }
    // Removals may have been lost.
    if (this.#reset.size === resetMax) this.#reset.clear();
    if (record.tcpState === "CLOSE") this.#reset.add(record.id);
    const canWait = record.event !== "destroy" && this.#waiting.size < waitingMax && !this.#waiting.has(record.id);
    const startMs = tracking === "complete" || key.protocol === "udp" ? undefined : openedAtMs;
    const waiting = { key, record, done, startMs };
    if (canWait) this.#waiting.set(record.id, waiting);
    else done(trafficOf(key, record, countersOf(waiting, record)));
  }

  /** An entry has seen a handshake. If an ended connection waits for its counters, they now include the next one. */
  onHandshake({ id, original }: ConntrackRecord): void {
    const waiting = this.#waiting.get(id);
    if (waiting?.record.original.sourcePort === original.sourcePort) this.#end(waiting, undefined);
  }

  /** The kernel has removed the entry of a TCP connection that had ended. */
  onRemoved(record: ConntrackRecord): void {
    const { id, original } = record;
    this.#reset.delete(id);
    const waiting = this.#waiting.get(id);
    if (waiting?.record.original.sourcePort === original.sourcePort) this.#end(waiting, countersOf(waiting, record));
  }

  /** @param readEvents reads the events that the kernel has queued */
  async finish(readEvents: () => Promise<unknown>): Promise<void> {
    // A pass reads further ends. Left for the next call, they would keep the agent from ever pausing.
    for (let pass = 0; pass < passesMax && this.#waiting.size > 0; pass++) {
      await this.#finishWaiting(readEvents);
      if (this.#waiting.size > furtherEndsMax) return;
    }
  }

  async #finishWaiting(readEvents: () => Promise<unknown>): Promise<void> {
    const all = [...this.#waiting.values()];
    const ask = (some: readonly Waiting[]): void => {
      for (const entry of this.#read(some.map(({ record }) => record))) {
        const waiting = some.find(({ record }) => record.id === entry.id);
        if (waiting !== undefined && isEndedConnection(entry)) waiting.counters = countersOf(waiting, entry);
      }
    };
    const groups = Map.groupBy(all, (_waiting, index) => Math.floor(index / entriesPerRead));
    await eachInSlices([...groups.values()], ask, { sliceMs: 4, itemsPerLook: 2 });
    await readEvents();
    for (const each of all) if (this.#waiting.get(each.record.id) === each) this.#end(each, each.counters);
  }

  #end({ key, record, done }: Waiting, counters: EntryCounters | undefined): void {
    this.#waiting.delete(record.id);
    done(trafficOf(key, record, counters));
  }
}

function countersOf({ startMs }: Waiting, entry: ConntrackRecord): EntryCounters | undefined {
  const isWhole = startMs === undefined || Math.abs((entry.startMs ?? Infinity) - startMs) <= startErrorMs;
  return isWhole ? entry.counters : undefined;
}

export function trafficOf(
  key: FlowKey,
  record: ConntrackRecord,
  counters: EntryCounters | undefined,
): Traffic | undefined {
  if (counters === undefined) return undefined;
  const { original, reply } = counters;
  const [inward, outward] = record.original.source === key.peer ? [original, reply] : [reply, original];
  return { bytesIn: inward.bytes, bytesOut: outward.bytes, packetsIn: inward.packets, packetsOut: outward.packets };
}
