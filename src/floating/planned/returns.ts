/** Tells an address's return to a peer that has resumed from a failover to a peer that is still drained. Pure. */

/** For how many updates this host has drained although the peer wanted to drain. Undefined if no peer has drained. */
export type ReturnState = number | undefined;

/** A quick mover returns the address before the peer's agent has reported the end of its drain request. */
const lateUpdatesMax = 2;

export function nextReturnState(state: ReturnState, seen: { peerLeaves: boolean; isDraining: boolean }): ReturnState {
  if (!seen.peerLeaves) return state;
  return seen.isDraining ? (state ?? 0) + 1 : 0;
}

export const isPlannedReturn = (state: ReturnState): boolean => state !== undefined && state <= lateUpdatesMax;
