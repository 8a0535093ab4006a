/**
 * Notices that another program has changed a table of nftables.
 *
 * The kernel counts the transactions of a network namespace. If the number is not the one after this process's own last
 * transaction, the table's listing is compared with the one after its last change by this process. So a check costs one
 * short request, and a listing only if another program has changed any table. Elements of sets are compared only by the
 * caller's function.
 */

import { processorMs } from "../../../runtime/processor-budget.ts";
import { KernelError } from "../kernel-error.ts";
import { decodeAttributes } from "../netlink/attributes.ts";
import { NetlinkSocket, netlinkFamily } from "../netlink/netlink.ts";
import { nftHeaderBytes, nftMessage } from "./nft-message.ts";
import { dumpTable } from "./nft-objects.ts";
import type { Nftables, NftablesOutcome } from "./nftables.ts";

const generationField = 1;
/** The attributes that identify an object and, for chains, the policy. */
const listed = [
  { type: nftMessage.getRule, fields: [2, 3] },
  { type: nftMessage.getChain, fields: [3, 2, 5] },
  { type: nftMessage.getSet, fields: [2, 16] },
] as const;
/** Checks between writing the rules and listing the table, so that the listing delays no series of changes. */
const quietChecks = 10;
/** A large table must also stay unchanged for this many times as long as its last listing took. */
const quietFactor = 5;
/** Checks until a doubtful table counts as changed, so that a busy program does not cause a rewrite at every check. */
const doubtChecks = 20;

export class TableWatch implements Disposable {
  /** An agent in a cluster has several watches. A transaction through one of them is not another program's for any. */
  static readonly #all = new Set<TableWatch>();
  readonly #nftables: Nftables;
  readonly #tables: readonly string[];
  readonly #hasElements: () => boolean;
  readonly #socket = new NetlinkSocket(netlinkFamily.netfilter);
  #generation: number;
  /** Another program has run a transaction since the last check. */
  #disturbed = false;
  /** Listing of the table as this process has written it; undefined if it was not taken yet. */
  #written: string | undefined;
  #quiet = 0;
  #listingMs = 0;
  #listingDueMs = 0;
  /** Checks left until the accepted table counts as changed; infinite if nothing is in doubt. */
  #trustedChecks = Number.POSITIVE_INFINITY;
  #wasDisturbed = false;
  /** The table was found changed, and was not written since. */
  #damaged = false;

  /**
   * Takes the present tables for the right ones.
   * @param tables family and name of each: "inet baton"
   * @param hasElements compares elements of sets; called only after transactions of other programs
   */
  constructor(nftables: Nftables, tables: readonly string[], hasElements = (): boolean => true) {
    this.#nftables = nftables;
    this.#tables = tables;
    this.#hasElements = hasElements;
    this.#generation = this.#read();
    this.#written = this.#list();
    TableWatch.#all.add(this);
  }

  /** Whether the last {@link hasChanged} has found a transaction of another program, in any table. */
  get wasDisturbed(): boolean {
    return this.#wasDisturbed;
  }

  /** The table counts as changed only because another program has run a transaction, in any table, while this process wrote. */
  get isInDoubt(): boolean {
    return !this.#damaged && this.#trustedChecks < 0;
  }

  /** Whether there is a listing to compare. Without one, a transaction of another program in any table counts as a change. */
  get canCompare(): boolean {
    return this.#written !== undefined;
  }

  run(commands: string): NftablesOutcome {
    const before = this.#generation;
    const outcome = this.during(() => this.#nftables.run(commands));
    // A refused transaction is not counted.
    if (!outcome.ok && this.#generation !== before) for (const watch of TableWatch.#all) watch.#disturbed = true;
    return outcome;
  }

  /** Runs a function with one transaction of this process. All of them must go through this method or {@link run}. */
  during<T>(transaction: () => T): T {
    return TableWatch.own(transaction);
  }

  /** {@link during} for code that has no watch. Calls may be nested, with one transaction in each inner call. */
  static own<T>(transaction: () => T): T {
    TableWatch.#advance(0);
    const outcome = transaction();
    TableWatch.#advance(1);
    return outcome;
  }

  static #advance(ownTransactions: number): void {
    let generation: number | undefined;
    for (const watch of TableWatch.#all) {
      generation ??= watch.#read();
      if ((generation - watch.#generation) >>> 0 > ownTransactions) watch.#disturbed = true;
      watch.#generation = generation;
    }
  }

  /** Call it after a transaction that has changed more than the elements of sets. */
  rewritten(): void {
    this.#written = undefined;
    this.#damaged = false;
    this.#quiet = 0;
    this.#listingDueMs = performance.now() + quietFactor * this.#listingMs;
  }

  /**
   * Takes the present table for the right one; call it after restoring the table. If another program has run a
   * transaction since the last check, it may have removed something again, and a later check reports a change.
   */
  accept(): void {
    this.#trustedChecks = Number.POSITIVE_INFINITY;
    this.#damaged = false;
    this.acceptPart();
  }

  /** Like {@link accept}, after writing only some of the tables. Damage and doubts remain, because they may concern the others. */
  acceptPart(): void {
    this.#written = this.#list();
    const generation = this.#read();
    if (this.#disturbed || generation !== this.#generation)
      this.#trustedChecks = Math.min(this.#trustedChecks, doubtChecks);
    this.#disturbed = false;
    this.#generation = generation;
  }

  /**
   * Returns whether another program has changed the table since this process wrote it. If the program ran a transaction
   * before the table was listed, the table counts as changed.
   */
  hasChanged(): boolean {
    const generation = this.#read();
    const disturbed = this.#disturbed || generation !== this.#generation;
    this.#generation = generation;
    this.#disturbed = false;
    this.#wasDisturbed = disturbed;
    this.#trustedChecks--;
    if (disturbed)
      this.#damaged ||= this.#written === undefined || this.#written !== this.#list() || !this.#hasElements();
    else this.#quiet++;
    const isQuiet = this.#quiet >= quietChecks && performance.now() >= this.#listingDueMs;
    if (!this.#damaged && this.#written === undefined && isQuiet) {
      const beforeMs = processorMs();
      const listing = this.#list();
      this.#listingMs = processorMs() - beforeMs;
      if (this.#read() === generation) this.#written = listing;
    }
    return this.#damaged || this.isInDoubt;
  }

  [Symbol.dispose](): void {
    TableWatch.#all.delete(this);
    this.#socket[Symbol.dispose]();
  }

  /** Names and handles of all rules, chains and sets. A changed rule has another handle. */
  #list(): string {
    const objects = this.#tables.flatMap((table) =>
      listed.flatMap(({ type, fields }) =>
        dumpTable(this.#socket, type, table).map((object) =>
          fields.map((field) => Buffer.from(object.bytes(field) ?? []).toString("hex")).join(" "),
        ),
      ),
    );
    return objects.join("\n");
  }

  #read(): number {
    const operation = "read the generation of the nftables rules";
    for (const { payload } of this.#socket.request(
      nftMessage.getGeneration,
      0,
      new Uint8Array(nftHeaderBytes),
      operation,
    )) {
      const generation = decodeAttributes(payload.subarray(nftHeaderBytes))?.be32(generationField);
      if (generation !== undefined) return generation;
    }
    throw new KernelError(operation, "EBADMSG", "the answer has no generation");
  }
}
