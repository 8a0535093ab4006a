/**
 * The agent's table of the live flows of its public addresses.
 *
 * Invariants: the table contains a flow exactly while the flow's last event reports it as live. {@link FlowTable.apply}
 * returns an event exactly when the table has changed. The table never exceeds its capacity.
 *
 * One address can have a million flows, so a flow takes only about 160 bytes: one short string and one small object.
 * {@link Flow} values are created only for events and iteration.
 */

import type { IpAddress } from "./address.ts";
import type { Flow, FlowKey, FlowState, LiveFlowState, Protocol } from "./flow.ts";
import { KeyDigest, SlotDigests } from "./key-digest.ts";
import { endOf, type FlowEnd, type LifecycleListener, provesConnection } from "./lifecycle.ts";
import type { ConntrackRecord, ObservedChange } from "./observe.ts";
import { PartedMap } from "./parted-map.ts";
import type { Applied } from "./reconciliation.ts";
import { Reconciliation } from "./reconciliation.ts";

/** Maximum number of flows of all addresses together. They take about 320 MB. */
const maxFlows = 2_000_000;

const portSlots = 16_384;
const slotOf = ({ port, peerPort }: FlowKey): number => (port ^ peerPort) % portSlots;

interface Entry {
  state: LiveFlowState;
  openedAtMs: number;
  generation: bigint;
  /** Set while the listener knows the connection: how it has ended if no event of the kernel tells. */
  end: FlowEnd | undefined;
  /** The number of the last reconciliation whose listing has agreed with this entry, or 0. */
  confirmedBy: number;
}

interface FlowsOfAddress {
  readonly entries: PartedMap<Entry>;
  readonly digests: SlotDigests;
}

const unchanged: Applied = { kind: "unchanged" };
const full: Applied = { kind: "full" };

export class FlowTable {
  readonly #owner: string;
  readonly #capacity: number;
  readonly #listener: LifecycleListener | undefined;
  readonly #addresses = new Map<IpAddress, FlowsOfAddress>();
  readonly #reconciling = new Map<IpAddress, Reconciliation>();
  /** Numbers of flows. The end of a brief connection mostly finds 0 here, and then needs no look-up. */
  readonly #atSlot = new Uint32Array(portSlots);
  #size = 0;
  #reconciliations = 0;

  constructor(owner: string, capacity: number = maxFlows, listener?: LifecycleListener) {
    this.#listener = listener;
    this.#owner = owner;
    this.#capacity = capacity;
  }

  get size(): number {
    return this.#size;
  }

  /** Returns the addresses that have flows. An empty map stays until then, because the next short connection needs it again. */
  addresses(): IpAddress[] {
    for (const [address, { entries }] of this.#addresses) if (entries.size === 0) this.#addresses.delete(address);
    return [...this.#addresses.keys()];
  }

  countOf(address: IpAddress): number {
    return this.#addresses.get(address)?.entries.size ?? 0;
  }

  /** Returns the digest of the address's flows in the selected slots. */
  digestOf(address: IpAddress, isWanted: (slot: number) => boolean = () => true): KeyDigest {
    return this.#addresses.get(address)?.digests.sum(isWanted) ?? new KeyDigest();
  }

  /** `record`: the kernel's event that has shown the change. */
  apply(change: ObservedChange, nowMs: number, record?: ConntrackRecord): Applied {
    return this.#apply(change, nowMs, record, false);
  }

  /** Notes the cause for the case that the flow ends without an event of the kernel. */
  expectEnd(key: FlowKey, end: FlowEnd): void {
    const entry = this.#entryOf(key);
    if (entry?.end !== undefined) entry.end = end;
  }

  /** Takes a flow for a connection that the listener knows from an earlier run. Undefined if it can't be that one. */
  resume(key: FlowKey, openedAtMs: number): Flow | undefined {
    const entry = this.#entryOf(key);
    if (entry === undefined || entry.end !== undefined || entry.state === "half-open") return undefined;
    entry.openedAtMs = openedAtMs;
    entry.end = "unknown";
    return this.#flow(key, entry, entry.state);
  }

  /** The next listing then reports all connections to the listener again. */
  forgetReported(): void {
    for (const { entries } of this.#addresses.values()) for (const [, entry] of entries) entry.end = undefined;
  }

  #entryOf(key: FlowKey): Entry | undefined {
    return this.#addresses.get(key.address)?.entries.get(idOf(key));
  }

  #apply(change: ObservedChange, nowMs: number, record: ConntrackRecord | undefined, isListed: boolean): Applied {
    const { key, state, generation } = change;
    if (state === "closed" && this.#reconciling.size === 0 && this.#atSlot[slotOf(key)] === 0) return unchanged;
    const id = idOf(key);
    if (this.#reconciling.size > 0) this.#reconciling.get(key.address)?.changed(id);
    const entry = this.#addresses.get(key.address)?.entries.get(id);
    if (entry === undefined) {
      if (state === "closed") return unchanged;
      const openedAtMs = this.#time(key, nowMs);
      return this.#open(key, id, { state, openedAtMs, generation, end: undefined, confirmedBy: 0 }, record);
    }
    this.#report(key, entry, entry.state, state, record);
    if (state === "closed") return this.#close(key, id, entry);
    if (entry.state === state) return unchanged;
    // A new handshake on the tuple of an established or closing flow is a new connection. But a listing also shows a
    // handshake while the server has not accepted a connection.
    if (state === "half-open" && !(isListed && entry.end !== undefined)) {
      this.#report(key, entry, entry.state, "closed", undefined);
      entry.openedAtMs = this.#time(key, nowMs);
      entry.generation = generation;
    }
    entry.state = state;
    return { kind: "event", flow: this.#flow(key, entry, state) };
  }

  #time(key: FlowKey, nowMs: number): number {
    return this.#listener?.openingTime(key, nowMs) ?? nowMs;
  }

  #report(key: FlowKey, entry: Entry, from: LiveFlowState | undefined, to: FlowState, record?: ConntrackRecord): void {
    if (entry.end === undefined && provesConnection(from, to, record)) {
      const isFound =
        from !== "half-open" && (from !== undefined || record === undefined || record.isRequested === true);
      if (this.#listener?.opened(key, entry.openedAtMs, isFound)) entry.end = "unknown";
    }
    if (entry.end === undefined || to !== "closed") return;
    this.#listener?.closed(key, entry.openedAtMs, record === undefined ? entry.end : endOf(record), record);
    entry.end = undefined;
  }

  /**
   * Returns the address's flows. The result can be iterated repeatedly. The table may change during an iteration: flows
   * that are live throughout are returned once, others may or may not be returned.
   */
  flowsOf(address: IpAddress, protocol?: Protocol): Iterable<Flow> {
    return { [Symbol.iterator]: () => this.#read(address, protocol) };
  }

  /**
   * Starts to make the table equal to a listing of the address's flows, which the caller takes after this call. Until
   * the reconciliation is disposed of, changes can still be applied. They take precedence over the listing, because
   * they may be newer. Events from before the listing that arrive late do no harm, because they end in the state that
   * the listing shows. Each address has one reconciliation at a time; a second one replaces the first.
   * @param endOfMissing how a flow has ended that the listing lacks, if the caller knows that
   */
  reconcile(address: IpAddress, endOfMissing?: (key: FlowKey) => FlowEnd | undefined): Reconciliation {
    const number = ++this.#reconciliations;
    const reconciliation = new Reconciliation(address, {
      idOf,
      confirm: (id, state) => {
        const entry = this.#addresses.get(address)?.entries.get(id);
        if (entry === undefined) return false;
        const isConfirmed = entry.state === state && !this.#isUnreported(entry);
        entry.confirmedBy = isConfirmed ? number : 0;
        return isConfirmed;
      },
      unconfirmed: () => this.#unconfirmed(address, number),
      close: (id, nowMs) => {
        const key = keyOf(address, id);
        const entry = this.#addresses.get(address)?.entries.get(id);
        if (entry?.end === "unknown") entry.end = endOfMissing?.(key) ?? entry.end;
        return this.apply(closing(key), nowMs);
      },
      apply: (change, nowMs) => this.#apply(change, nowMs, undefined, true),
      finished: () => {
        if (this.#reconciling.get(address) === reconciliation) this.#reconciling.delete(address);
      },
    });
    this.#reconciling.set(address, reconciliation);
    return reconciliation;
  }

  #isUnreported({ state, end }: Entry): boolean {
    return state === "open" && end === undefined && this.#listener !== undefined && this.#listener.isOff !== true;
  }

  *#unconfirmed(address: IpAddress, reconciliation: number): Generator<string | undefined> {
    for (const [id, entry] of this.#addresses.get(address)?.entries ?? [])
      yield entry.confirmedBy === reconciliation ? undefined : id;
  }

  *#read(address: IpAddress, protocol: Protocol | undefined): Generator<Flow> {
    for (const [id, entry] of this.#addresses.get(address)?.entries ?? [])
      if (protocol === undefined || protocolOf(id) === protocol)
        yield this.#flow(keyOf(address, id), entry, entry.state);
  }

  #open(key: FlowKey, id: string, entry: Entry, record: ConntrackRecord | undefined): Applied {
    if (this.#size >= this.#capacity) return full;
    let flows = this.#addresses.get(key.address);
    if (flows === undefined) {
      flows = { entries: new PartedMap(), digests: new SlotDigests() };
      this.#addresses.set(key.address, flows);
    }
    flows.entries.set(id, entry);
    flows.digests.add(key);
    this.#count(key, 1);
    this.#report(key, entry, undefined, entry.state, record);
    return { kind: "event", flow: this.#flow(key, entry, entry.state) };
  }

  #close(key: FlowKey, id: string, entry: Entry): Applied {
    const flows = this.#addresses.get(key.address);
    if (flows?.entries.delete(id) === true) {
      this.#count(key, -1);
      flows.digests.remove(key);
    }
    return { kind: "event", flow: this.#flow(key, entry, "closed") };
  }

  #count(key: FlowKey, step: 1 | -1): void {
    this.#size += step;
    this.#atSlot[slotOf(key)] = (this.#atSlot[slotOf(key)] ?? 0) + step;
  }

  #flow(key: FlowKey, entry: Entry, state: FlowState): Flow {
    return { key, owner: this.#owner, state, openedAtMs: entry.openedAtMs, generation: entry.generation };
  }
}

/** The generation is ignored: {@link FlowTable.apply} reports a closed flow with the generation from the table. */
function closing(key: FlowKey): ObservedChange {
  return { key, state: "closed", generation: 0n, forgotten: false };
}

/**
 * Encodes a key without its address: one character for the protocol, two for each port, and the peer. Uses `join` because the
 * string of a template literal takes twice the memory.
 */
function idOf({ protocol, port, peerPort, peer }: FlowKey): string {
  const head = String.fromCharCode(protocol === "tcp" ? 0 : 1, port >> 8, port & 0xff, peerPort >> 8, peerPort & 0xff);
  return [head, peer].join("");
}

const protocolOf = (id: string): Protocol => (id.charCodeAt(0) === 0 ? "tcp" : "udp");

function keyOf(address: IpAddress, id: string): FlowKey {
  return {
    address,
    protocol: protocolOf(id),
    peer: id.slice(5) as IpAddress,
    peerPort: (id.charCodeAt(3) << 8) | id.charCodeAt(4),
    port: (id.charCodeAt(1) << 8) | id.charCodeAt(2),
  };
}
