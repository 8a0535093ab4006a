/** Computes what one address contributes to the desired state of the gateways. It is pure, as projection.ts is. */
import { acceptKey, compareText, type GatewayTables, proofKey } from "../node/gateway-change.ts";
import type { Mapping, ProofRequest } from "../node/state.ts";
import { type AddressRemaps, activeOwners, holderOf, mappedPrivate, remapsInForce } from "./address-remaps.ts";
import { entryOf } from "./entry.ts";
import { proofId, type RemapState } from "./record.ts";
import { acceptsOf, returnPathOf } from "./return-path.ts";

export function gatewayPart(remaps: AddressRemaps): GatewayTables {
  return {
    mappings: [mappingOf(remaps)],
    accepts: acceptsOf(remaps).sort((a, b) => compareText(acceptKey(a), acceptKey(b))),
    proofs: [...proofsOf(remaps), ...repeatedProofs(remaps)].sort((a, b) => compareText(proofKey(a), proofKey(b))),
  };
}

function mappingOf(remaps: AddressRemaps): Mapping {
  return { address: remaps.base.address, private: mappedPrivate(remaps), generation: holderOf(remaps).generation };
}

function proofsOf(remaps: AddressRemaps): ProofRequest[] {
  const pending = remaps.pending;
  if (pending?.record.phase.kind !== "preparing" || !pending.live.linksUp) return [];
  return proofsThrough(remaps, pending);
}

function proofsThrough(remaps: AddressRemaps, state: RemapState): ProofRequest[] {
  const entry = entryOf(state.record).private;
  return activeOwners(remaps, state).map((owner) => ({
    id: proofId(state.record.id, owner),
    link: owner.link,
    targetPrivate: entry,
    mtu: owner.packetSize,
    answerPrivate: returnPathOf(remaps, state, owner) === "direct" ? owner.ownerPrivate : entry,
  }));
}

/**
 * While connections are followed, the gateways send proofs all the time. By them the target notices that its host has
 * stopped forwarding.
 */
function repeatedProofs(remaps: AddressRemaps): ProofRequest[] {
  const [current] = remapsInForce(remaps);
  if (current === undefined || current.record.phase.kind === "switching") return [];
  return proofsThrough(remaps, current).map((proof) => ({ ...proof, repeat: true }));
}
