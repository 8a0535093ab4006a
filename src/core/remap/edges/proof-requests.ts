/** Which channels of an address are to be proven now. The edge decides who sends the proofs. */
import type { ProofRequest } from "../../node/state.ts";
import { type AddressRemaps, activeOwners, remapsInForce } from "../address-remaps.ts";
import { type OwnerLink, proofId, type RemapState } from "../record.ts";

type Ends = Required<Pick<ProofRequest, "targetPrivate" | "answerPrivate">>;

/**
 * While connections are followed, the proofs are repeated all the time. By them the target notices that its host has
 * stopped forwarding.
 *
 * @param endsOf undefined if the node sends no proofs for this remap
 */
export function proofRequests(
  remaps: AddressRemaps,
  endsOf: (state: RemapState, owner: OwnerLink) => Ends | undefined,
): ProofRequest[] {
  const through = (state: RemapState): ProofRequest[] =>
    activeOwners(remaps, state).flatMap((owner) => {
      const ends = endsOf(state, owner);
      if (ends === undefined) return [];
      const { targetPrivate, answerPrivate } = ends;
      const id = proofId(state.record.id, owner);
      return { id, link: owner.link, targetPrivate, mtu: owner.packetSize, answerPrivate };
    });
  const { pending } = remaps;
  const [current] = remapsInForce(remaps);
  const first = pending?.record.phase.kind === "preparing" && pending.live.linksUp ? through(pending) : [];
  const repeated = current === undefined || current.record.phase.kind === "switching" ? [] : through(current);
  return [...first, ...repeated.map((proof) => ({ ...proof, repeat: true as const }))];
}
