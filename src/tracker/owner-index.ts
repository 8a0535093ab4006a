/** The live flows of a shard by address, owner and key. Counts are kept up to date, so reading them is cheap. */

import type { ChangedCounts } from "../cluster/rpc/client/tracker-queries.ts";
import type { IpAddress } from "../core/flow/address.ts";
import type { FlowState, LiveFlow, LiveFlowState } from "../core/flow/flow.ts";
import { directed } from "../core/flow/flow.ts";
import { rowWords, stateAt } from "../core/flow/flow-words.ts";
import { KeyDigest } from "../core/flow/key-digest.ts";
import { CountChanges } from "./count-changes.ts";
import { FlowSlab } from "./flow-slab.ts";
import type { SlabView } from "./slab-view.ts";

export interface FlowQuery {
  readonly address: IpAddress;
  readonly owner?: string;
  readonly peer?: IpAddress;
}

/** An owner's flows at one address. */
export interface OwnedFlows {
  readonly owner: string;
  /** Yields undefined after many skipped flows, so that the reader can pause. */
  readonly flows: Iterable<LiveFlow | undefined>;
  /** Call it when no more flows are read. */
  readonly close: () => void;
}

/** Location of a flow, valid until the next change. */
export interface FlowSlot extends OwnedSlab {
  readonly slot: number;
}

export interface OwnerCount {
  readonly address: IpAddress;
  readonly owner: string;
  /** Open, half-open and closing flows. */
  readonly flows: number;
  readonly halfOpen: number;
}

/** One owner's flows at an address, valid until the next change. */
export interface OwnedSlab {
  readonly owner: string;
  readonly slab: FlowSlab;
}

interface OwnerFlows {
  readonly slab: FlowSlab;
  readonly digest: KeyDigest;
  halfOpen: number;
}

export class OwnerIndex {
  readonly #changes = new CountChanges();
  readonly #addresses = new Map<IpAddress, Map<string, OwnerFlows>>();
  #size = 0;
  /** The last entry used, because consecutive flows mostly have the same owner and address. */
  #last: { readonly owner: string; readonly address: IpAddress | undefined; flows: OwnerFlows | undefined } = {
    owner: "",
    address: undefined,
    flows: undefined,
  };

  get size(): number {
    return this.#size;
  }

  slab(owner: string, address: IpAddress): FlowSlab | undefined {
    return this.#addresses.get(address)?.get(owner)?.slab;
  }

  *slabs(): Generator<OwnedSlab> {
    for (const owners of this.#addresses.values()) for (const [owner, { slab }] of owners) yield { owner, slab };
  }

  slabsAt(address: IpAddress): OwnedSlab[] {
    return [...(this.#addresses.get(address) ?? [])].map(([owner, { slab }]) => ({ owner, slab }));
  }

  /** Inserts or replaces the row of a live flow. Returns the previous state if the flow was known. */
  put(owner: string, address: IpAddress, words: Uint32Array, at: number): LiveFlowState | undefined {
    const flows = this.#ownerFlows(address, owner);
    const before = flows.slab.put(words, at);
    if (before === undefined) {
      this.#size++;
      this.#changes.note(address);
      flows.digest.addWords(address, words, at);
    }
    flows.halfOpen += halfOpen(stateAt(words, at)) - halfOpen(before);
    return before;
  }

  /** Adds the row of an unknown flow without indexing it, for bulk loading. Call {@link index} afterwards. */
  fill(owner: string, address: IpAddress, words: Uint32Array, at: number): void {
    const flows = this.#ownerFlows(address, owner);
    flows.slab.fill(words, at);
    flows.digest.addWords(address, words, at);
    flows.halfOpen += halfOpen(stateAt(words, at));
    this.#size++;
    this.#changes.note(address);
  }

  index(): void {
    for (const owners of this.#addresses.values()) for (const { slab } of owners.values()) slab.index();
  }

  delete(owner: string, address: IpAddress, words: Uint32Array, at: number): boolean {
    const owners = this.#addresses.get(address);
    const flows = owners?.get(owner);
    const before = flows?.slab.delete(words, at);
    if (owners === undefined || flows === undefined || before === undefined) return false;
    flows.digest.removeWords(address, words, at);
    flows.halfOpen -= halfOpen(before);
    this.#size--;
    this.#changes.note(address);
    if (flows.slab.size === 0) this.#drop(owner, address, flows);
    return true;
  }

  /**
   * Removes an owner's flows at an address, except those whose key is in a wanted slot of the layout. Packs the
   * remaining flows into a new slab, because deleting many thousands one by one would block the event loop for far
   * longer. Open views of the old slab stay valid.
   */
  retain(owner: string, address: IpAddress, isWanted: (slot: number) => boolean): void {
    const before = this.#addresses.get(address)?.get(owner);
    if (before === undefined) return;
    const { slab } = before;
    let kept = 0;
    while (kept < slab.size && isWanted(slab.keySlotAt(kept))) kept++;
    if (kept === slab.size) return;
    this.#drop(owner, address, before);
    const words = slab.words(0, slab.size);
    for (let slot = 0; slot < slab.size; slot++)
      if (slot < kept || isWanted(slab.keySlotAt(slot))) this.fill(owner, address, words, slot * rowWords);
    this.slab(owner, address)?.index();
  }

  owners(address: IpAddress): string[] {
    return [...(this.#addresses.get(address)?.keys() ?? [])];
  }

  addressesOf(owner: string): IpAddress[] {
    return [...this.#addresses].filter(([, owners]) => owners.has(owner)).map(([address]) => address);
  }

  digestOf(owner: string): KeyDigest {
    const sum = new KeyDigest();
    for (const owners of this.#addresses.values()) {
      const digest = owners.get(owner)?.digest;
      if (digest !== undefined) sum.merge(digest);
    }
    return sum;
  }

  /**
   * Locations of an owner's flows at these addresses, or at all of its addresses. The caller may delete the flow just
   * yielded.
   */
  *placesOf(owner: string, addresses: Iterable<IpAddress> = this.addressesOf(owner)): Generator<FlowSlot> {
    for (const address of addresses) {
      const slab = this.slab(owner, address);
      // Backwards, because a deletion moves the last flow, which was already yielded, into the free slot.
      if (slab !== undefined) for (let slot = slab.size - 1; slot >= 0; slot--) yield { owner, slab, slot };
    }
  }

  /** The matching flows as of now, even if the index changes while they are read. They can be read once. */
  matching({ address, owner: wanted, peer }: FlowQuery): OwnedFlows[] {
    return [...(this.#addresses.get(address) ?? [])]
      .filter(([owner]) => wanted === undefined || wanted === owner)
      .map(([owner, flows]) => {
        const view = flows.slab.view(peer);
        return { owner, flows: flowsIn(view, owner), close: () => view.close() };
      });
  }

  counts(address?: IpAddress): OwnerCount[] {
    const addresses = address === undefined ? [...this.#addresses.keys()] : [address];
    return addresses.flatMap((it) =>
      [...(this.#addresses.get(it) ?? [])].map(([owner, flows]) => {
        return { address: it, owner, flows: flows.slab.size, halfOpen: flows.halfOpen };
      }),
    );
  }

  /** The counts that have changed since the reading that returned `after`. All counts if there was no such reading. */
  countsAfter(after: string): ChangedCounts {
    const { cursor, addresses: changed } = this.#changes.read(after);
    const addresses = Array.from(changed ?? this.#addresses.keys(), (address) => ({
      address,
      owners: this.slabsAt(address).map(({ owner, slab }) => ({ owner, flows: slab.size })),
    }));
    return { cursor, whole: changed === undefined, addresses };
  }

  /**
   * Like {@link counts}, but only for flows whose key is in a wanted slot of the layout. Reads every flow of the
   * address.
   */
  countsIn(address: IpAddress, isWanted: (slot: number) => boolean): OwnerCount[] {
    return [...(this.#addresses.get(address) ?? [])].map(([owner, { slab }]) => {
      let flows = 0;
      let halfOpenOnes = 0;
      for (let slot = 0; slot < slab.size; slot++) {
        if (!isWanted(slab.keySlotAt(slot))) continue;
        flows++;
        halfOpenOnes += halfOpen(slab.stateAt(slot));
      }
      return { address, owner, flows, halfOpen: halfOpenOnes };
    });
  }

  #drop(owner: string, address: IpAddress, flows: OwnerFlows): void {
    const owners = this.#addresses.get(address);
    owners?.delete(owner);
    if (owners?.size === 0) this.#addresses.delete(address);
    if (this.#last.flows === flows) this.#last.flows = undefined;
    this.#size -= flows.slab.size;
    this.#changes.note(address);
  }

  #ownerFlows(address: IpAddress, owner: string): OwnerFlows {
    const last = this.#last;
    if (last.flows !== undefined && last.owner === owner && last.address === address) return last.flows;
    let owners = this.#addresses.get(address);
    if (owners === undefined) {
      owners = new Map();
      this.#addresses.set(address, owners);
    }
    let flows = owners.get(owner);
    if (flows === undefined) {
      flows = { slab: new FlowSlab(address), digest: new KeyDigest(), halfOpen: 0 };
      owners.set(owner, flows);
    }
    this.#last = { owner, address, flows };
    return flows;
  }
}

function* flowsIn(view: SlabView, owner: string): Generator<LiveFlow | undefined> {
  for (const entry of view) {
    if (entry === undefined) {
      yield undefined;
      continue;
    }
    const { state, openedAtMs, generation, direction } = entry.facts;
    yield directed<LiveFlow>({ key: entry.key, owner, state, openedAtMs, generation }, direction);
  }
}

function halfOpen(state: FlowState | undefined): number {
  return state === "half-open" ? 1 : 0;
}
