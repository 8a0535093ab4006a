/**
 * Makes the flow table equal to listings of the kernel's tracking entries and sockets, one listing at a time. Each starts after
 * its call, and rejects if the kernel refuses it. Events are still applied while it runs.
 */

import type { IpAddress } from "../../core/flow/address.ts";
import type { FlowKey } from "../../core/flow/flow.ts";
import type { FlowTable, ReconcileOptions } from "../../core/flow/flow-table.ts";
import type { FlowEnd } from "../../core/flow/lifecycle.ts";
import { type FlowScope, ListingObserver, type ObservedChange } from "../../core/flow/observe.ts";
import type { Applied, Reconciliation } from "../../core/flow/reconciliation.ts";
import { sharedFrom } from "../../host/kernel/shared-listings.ts";
import { eachInSlices } from "../../runtime/slices.ts";
import type { FlowComparer } from "./flow-comparer.ts";
import type { KeptDatagrams } from "./kept-datagrams.ts";
import { ListingQueue } from "./listing-queue.ts";
import type { ObserverParts } from "./observer-parts.ts";

export interface TableListingsParts
  extends Pick<ObserverParts, "listings" | "listed" | "connections" | "sink" | "clock"> {
  readonly table: FlowTable;
  readonly comparer: Pick<FlowComparer, "stays">;
  readonly kept: KeptDatagrams;
  flowScope(): FlowScope;
  isMapped(address: IpAddress): boolean;
  listedAddresses(): readonly IpAddress[];
  onFull(address: IpAddress, refused: number): void;
}

/** `regular`: all flows, soon after the last listing and without missed events since. */
export type ListingKind = "all" | "regular" | "udp";
type MappedKind = Exclude<ListingKind, "udp">;

/** `sliceMs`: longest work on many flows before other tasks of the event loop run. */
const slices = { sliceMs: 4, itemsPerLook: 32 } as const;

export class TableListings {
  readonly #parts: TableListingsParts;
  readonly #turns = new ListingQueue();
  /** The public address of each private one that waits for a listing. */
  readonly #waiting: Record<MappedKind, Map<IpAddress, IpAddress>> = { all: new Map(), regular: new Map() };
  #lastListed: readonly IpAddress[] = [];

  constructor(parts: TableListingsParts) {
    this.#parts = parts;
  }

  /** For other work that reconciles the table. */
  inTurn(subject: string, work: () => Promise<void>): Promise<void> {
    return this.#turns.take(subject, work);
  }

  /** One listing serves many addresses that wait for their turn. */
  ofMapped(own: IpAddress, address: IpAddress, kind: MappedKind = "all"): Promise<void> {
    const waiting = this.#waiting[kind];
    waiting.set(own, address);
    return this.#turns.take(`mapped flows: ${kind}`, async () => {
      const wanted = [...waiting];
      waiting.clear();
      if (wanted.length >= sharedFrom) await this.#listMapped(wanted, kind);
      else for (const one of wanted) await this.#listMapped([one], kind);
    });
  }

  async #listMapped(
    wanted: readonly (readonly [own: IpAddress, address: IpAddress])[],
    kind: MappedKind,
  ): Promise<void> {
    const { table, listings, kept } = this.#parts;
    const flowScope = this.#parts.flowScope();
    using open = new DisposableStack();
    const mapped = wanted.flatMap(([own, address]) => {
      const owned = flowScope.owned.get(own);
      if (owned?.address !== address) return [];
      return { own, owned, reconciliation: open.use(table.reconcile(address, this.#optionsOf(kind))) };
    });
    const [first, second] = mapped;
    if (first === undefined) return;
    const byAddress = new Map(mapped.map(({ owned, reconciliation }) => [owned.address, reconciliation]));
    const observer = new ListingObserver(flowScope);
    const note = (change: ObservedChange | undefined) => change && byAddress.get(change.key.address)?.note(change);
    await listings.walk(second === undefined ? first.own : undefined, {
      notableMark: first.owned.openedSince,
      connection: (record) => note(observer.connection(record)),
      socket: (socket) => note(observer.socket(socket)),
    });
    for (const { own, owned, reconciliation } of mapped) {
      const { generation } = this.#parts.flowScope().owned.get(own) ?? owned;
      const noteKept = (key: FlowKey) => note({ key, state: "open", generation, forgotten: false });
      await kept.list(owned.address, table.flowsOf(owned.address, "udp"), noteKept);
      await this.#finish(owned.address, reconciliation);
    }
  }

  /** Lists the flows of the listed addresses, and ends those of addresses that are no longer among them. */
  ofListed(kind: ListingKind): Promise<void> {
    const { table, listed, listedAddresses, isMapped } = this.#parts;
    if (listedAddresses().length + this.#lastListed.length === 0) return Promise.resolve();
    return this.#turns.take(`listed flows: ${kind}`, async () => {
      using open = new DisposableStack();
      const addresses = listedAddresses();
      const removed = this.#lastListed.filter((address) => !addresses.includes(address) && !isMapped(address));
      const protocol = kind === "udp" ? kind : undefined;
      const endOfMissing = (key: FlowKey): FlowEnd => (key.protocol === "udp" ? "timed-out" : "unknown");
      const options = { ...this.#optionsOf(kind), protocol, endOfMissing };
      const each = new Map([
        ...addresses.map((address) => [address, open.use(table.reconcile(address, options))] as const),
        ...removed.map((address) => [address, open.use(table.reconcile(address))] as const),
      ]);
      await listed?.list((flow) => each.get(flow.key.address)?.note(flow), protocol);
      for (const [address, reconciliation] of each) await this.#finish(address, reconciliation);
      this.#lastListed = addresses;
    });
  }

  /** Ends the flows of an address, unless it is mapped again by then. */
  endAll(address: IpAddress, end: FlowEnd): Promise<void> {
    return this.#turns.take(address, async () => {
      if (this.#parts.isMapped(address)) return;
      using reconciliation = this.#parts.table.reconcile(address, { endOfMissing: () => end });
      await this.#finish(address, reconciliation);
    });
  }

  #optionsOf(kind: ListingKind): ReconcileOptions {
    return { stays: (key, flow) => this.#parts.comparer.stays(key, flow, kind === "regular") };
  }

  async #finish(address: IpAddress, reconciliation: Reconciliation): Promise<void> {
    const { clock, sink, connections, onFull } = this.#parts;
    // An event that is older than the listing would otherwise open a connection a second time.
    if (connections !== undefined) await connections.readEvents();
    let refused = 0;
    const take = (applied: Applied) => {
      if (applied.kind === "event") sink.change(applied.flow);
      else if (applied.kind === "full") refused++;
    };
    await eachInSlices(reconciliation.finish(clock.nowMs()), take, slices);
    if (refused > 0) onFull(address, refused);
  }
}
