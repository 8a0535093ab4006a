/**
 * Makes the flow table equal to a listing of an address's flows, step by step, while further changes are applied.
 *
 * Invariant: flows that a change has updated since the listing began are not modified. The listing may be older than
 * the change. If it is newer, another change will follow.
 */

import type { IpAddress } from "./address.ts";
import type { Flow, FlowKey, Protocol } from "./flow.ts";
import type { KnownFlow } from "./known-flow.ts";
import type { ObservedChange } from "./observe.ts";
import { PartedMap } from "./parted-map.ts";

export type Applied =
  | { readonly kind: "event"; readonly flow: Flow }
  /** The table already has this state. */
  | { readonly kind: "unchanged" }
  /** The table is full, so the new flow is not tracked. The table needs a reconciliation once it has room again. */
  | { readonly kind: "full" };

/** The operations of the flow table that its reconciliation uses. */
export interface ReconciledTable {
  idOf(key: FlowKey): string;
  keyOf(id: string): FlowKey;
  /** Returns whether applying this listed change would change nothing. The table remembers its last answer for each flow. */
  confirm(id: string, change: ObservedChange): boolean;
  /** Yields each flow that is not confirmed with its id, and undefined for the others. It reflects changes of the table. */
  unconfirmed(): Iterable<readonly [string, KnownFlow] | undefined>;
  close(id: string, nowMs: number): Applied;
  apply(change: ObservedChange, nowMs: number): Applied;
  finished(): void;
}

const unchanged: Applied = { kind: "unchanged" };

export class Reconciliation implements Disposable {
  readonly #address: IpAddress;
  readonly #protocol: Protocol | undefined;
  readonly #table: ReconciledTable;
  /** The listed flows that differ from the table. Usually there are few. */
  readonly #differing = new PartedMap<ObservedChange>();
  readonly #changed = new Set<string>();
  #finishing = false;

  constructor(address: IpAddress, protocol: Protocol | undefined, table: ReconciledTable) {
    this.#protocol = protocol;
    this.#address = address;
    this.#table = table;
  }

  /**
   * Records a flow of the listing. If a flow is listed twice, the later record counts. Closed flows count as absent,
   * and other addresses and protocols are ignored.
   */
  note(change: ObservedChange): void {
    const { key } = change;
    if (key.address !== this.#address || key.protocol !== (this.#protocol ?? key.protocol)) return;
    const id = this.#table.idOf(key);
    if (this.#changed.size > 0 && this.#changed.has(id)) return;
    const isConfirmed = this.#table.confirm(id, change);
    if (!isConfirmed && change.state !== "closed") this.#differing.set(id, change);
    else if (this.#differing.size > 0) this.#differing.delete(id);
  }

  /** Records that a change of this flow was applied to the table. */
  changed(id: string): void {
    if (!this.#finishing) this.#changed.add(id);
  }

  /**
   * Makes the table equal to the listing, which must be complete. Each step handles one flow and returns its result.
   * Missing flows are closed first, to make room for new ones.
   */
  *finish(nowMs: number): Generator<Applied> {
    for (const unconfirmed of this.#table.unconfirmed()) {
      const id = unconfirmed?.[0];
      const stays = id === undefined || this.#differing.has(id) || this.#changed.has(id);
      yield stays ? unchanged : this.#step(() => this.#table.close(id, nowMs));
    }
    for (const [id, change] of this.#differing)
      yield this.#changed.has(id) ? unchanged : this.#step(() => this.#table.apply(change, nowMs));
  }

  /**
   * In place of {@link finish}: changes nothing, and yields the keys of the flows that differ, and undefined for the others.
   * @param isSuspect selects among the flows that the listing lacks
   */
  *differences(isSuspect: (flow: KnownFlow) => boolean): Generator<FlowKey | undefined> {
    for (const unconfirmed of this.#table.unconfirmed()) {
      const isMissing = unconfirmed !== undefined && isSuspect(unconfirmed[1]) && !this.#changed.has(unconfirmed[0]);
      yield isMissing ? this.#table.keyOf(unconfirmed[0]) : undefined;
    }
    for (const [id, { key }] of this.#differing) yield this.#changed.has(id) ? undefined : key;
  }

  /** Ends the reconciliation. Steps that have not run are skipped. */
  [Symbol.dispose](): void {
    this.#table.finished();
  }

  #step(work: () => Applied): Applied {
    this.#finishing = true;
    try {
      return work();
    } finally {
      this.#finishing = false;
    }
  }
}
