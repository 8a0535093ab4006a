/**
 * Finds the bytes and packets of the UDP flows that don't end with their tracking entry: those in a drain, and those of
 * floating addresses. Such a flow may have several entries, one after another. An entry may also outlast its flow, and
 * serve the next one. So the count is the sum of the entries, less what an earlier flow has reported.
 */

import type { Traffic } from "../../core/connections/event-text.ts";
import { type FlowKey, flowKeyText } from "../../core/flow/flow.ts";
import type { ConntrackRecord } from "../../core/flow/observe.ts";
import { eachInSlices } from "../../runtime/slices.ts";
import { trafficOf } from "./traffic-counts.ts";

interface Account {
  /** Of the flow's entries that the kernel has removed. */
  sum?: Traffic;
  /** One of them had no counters. */
  isIncomplete?: true;
  /** An entry that has outlasted an earlier flow, and what that flow has reported of it. */
  reported?: { readonly id: number; readonly traffic: Traffic };
}

interface Waiting {
  readonly key: FlowKey;
  readonly done: (traffic: Traffic | undefined) => void;
  entry?: ConntrackRecord | undefined;
}

const accountsMax = 200_000;
/** Further flows get their event without counts. */
const waitingMax = 50_000;
const nothing: Traffic = { bytesIn: 0, bytesOut: 0, packetsIn: 0, packetsOut: 0 };

export class DatagramCounts {
  readonly #entryOf: (key: FlowKey) => ConntrackRecord | undefined;
  readonly #steadyMs: () => number;
  readonly #accounts = new Map<string, Account>();
  readonly #waiting = new Map<string, Waiting>();
  /** A flow that began earlier may have had an entry whose removal is not in its account. */
  #completeFromMs = Number.POSITIVE_INFINITY;

  constructor(entryOf: (key: FlowKey) => ConntrackRecord | undefined, steadyMs: () => number) {
    this.#entryOf = entryOf;
    this.#steadyMs = steadyMs;
  }

  /** Whether the agent sees all removals from now on, and has listed the flows that are older. */
  setComplete(isComplete: boolean): void {
    this.#completeFromMs = isComplete ? this.#steadyMs() : Number.POSITIVE_INFINITY;
  }

  /** Whether the flow's last entry alone does not have its count. */
  has(key: FlowKey): boolean {
    return this.#accounts.size > 0 && this.#accounts.has(flowKeyText(key));
  }

  /** `isOpen`: the flow has not had its end. */
  onRemoved(key: FlowKey, entry: ConntrackRecord, isOpen: boolean): void {
    if (!isOpen && this.#accounts.size + this.#waiting.size === 0) return;
    const name = flowKeyText(key);
    const waiting = this.#waiting.get(name);
    if (!isOpen && waiting === undefined) return void this.#accounts.delete(name);
    if (waiting?.entry?.id === entry.id) waiting.entry = undefined;
    this.#keep(name, withEntry(this.#accounts.get(name) ?? {}, key, entry));
  }

  /** Calls `done` once, at the latest in the next {@link finish}. `beganMs`: steady time. */
  count(key: FlowKey, beganMs: number, done: Waiting["done"]): void {
    const name = flowKeyText(key);
    const earlier = this.#waiting.get(name);
    // Nothing tells the datagrams of the two flows apart.
    if (earlier !== undefined) this.#waiting.delete(name);
    earlier?.done(undefined);
    if (this.#waiting.size === waitingMax) {
      this.#accounts.delete(name);
      done(undefined);
      return;
    }
    const isKnown = (): boolean => earlier === undefined && beganMs >= this.#completeFromMs;
    this.#waiting.set(name, { key, done: (traffic) => done(isKnown() ? traffic : undefined) });
  }

  /** @param readEvents reads the events that the kernel has queued */
  async finish(readEvents: () => Promise<unknown>): Promise<void> {
    if (this.#waiting.size === 0) return;
    const all = [...this.#waiting];
    const ask = ([, waiting]: [string, Waiting]): void => {
      waiting.entry = this.#entryOf(waiting.key);
    };
    await eachInSlices(all, ask, { sliceMs: 4, itemsPerLook: 32 });
    await readEvents();
    for (const [name, waiting] of all) if (this.#waiting.get(name) === waiting) this.#end(name, waiting);
  }

  #end(name: string, { key, entry, done }: Waiting): void {
    const account = this.#accounts.get(name) ?? {};
    const { sum, isIncomplete } = entry === undefined ? account : withEntry(account, key, entry);
    const traffic = entry && trafficOf(key, entry, entry.counters);
    this.#waiting.delete(name);
    this.#accounts.delete(name);
    done(isIncomplete ? undefined : sum);
    if (entry !== undefined && traffic !== undefined) this.#keep(name, { reported: { id: entry.id, traffic } });
  }

  #keep(name: string, account: Account): void {
    if (this.#accounts.size === accountsMax && !this.#accounts.has(name)) {
      this.#accounts.clear();
      this.#completeFromMs = Math.max(this.#completeFromMs, this.#steadyMs());
    }
    this.#accounts.set(name, account);
  }
}

function withEntry({ sum = nothing, isIncomplete, reported }: Account, key: FlowKey, entry: ConntrackRecord): Account {
  const traffic = trafficOf(key, entry, entry.counters);
  if (traffic === undefined || isIncomplete) return { isIncomplete: true };
  const before = reported?.id === entry.id ? reported.traffic : nothing;
  const total = (field: keyof Traffic): number => sum[field] + traffic[field] - before[field];
  const [bytesIn, bytesOut] = [total("bytesIn"), total("bytesOut")];
  return { sum: { bytesIn, bytesOut, packetsIn: total("packetsIn"), packetsOut: total("packetsOut") } };
}
