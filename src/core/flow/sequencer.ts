/**
 * Builds the numbered messages that an instance publishes to each shard.
 *
 * Invariants: the messages of a shard have the order of the events that caused them. Dropped changes leave a gap in the
 * sequence, so that trackers notice. After a drop, the shard accepts nothing until a snapshot of the whole shard is
 * requested.
 */

import type { IpAddress } from "./address.ts";
import type { Coalesced, FlowEvent, FlowEventBatch, Forward } from "./events.ts";
import type { FlowRow } from "./flow.ts";
import { flowKeyText } from "./flow.ts";
import type { Digest } from "./key-digest.ts";
import type { AddressPlace } from "./layout.ts";
import type { Layouts } from "./layouts.ts";

export interface SequencerOptions {
  readonly instance: string;
  readonly boot: string;
  readonly layouts: Layouts;
  /** Maximum number of rows in a message. */
  readonly rowsMax: number;
  /** Maximum number of rows in a page of a snapshot. A page is read in one go. Default: `rowsMax`. */
  readonly pageRowsMax?: number;
  /** Maximum number of changes not yet taken, of all shards together. */
  readonly bufferedMax: number;
  /** If false, a flow that opens and closes within one window is published like any other, not only counted. */
  readonly coalesce?: boolean;
}

export interface FlowChange extends FlowRow {
  /** True if the flow is new. If it is closed, or closes within the same window, it is only counted. */
  readonly opens?: boolean;
}

export type ChangeOutcome =
  | "buffered"
  /** Buffered, and the shard now has a full message. */
  | "full"
  /**
   * Dropped, together with everything that was waiting for the shard. The shard accepts no changes until a snapshot of
   * the whole shard is requested.
   */
  | "overflow";

/** Identifies a requested message, such as a barrier or the end of a snapshot, until it is taken or dropped. */
export type Ticket = number;

export interface Taken {
  readonly batch: FlowEventBatch;
  /** Ticket that is complete once this message is stored. */
  readonly ticket?: Ticket;
}

export type Ordered =
  | { readonly kind: "ordered"; readonly ticket: Ticket }
  /** Changes of this shard were dropped, so it needs a snapshot of the whole shard first. */
  | { readonly kind: "snapshot-needed" }
  | { readonly kind: "too-many" };

/** Maximum number of waiting barriers per shard, and of waiting `places` messages. */
const barriersMax = 256;
/** Maximum number of waiting snapshots per shard. A drain asks for one of each address in a batch, and all may be in one shard. */
export const snapshotsMax = 256;
/**
 * Maximum number of rows read for a page, as a multiple of the page's size. It limits the time for a page to
 * milliseconds even if most rows belong to other shards.
 */
const readPerRowMax = 16;

type Draft =
  | { readonly kind: "event"; readonly event: FlowEvent; readonly ticket?: Ticket }
  | Pages
  | { readonly kind: "end"; readonly pages: Pages; readonly ticket?: Ticket };

interface Pages {
  readonly kind: "pages";
  readonly snapshot: bigint;
  readonly rows: Iterator<FlowRow>;
  readonly isWanted: (row: FlowRow) => boolean;
  /** Number of rows taken so far. */
  flows: number;
}

interface Shard {
  sequence: bigint;
  /** Changes were dropped, and no snapshot has been requested since. */
  lost: boolean;
  rows: (FlowRow | undefined)[];
  /** The latest row of each key, and whether the flow opened within this window. */
  latest: Map<string, { readonly index: number; readonly opens: boolean }>;
  /**
   * Rows of the window below this index may already be in a page of a snapshot, so the ends of their flows must be
   * published.
   */
  pagedRows: number;
  coalesced: Map<IpAddress, number>;
  drafts: Draft[];
}

export class FlowSequencer {
  readonly #options: SequencerOptions;
  readonly #shards = new Map<number, Shard>();
  #buffered = 0;
  #lastSnapshot = 0n;
  #lastTicket = 0;
  readonly #dropped: Ticket[] = [];

  constructor(options: SequencerOptions) {
    this.#options = options;
  }

  /** Number of changes not yet taken. */
  get buffered(): number {
    return this.#buffered;
  }

  change(index: number, change: FlowChange): ChangeOutcome {
    const shard = this.#shard(index);
    if (shard.lost) return "overflow";
    if (this.#buffered >= this.#options.bufferedMax) {
      this.#dropPending(shard);
      return "overflow";
    }
    this.#merge(shard, change);
    if (shard.rows.length < this.#options.rowsMax) return "buffered";
    this.#seal(shard);
    return "full";
  }

  /** Ends the window of a shard, so that its changes can be taken. */
  seal(index: number): void {
    this.#seal(this.#shard(index));
  }

  /** Later changes no longer replace or cancel those collected so far. They may still share a message with them. */
  keepChanges(index: number): void {
    this.#shard(index).latest.clear();
  }

  /** Returns the shards that have changes to seal or messages to take. */
  busyShards(): number[] {
    return [...this.#shards].filter(([, it]) => it.drafts.length > 0 || hasWindow(it)).map(([index]) => index);
  }

  /** Returns the shards whose changes were dropped and that need a snapshot. */
  lostShards(): number[] {
    return [...this.#shards].filter(([, it]) => it.lost).map(([index]) => index);
  }

  /**
   * Requests a snapshot of all flows of `addresses`, or of the whole shard if `addresses` is empty. Flows that belong
   * to other shards are skipped.
   *
   * `flows` is read page by page as the messages are taken, and may iterate over a table that changes meanwhile. It
   * must return every flow that exists now and stays open, and the caller must report every change through
   * {@link change}. A snapshot of the whole shard also repeats which flows the shard has been released from, because
   * that message may have been lost too.
   */
  snapshot(index: number, addresses: readonly IpAddress[], flows: Iterable<FlowRow>): Ordered {
    const shard = this.#shard(index);
    // Use the current layouts for all pages. Under a later layout, the pages would leave out flows, and trackers would
    // consider these ended.
    const members = this.#options.layouts.membersOf(index, addresses);
    const isNone = addresses.length > 0 && members.places.every(({ bucket }) => bucket === undefined);
    const rows = isNone ? [] : flows;
    const released = addresses.length > 0 ? [] : this.#options.layouts.releasedIn(index);
    if (addresses.length === 0) shard.lost = false;
    return this.#order(shard, "end", snapshotsMax, (ticket) => {
      this.#lastSnapshot += 1n;
      const snapshot = this.#lastSnapshot;
      const isWanted = ({ key }: FlowRow): boolean => members.has(key);
      const pages: Pages = { kind: "pages", snapshot, rows: rows[Symbol.iterator](), isWanted, flows: 0 };
      const begin: Draft = {
        kind: "event",
        event: { kind: "snapshot-begin", snapshot, addresses, places: members.places },
      };
      if (released.length === 0) return [begin, pages, { kind: "end", pages, ticket }];
      const event: FlowEvent = { kind: "places", places: released, released: true };
      return [begin, pages, { kind: "end", pages }, { kind: "event", event, ticket }];
    });
  }

  barrier(index: number, id: string): Ordered {
    const shard = this.#shard(index);
    return this.#order(shard, "barrier", barriersMax, (ticket) => [
      { kind: "event", event: { kind: "barrier", id }, ticket },
    ]);
  }

  /**
   * Announces which flows belong to the shard under a new layout, which is adopted once this message is stored.
   * `released` means that all flows have been published to the shards of this layout.
   */
  places(index: number, places: readonly AddressPlace[], released: boolean): Ordered {
    const shard = this.#shard(index);
    return this.#order(shard, "places", barriersMax, (ticket) => [
      { kind: "event", event: { kind: "places", places, released }, ticket },
    ]);
  }

  /**
   * Publishes whose flows this instance forwards in the shard. The list must be complete. It is dropped together with
   * the shard's changes.
   */
  forwards(index: number, forwards: readonly Forward[]): void {
    this.#append(index, { kind: "forwarding", forwards });
  }

  /** Publishes a tick if the shard has nothing else to publish. */
  tick(index: number): void {
    const shard = this.#shard(index);
    if (shard.drafts.length === 0 && !hasWindow(shard)) this.#append(index, { kind: "tick" });
  }

  /**
   * Publishes the digest of all flows of the shard, including every change so far. It is skipped while a snapshot is
   * being sent: the snapshot's pages may be newer than the digest, and the snapshot repairs any difference anyway. It
   * is also skipped while flows move between shards.
   */
  digest(index: number, { flows, keyXor }: Digest): void {
    const paging = this.#shard(index).drafts.some(({ kind }) => kind === "pages");
    if (!paging && !this.#options.layouts.isMoving(index)) this.#append(index, { kind: "digest", flows, keyXor });
  }

  /** Returns the next message of the shard with its sequence number. Messages must be stored in this order. */
  take(index: number): Taken | undefined {
    const shard = this.#shard(index);
    const draft = shard.drafts[0];
    switch (draft?.kind) {
      case undefined:
        return undefined;
      case "pages":
        return this.#takePage(index, shard, draft) ?? this.take(index);
      case "end": {
        shard.drafts.shift();
        const { snapshot, flows } = draft.pages;
        return this.#taken(index, shard, { kind: "snapshot-end", snapshot, flows }, draft.ticket);
      }
      case "event": {
        shard.drafts.shift();
        if (draft.event.kind === "changes") this.#buffered -= draft.event.rows.length;
        return this.#taken(index, shard, draft.event, draft.ticket);
      }
      default:
        return draft satisfies never;
    }
  }

  /** A message that was taken is lost. Drops everything that waits for the shard, as a full buffer does. */
  lose(index: number): void {
    this.#dropPending(this.#shard(index));
  }

  /** Returns the tickets whose messages were dropped since the last call. */
  takeDropped(): Ticket[] {
    return this.#dropped.splice(0);
  }

  /** Returns undefined if there are no more rows. A page may be empty if none of the rows read belong to the shard. */
  #takePage(index: number, shard: Shard, draft: Pages): Taken | undefined {
    const rows: FlowRow[] = [];
    const { rowsMax, pageRowsMax = rowsMax } = this.#options;
    let isDone = false;
    for (let read = 0; read < readPerRowMax * pageRowsMax && rows.length < pageRowsMax && !isDone; read++) {
      const next = draft.rows.next();
      if (next.done === true) isDone = true;
      else if (draft.isWanted(next.value)) rows.push(next.value);
    }
    if (isDone) shard.drafts.shift();
    if (isDone && rows.length === 0) return undefined;
    draft.flows += rows.length;
    shard.pagedRows = shard.rows.length;
    return this.#taken(index, shard, { kind: "snapshot-page", snapshot: draft.snapshot, rows });
  }

  #append(index: number, event: FlowEvent): void {
    const shard = this.#shard(index);
    if (shard.lost) return;
    this.#seal(shard);
    shard.drafts.push({ kind: "event", event });
  }

  #merge(shard: Shard, change: FlowChange): void {
    if (change.opens === true && change.state === "closed" && this.#options.coalesce !== false) {
      countBrief(shard, change);
      return;
    }
    const opens = change.opens === true;
    const row = change.opens === undefined ? change : withoutOpens(change);
    if (this.#options.coalesce === false) {
      this.#buffered++;
      shard.rows.push(row);
      return;
    }
    const text = flowKeyText(row.key);
    const known = shard.latest.get(text);
    const before = known === undefined ? undefined : shard.rows[known.index];
    if (known === undefined || before === undefined || before.state === "closed") {
      this.#buffered++;
      shard.latest.set(text, { index: shard.rows.push(row) - 1, opens });
    } else if (row.state === "closed" && known.opens && known.index >= shard.pagedRows) {
      this.#buffered--;
      shard.rows[known.index] = undefined;
      shard.latest.delete(text);
      countBrief(shard, row);
    } else {
      shard.rows[known.index] = row;
    }
  }

  #seal(shard: Shard): void {
    if (!hasWindow(shard)) return;
    const rows = shard.rows.filter((row) => row !== undefined);
    const coalesced = [...shard.coalesced].map(([address, flows]): Coalesced => ({ address, flows }));
    shard.drafts.push({ kind: "event", event: { kind: "changes", rows, coalesced } });
    clearWindow(shard);
  }

  #order(shard: Shard, last: "end" | "barrier" | "places", max: number, drafts: (ticket: Ticket) => Draft[]): Ordered {
    if (shard.lost) return { kind: "snapshot-needed" };
    const kindOf = (draft: Draft) => (draft.kind === "event" ? draft.event.kind : draft.kind);
    if (shard.drafts.filter((draft) => kindOf(draft) === last).length >= max) return { kind: "too-many" };
    this.#seal(shard);
    const ticket = ++this.#lastTicket;
    shard.drafts.push(...drafts(ticket));
    return { kind: "ordered", ticket };
  }

  #dropPending(shard: Shard): void {
    for (const draft of shard.drafts) {
      if (draft.kind === "pages") continue;
      if (draft.kind === "event" && draft.event.kind === "changes") this.#buffered -= draft.event.rows.length;
      if (draft.ticket !== undefined) this.#dropped.push(draft.ticket);
    }
    this.#buffered -= shard.rows.filter((row) => row !== undefined).length;
    shard.drafts = [];
    clearWindow(shard);
    shard.lost = true;
    shard.sequence += 1n;
  }

  /** Assigns the next sequence number to a message. */
  #taken(index: number, shard: Shard, body: FlowEvent, ticket?: Ticket): Taken {
    shard.sequence += 1n;
    const { instance, boot } = this.#options;
    const batch = { instance, boot, shard: index, sequence: shard.sequence, body };
    return ticket === undefined ? { batch } : { batch, ticket };
  }

  #shard(index: number): Shard {
    let shard = this.#shards.get(index);
    if (shard === undefined) {
      shard = {
        sequence: 0n,
        lost: false,
        rows: [],
        latest: new Map(),
        pagedRows: 0,
        coalesced: new Map(),
        drafts: [],
      };
      this.#shards.set(index, shard);
    }
    return shard;
  }
}

function countBrief({ coalesced }: Shard, { key: { address } }: FlowRow): void {
  coalesced.set(address, (coalesced.get(address) ?? 0) + 1);
}

function hasWindow(shard: Shard): boolean {
  return shard.rows.length > 0 || shard.coalesced.size > 0;
}

function clearWindow(shard: Shard): void {
  shard.rows = [];
  shard.latest = new Map();
  shard.pagedRows = 0;
  shard.coalesced = new Map();
}

function withoutOpens({ opens: _opens, ...row }: FlowChange): FlowRow {
  return row;
}
