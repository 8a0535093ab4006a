/**
 * The agent's table of the live flows of its public addresses.
 *
 * Invariants: the table contains a flow exactly while the flow's last event reports it as live. {@link FlowTable.apply}
 * returns an event exactly when the table has changed. The table never exceeds its capacity.
 *
 * One address can have a million flows, so a flow takes only about 160 bytes: one short string and one small object.
 * {@link Flow} values are created only for events and iteration.
 */

import { type IpAddress, parseIpAddress } from "./address.ts";
import type { Flow, FlowKey, FlowState, LiveFlowState, Protocol } from "./flow.ts";
import { KeyDigest, SlotDigests } from "./key-digest.ts";
import type { ObservedChange } from "./observe.ts";
import { PartedMap } from "./parted-map.ts";
import type { Applied } from "./reconciliation.ts";
import { Reconciliation } from "./reconciliation.ts";

/** Maximum number of flows of all addresses together. They take about 320 MB. */
const maxFlows = 2_000_000;

interface Entry {
  state: LiveFlowState;
  openedAtMs: number;
  generation: bigint;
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
  readonly #addresses = new Map<IpAddress, FlowsOfAddress>();
  readonly #reconciling = new Map<IpAddress, Reconciliation>();
  #size = 0;

  constructor(owner: string, capacity: number = maxFlows) {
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

  apply(change: ObservedChange, nowMs: number): Applied {
    const { address } = change.key;
    const id = idOf(change.key);
    if (this.#reconciling.size > 0) this.#reconciling.get(address)?.changed(id);
    const entry = this.#addresses.get(address)?.entries.get(id);
    if (change.state === "closed") return entry === undefined ? unchanged : this.#close(change.key, id, entry);
    if (entry === undefined) return this.#open(change.key, id, change.state, change.generation, nowMs);
    if (entry.state === change.state) return unchanged;
    // A new handshake on the tuple of an established or closing flow is a new connection.
    if (change.state === "half-open") {
      entry.openedAtMs = nowMs;
      entry.generation = change.generation;
    }
    entry.state = change.state;
    return { kind: "event", flow: this.#flow(change.key, entry, change.state) };
  }

  /**
   * Returns the address's flows. The result can be iterated repeatedly. The table may change during an iteration: flows
   * that are live throughout are returned once, others may or may not be returned.
   */
  flowsOf(address: IpAddress): Iterable<Flow> {
    return { [Symbol.iterator]: () => this.#read(address) };
  }

  /**
   * Starts to make the table equal to a listing of the address's flows, which the caller takes after this call. Until
   * the reconciliation is disposed of, changes can still be applied. They take precedence over the listing, because
   * they may be newer. Events from before the listing that arrive late do no harm, because they end in the state that
   * the listing shows. Each address has one reconciliation at a time; a second one replaces the first.
   */
  reconcile(address: IpAddress): Reconciliation {
    const reconciliation = new Reconciliation(address, {
      idOf,
      ids: () => this.#addresses.get(address)?.entries.keys() ?? [],
      close: (id, nowMs) => this.apply(closing(keyOf(address, id)), nowMs),
      apply: (change, nowMs) => this.apply(change, nowMs),
      finished: () => {
        if (this.#reconciling.get(address) === reconciliation) this.#reconciling.delete(address);
      },
    });
    this.#reconciling.set(address, reconciliation);
    return reconciliation;
  }

  *#read(address: IpAddress): Generator<Flow> {
    for (const [id, entry] of this.#addresses.get(address)?.entries ?? [])
      yield this.#flow(keyOf(address, id), entry, entry.state);
  }

  #open(key: FlowKey, id: string, state: LiveFlowState, generation: bigint, nowMs: number): Applied {
    if (this.#size >= this.#capacity) return full;
    const entry = { state, openedAtMs: nowMs, generation };
    let flows = this.#addresses.get(key.address);
    if (flows === undefined) {
      flows = { entries: new PartedMap(), digests: new SlotDigests() };
      this.#addresses.set(key.address, flows);
    }
    flows.entries.set(id, entry);
    flows.digests.add(key);
    this.#size++;
    return { kind: "event", flow: this.#flow(key, entry, state) };
  }

  #close(key: FlowKey, id: string, entry: Entry): Applied {
    const flows = this.#addresses.get(key.address);
    if (flows?.entries.delete(id) === true) {
      this.#size--;
      flows.digests.remove(key);
    }
    return { kind: "event", flow: this.#flow(key, entry, "closed") };
  }

  #flow(key: FlowKey, entry: Entry, state: FlowState): Flow {
    return { key, owner: this.#owner, state, openedAtMs: entry.openedAtMs, generation: entry.generation };
  }
}

/** The generation is ignored: {@link FlowTable.apply} reports a closed flow with the generation from the table. */
function closing(key: FlowKey): ObservedChange {
  return { key, state: "closed", generation: 0n, forgotten: false };
}

/** Encodes a key without its address. Uses `join` because the string of a template literal takes twice the memory. */
function idOf(key: FlowKey): string {
  return [key.protocol, key.port, key.peerPort, key.peer].join(" ");
}

function keyOf(address: IpAddress, id: string): FlowKey {
  const [protocol, port, peerPort, peerText = ""] = id.split(" ");
  const peer = parseIpAddress(peerText);
  if (peer === undefined) throw new Error(`invalid flow id in the flow table: ${id}`);
  return { address, protocol: protocol as Protocol, peer, peerPort: Number(peerPort), port: Number(port) };
}
