/**
 * The agent's table of the live flows of its public addresses.
 *
 * Invariants: the table contains a flow exactly while the flow's last event reports it as live. {@link FlowTable.apply}
 * returns an event exactly when the table has changed. The table never exceeds its capacity.
 *
 * One address can have a million flows, so a flow takes only about 205 bytes: one short string and one small object.
 * {@link Flow} values are created only for events and iteration.
 */

import type { IpAddress } from "./address.ts";
import {
  directed,
  type Flow,
  type FlowKey,
  type FlowState,
  type LiveFlowState,
  type Protocol,
  protocols,
} from "./flow.ts";
import { KeyDigest, SlotDigests } from "./key-digest.ts";
import { KnownFlow } from "./known-flow.ts";
import {
  type Beginning,
  endAfter,
  type FlowEnd,
  type LifecycleListener,
  provesConnection,
  shownDirection,
} from "./lifecycle.ts";
import { type ConntrackRecord, evidenceOf, type ObservedChange } from "./observe.ts";
import { PartedMap } from "./parted-map.ts";
import type { Applied } from "./reconciliation.ts";
import { Reconciliation } from "./reconciliation.ts";
import { firstTracking } from "./tracking-state.ts";

/** Maximum number of flows of all addresses together. They take about 410 MB. */
const maxFlows = 2_000_000;

const portSlots = 16_384;
const slotOf = ({ port, peerPort }: FlowKey): number => (port ^ peerPort) % portSlots;

interface FlowsOfAddress {
  readonly entries: Readonly<Record<Protocol, PartedMap<KnownFlow>>>;
  readonly digests: SlotDigests;
  /** Number of UDP flows that a listing has found. */
  foundDatagrams: number;
}

export interface ReconcileOptions {
  /** The listing has only this protocol. */
  readonly protocol?: Protocol | undefined;
  /** How a flow has ended that the listing lacks, if the caller knows that. */
  readonly endOfMissing?: (key: FlowKey) => FlowEnd | undefined;
  /** Whether a TCP flow stays although the listing lacks it. */
  readonly stays?: (key: FlowKey, flow: KnownFlow) => boolean;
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
  /** An event is judged and then applied, which needs one look-up with this. */
  #cached: { key: FlowKey | undefined; id: string; entry: KnownFlow | undefined } = {
    key: undefined,
    id: "",
    entry: undefined,
  };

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
    for (const address of this.#addresses.keys()) if (this.countOf(address) === 0) this.#addresses.delete(address);
    return [...this.#addresses.keys()];
  }

  countOf(address: IpAddress): number {
    const entries = this.#addresses.get(address)?.entries;
    return entries === undefined ? 0 : entries.tcp.size + entries.udp.size;
  }

  /** Whether the address has UDP flows whose entries may never report their end. */
  hasFoundDatagrams(address: IpAddress): boolean {
    return (this.#addresses.get(address)?.foundDatagrams ?? 0) > 0;
  }

  known(key: FlowKey): KnownFlow | undefined {
    return this.#entryOf(key);
  }

  /** Returns the digest of the address's flows in the selected slots. */
  digestOf(address: IpAddress, isWanted: (slot: number) => boolean = () => true): KeyDigest {
    return this.#addresses.get(address)?.digests.sum(isWanted) ?? new KeyDigest();
  }

  /** `record`: the kernel's event that has shown the change. */
  apply(change: ObservedChange, nowMs: number, record?: ConntrackRecord): Applied {
    return this.#apply(change, nowMs, record, false);
  }

  /** Applies what a listing or a look-up has shown. */
  applyListed(change: ObservedChange, nowMs: number): Applied {
    return this.#apply(change, nowMs, undefined, true);
  }

  /** `by`: the kernel's event of the end, or only how the flow has ended. An expected end takes precedence over the latter. */
  end(key: FlowKey, nowMs: number, by?: ConntrackRecord | FlowEnd): Applied {
    const entry = this.#entryOf(key);
    if (typeof by === "string" && entry?.expectedEnd === "unknown") entry.expectEnd(by);
    return this.#apply(closing(key), nowMs, typeof by === "string" ? undefined : by, false);
  }

  /** An event has told something about the flow that a running listing must not overrule. */
  touch(key: FlowKey): void {
    if (this.#reconciling.size > 0) this.#reconciling.get(key.address)?.changed(this.#find(key).id);
  }

  /** Notes the cause for the case that the flow ends without an event of the kernel. */
  expectEnd(key: FlowKey, end: FlowEnd): void {
    this.#entryOf(key)?.expectEnd(end);
  }

  /** Takes a flow for a connection that the listener knows from an earlier run. Undefined if it can't be that one. */
  resume(key: FlowKey, { openedAtMs, steadyMs, direction }: Beginning): Flow | undefined {
    const entry = this.#entryOf(key);
    if (entry === undefined || entry.isReported || entry.state === "half-open") return undefined;
    Object.assign(entry, { openedAtMs, steadyMs, direction: direction ?? entry.direction });
    entry.markReported();
    return this.#flow(key, entry, entry.state);
  }

  /** The next listing then reports all connections to the listener again. */
  forgetReported(): void {
    for (const address of this.#addresses.keys())
      for (const entries of this.#mapsOf(address)) for (const [, entry] of entries) entry.forgetReported();
  }

  #mapsOf(address: IpAddress, only?: Protocol): PartedMap<KnownFlow>[] {
    const entries = this.#addresses.get(address)?.entries;
    return entries === undefined ? [] : (only === undefined ? protocols : [only]).map((protocol) => entries[protocol]);
  }

  #entryOf(key: FlowKey): KnownFlow | undefined {
    return this.#atSlot[slotOf(key)] === 0 ? undefined : this.#find(key).entry;
  }

  #find(key: FlowKey): { readonly id: string; readonly entry: KnownFlow | undefined } {
    const cached = this.#cached;
    if (cached.key === key) return cached;
    cached.key = key;
    cached.id = idOf(key);
    cached.entry = this.#addresses.get(key.address)?.entries[key.protocol].get(cached.id);
    return cached;
  }

  #apply(change: ObservedChange, nowMs: number, record: ConntrackRecord | undefined, isListed: boolean): Applied {
    const { key, state } = change;
    if (state === "closed" && this.#reconciling.size === 0 && this.#atSlot[slotOf(key)] === 0) return unchanged;
    const { id, entry } = this.#find(key);
    this.touch(key);
    if (entry === undefined)
      return state === "closed"
        ? unchanged
        : this.#open(change, id, this.#newEntry(change, state, nowMs, record), record);
    // A listing also shows a handshake while the server has not accepted a connection.
    if (state === "half-open" && (entry.state === state || (isListed && entry.isReported))) return unchanged;
    if (state === "half-open" || isOtherSocket(entry, change)) {
      this.#report(key, entry, entry.state, closing(key), undefined);
      entry.changeTracking("ended");
      const next = this.#newEntry(change, state as LiveFlowState, nowMs, record);
      this.#addresses.get(key.address)?.entries[key.protocol].set(id, next);
      this.#cached.key = undefined;
      this.#report(key, next, undefined, change, record);
      return { kind: "event", flow: this.#flow(key, next, state) };
    }
    if (isListed) entry.evidence = change.evidence ?? "socket";
    if (change.cookie !== undefined) entry.setCookie(change.cookie);
    this.#report(key, entry, entry.state, change, record);
    if (state === "closed") return this.#close(key, id, entry);
    if (entry.state === state) return unchanged;
    entry.state = state;
    return { kind: "event", flow: this.#flow(key, entry, state) };
  }

  #newEntry(
    change: ObservedChange,
    state: LiveFlowState,
    nowMs: number,
    record: ConntrackRecord | undefined,
  ): KnownFlow {
    const { generation, cookie = 0 } = change;
    const evidence = record?.protocol === "tcp" ? evidenceOf(record) : (change.evidence ?? "socket");
    const beginning = this.#begin(change, nowMs, record);
    const entry = new KnownFlow(state, beginning, generation, evidence, firstTracking(state, record));
    entry.setCookie(cookie);
    return entry;
  }

  #begin(change: ObservedChange, nowMs: number, record: ConntrackRecord | undefined): Beginning {
    const direction = shownDirection(change, record);
    return this.#listener?.begin(change.key, nowMs, direction) ?? { openedAtMs: nowMs, steadyMs: nowMs, direction };
  }

  #report(
    key: FlowKey,
    entry: KnownFlow,
    from: LiveFlowState | undefined,
    to: ObservedChange,
    record?: ConntrackRecord,
  ): void {
    if (!entry.isReported && provesConnection(from, to, record)) {
      const isFound =
        from !== "half-open" && (from !== undefined || record === undefined || record.isRequested === true);
      if (this.#listener?.opened(key, entry, isFound, entry.tracking)) entry.markReported();
    }
    if (!entry.isReported || to.state !== "closed") return;
    const end = record === undefined ? entry.expectedEnd : endAfter(from, record);
    this.#listener?.closed(key, entry, end, record, entry.tracking);
    entry.forgetReported();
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
   */
  reconcile(address: IpAddress, { protocol, endOfMissing, stays }: ReconcileOptions = {}): Reconciliation {
    const number = ++this.#reconciliations;
    const reconciliation = new Reconciliation(address, protocol, {
      idOf,
      keyOf: (id) => keyOf(address, id),
      confirm: (id, change) => {
        const entry = this.#addresses.get(address)?.entries[change.key.protocol].get(id);
        if (entry === undefined) return false;
        const isConfirmed = this.#agrees(entry, change);
        entry.confirmedBy = isConfirmed ? number : 0;
        if (change.cookie !== undefined) entry.proposeCookie(change.cookie);
        if (change.evidence !== undefined) entry.changeTracking("listed");
        return isConfirmed;
      },
      unconfirmed: () => this.#unconfirmed(address, protocol, number),
      close: (id, nowMs) => {
        const key = keyOf(address, id);
        const entry = this.#entryOf(key);
        if (entry !== undefined && key.protocol === "tcp" && stays?.(key, entry)) return unchanged;
        return this.end(key, nowMs, endOfMissing?.(key));
      },
      apply: (change, nowMs) => this.applyListed(change, nowMs),
      finished: () => {
        if (this.#reconciling.get(address) === reconciliation) this.#reconciling.delete(address);
      },
    });
    this.#reconciling.set(address, reconciliation);
    return reconciliation;
  }

  #agrees(entry: KnownFlow, change: ObservedChange): boolean {
    const { state, isReported, evidence } = entry;
    const isUnreported =
      (state === "open" || change.isHalfClosed === true) &&
      !isReported &&
      this.#listener !== undefined &&
      !this.#listener.isOff;
    const isSame = evidence === (change.evidence ?? "socket") && !isOtherSocket(entry, change);
    return state === change.state && isSame && !isUnreported;
  }

  /** The caller has read the kernel's events by now. So a socket that the listing has shown is not that of a later connection. */
  *#unconfirmed(
    address: IpAddress,
    only: Protocol | undefined,
    number: number,
  ): Generator<[string, KnownFlow] | undefined> {
    for (const entries of this.#mapsOf(address, only))
      for (const pair of entries) {
        const entry = pair[1];
        entry.confirmCookie();
        yield entry.confirmedBy === number ? undefined : pair;
      }
  }

  *#read(address: IpAddress, protocol: Protocol | undefined): Generator<Flow> {
    for (const entries of this.#mapsOf(address, protocol))
      for (const [id, entry] of entries) yield this.#flow(keyOf(address, id), entry, entry.state);
  }

  #open(change: ObservedChange, id: string, entry: KnownFlow, record: ConntrackRecord | undefined): Applied {
    const { key } = change;
    if (this.#size >= this.#capacity) return full;
    let flows = this.#addresses.get(key.address);
    if (flows === undefined) {
      flows = {
        entries: { tcp: new PartedMap(), udp: new PartedMap() },
        digests: new SlotDigests(),
        foundDatagrams: 0,
      };
      this.#addresses.set(key.address, flows);
    }
    flows.entries[key.protocol].set(id, entry);
    if (key.protocol === "udp" && entry.tracking === "found") flows.foundDatagrams++;
    flows.digests.add(key);
    this.#count(key, 1);
    this.#report(key, entry, undefined, change, record);
    return { kind: "event", flow: this.#flow(key, entry, entry.state) };
  }

  #close(key: FlowKey, id: string, entry: KnownFlow): Applied {
    const flows = this.#addresses.get(key.address);
    if (flows?.entries[key.protocol].delete(id) === true) {
      if (key.protocol === "udp" && entry.tracking === "found") flows.foundDatagrams--;
      entry.changeTracking("ended");
      this.#count(key, -1);
      flows.digests.remove(key);
    }
    return { kind: "event", flow: this.#flow(key, entry, "closed") };
  }

  #count(key: FlowKey, step: 1 | -1): void {
    this.#cached.key = undefined;
    this.#size += step;
    this.#atSlot[slotOf(key)] = (this.#atSlot[slotOf(key)] ?? 0) + step;
  }

  #flow(key: FlowKey, entry: KnownFlow, state: FlowState): Flow {
    const { openedAtMs, generation, direction } = entry;
    return directed<Flow>({ key, owner: this.#owner, state, openedAtMs, generation }, direction);
  }
}

/** A socket that has closed gets a successor for TIME_WAIT, whose cookie may differ. */
function isOtherSocket(entry: KnownFlow, { state, cookie = 0 }: ObservedChange): boolean {
  return state === "open" && entry.cookie !== undefined && cookie > 0 && cookie !== entry.cookie;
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
