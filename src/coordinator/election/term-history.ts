/**
 * Decides whether the store can explain the state that a node holds: the store has the lease of the leader that sent
 * it and the writes that it was computed from, or a leader has adopted them, or an operator has accepted the state. Pure.
 *
 * A store that was emptied, restored from a backup or set back by a power cut does not know which addresses the nodes serve.
 * A state computed from it would take these addresses from the node. Therefore the leader sends such a node nothing (SPEC F7).
 */
import type { Fence } from "../../core/node/fence.ts";
import { leaseInDigest, leaseKeyOf, type WritePosition, writesInDigest } from "./write-position.ts";

/** A term as the store records it. */
export interface KnownTerm {
  readonly leader: string;
  readonly lease: string;
}

/** The current leader's own term. */
export interface OwnTerm {
  readonly term: bigint;
  readonly name: string;
  readonly lease: string;
}

export type FenceOrigin =
  /** A leader recorded in this store sent the state, or an operator accepted it. */
  | { readonly kind: "known" }
  /** This leader is outdated, or its store was reset to an earlier content. */
  | { readonly kind: "newer" }
  /**
   * The store does not have the lease, or lacks writes of it. `acceptable`: an operator can accept the state, so that the leader may replace
   * it.
   */
  | { readonly kind: "unexplained"; readonly reason: string; readonly acceptable: boolean };

/**
 * A term that is further above the store's newest one is invalid. Claiming the term after it would use up the range of
 * numbers.
 */
export const termsAheadMax = 1_000_000n;

export class TermHistory {
  readonly #terms: ReadonlyMap<bigint, KnownTerm>;
  /** States of terms up to this one are accepted; 0: none. */
  #accepted: bigint;
  readonly #positions = new Map<string, WritePosition>();

  /** `positions`: the newest write of each earlier lease whose effect the store has. */
  constructor(terms: ReadonlyMap<bigint, KnownTerm>, accepted: bigint, positions: readonly WritePosition[] = []) {
    this.#terms = terms;
    this.#accepted = accepted;
    for (const position of positions) this.add(position);
  }

  /** The store has the effect of all writes up to this position. */
  add(position: WritePosition): void {
    if (position.writes > (this.#positions.get(leaseKeyOf(position))?.writes ?? -1))
      this.#positions.set(leaseKeyOf(position), position);
  }

  /** Whether the store has the lease itself, and not only what was adopted of it. */
  hasLease({ term, lease }: Pick<WritePosition, "term" | "lease">): boolean {
    return this.#terms.get(term)?.lease === lease;
  }

  /** Whether the store has the effect of all writes up to this position of an earlier leader, or an operator has accepted their loss. */
  explains(position: WritePosition): boolean {
    const hasLease = this.hasLease(position);
    // The leader that stored an acceptance may have written more afterwards.
    if (position.term < this.#accepted || (position.term === this.#accepted && !hasLease)) return true;
    return position.writes <= (this.#positions.get(leaseKeyOf(position))?.writes ?? (hasLease ? 0 : -1));
  }

  get accepted(): bigint {
    return this.#accepted;
  }

  accept(term: bigint): void {
    if (term > this.#accepted) this.#accepted = term;
  }

  /** Where the state that a node holds comes from, as seen by the leader of `own`. */
  originOf(held: Fence, own: OwnTerm): FenceOrigin {
    if (held.term > own.term + termsAheadMax)
      return { kind: "unexplained", reason: implausible(held, own), acceptable: false };
    if (held.term > own.term) return { kind: "newer" };
    if (held.term === own.term) return { kind: isOf(held, { leader: own.name, lease: own.lease }) ? "known" : "newer" };
    const term = this.#terms.get(held.term);
    const lease = term !== undefined && isOf(held, term) ? term.lease : (held.lease ?? leaseInDigest(held.digest));
    return this.explains({ term: held.term, lease, writes: writesInDigest(held.digest, lease) })
      ? { kind: "known" }
      : { kind: "unexplained", reason: unknown(held, term), acceptable: true };
  }
}

/**
 * The term to claim next: higher than the newest one in the store, and than the highest one that a node holds if that
 * is valid.
 */
export function nextTerm(newest: bigint, nodeTerm: bigint): bigint {
  return (nodeTerm > newest && nodeTerm <= newest + termsAheadMax ? nodeTerm : newest) + 1n;
}

/** Nodes of earlier versions don't report the lease. Then the leader's name decides. */
function isOf(held: Fence, term: KnownTerm): boolean {
  return held.leader === term.leader && (held.lease === undefined || held.lease === term.lease);
}

function unknown(held: Fence, known: KnownTerm | undefined): string {
  const { term, leader } = held;
  const other =
    known && (isOf(held, known) ? "has lost the last writes of that term" : "has another lease for that term");
  const store = `the store ${other ?? "has no such term"}`;
  const next =
    'if the store was lost, restore it, or correct the address mappings and then run "baton cluster begin-anew"';
  return `its state is from ${leader} in term ${term}, but ${store}: ${next}`;
}

function implausible({ term }: Fence, own: OwnTerm): string {
  const next = "stop the node, and remove its rules from the kernel with --cleanup";
  return `its state is from term ${term}, more than ${termsAheadMax} above term ${own.term} of this cluster, so it is invalid here: ${next}`;
}
