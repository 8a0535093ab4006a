/**
 * A fence identifies a node's desired state and the coordinator that ordered it.
 *
 * A node stores the fence together with the state, and {@link judgeFence} decides whether a new state may replace it.
 * This protects the node from a leader that does not know that it has been replaced, and from a store that has lost
 * writes.
 */

export interface Fence {
  /** Term of the coordinator's lease. */
  readonly term: bigint;
  readonly leader: string;
  /**
   * Identifies the lease, in hexadecimal. Term and leader are not enough: a store that was emptied counts its terms
   * from 1 again. Absent in fences from versions that did not send it.
   */
  readonly lease?: string;
  /** Number of the node's state. It increases by one with each change. */
  readonly generation: bigint;
  /** SHA-256 of the encoded state, hexadecimal. */
  readonly digest: string;
}

export type FenceVerdict =
  /** The state is newer than that of the node. */
  | { readonly kind: "apply" }
  /** The node already has this state. Only the term and the leader may be newer. */
  | { readonly kind: "repeat" }
  | { readonly kind: "refuse"; readonly reason: string };

export function judgeFence(held: Fence | undefined, offered: Fence): FenceVerdict {
  if (held === undefined) return { kind: "apply" };
  if (offered.term < held.term)
    return refuse(`term ${offered.term} is below ${held.term}, the term of this node's state`);
  if (offered.term === held.term && offered.leader !== held.leader)
    return refuse(`term ${offered.term} belongs to ${held.leader}, not to ${offered.leader}`);
  if (offered.term === held.term && !isSameLease(held, offered))
    return refuse(`term ${offered.term} of ${offered.leader} has another lease than this node's state`);
  if (offered.generation < held.generation)
    return refuse(`generation ${offered.generation} is below ${held.generation}, the generation of this node's state`);
  if (offered.generation > held.generation) return { kind: "apply" };
  if (offered.digest !== held.digest)
    return refuse(`generation ${offered.generation} was already applied with other content`);
  return { kind: "repeat" };
}

/**
 * What a node reports if an earlier run has left this fence in the kernel, and the state itself is lost. No state has this
 * digest, so the coordinator sends the state again, with a higher generation.
 */
export function withUnknownState(fence: Fence): Fence {
  return { ...fence, digest: "00".repeat(32) };
}

export function isSameFence(one: Fence | undefined, other: Fence | undefined): boolean {
  if (one === undefined || other === undefined) return one === other;
  const { term, leader, lease, generation, digest } = one;
  const isSameOrder = term === other.term && leader === other.leader && lease === other.lease;
  return isSameOrder && generation === other.generation && digest === other.digest;
}

/**
 * Compares the leases of two fences with the same term and leader. They count as equal if one of the fences has no
 * lease.
 */
function isSameLease(one: Fence, other: Fence): boolean {
  return one.lease === undefined || other.lease === undefined || one.lease === other.lease;
}

function refuse(reason: string): FenceVerdict {
  return { kind: "refuse", reason };
}
