/** Computes what one address contributes to the desired state of the gateways. It is pure, as projection.ts is. */
import { acceptKey, compareText, type GatewayTables, proofKey } from "../node/gateway-change.ts";
import type { Mapping, ProofRequest } from "../node/state.ts";
import { activeOwners, type Chain, holderOf, mappedPrivate, structuresOf } from "./address-remaps.ts";
import { entryOf } from "./entry.ts";
import { proofId, type RemapState } from "./record.ts";
import { acceptsOf, returnPathOf } from "./return-path.ts";

export function gatewayPart(chain: Chain): GatewayTables {
  return {
    mappings: [mappingOf(chain)],
    accepts: acceptsOf(chain).sort((a, b) => compareText(acceptKey(a), acceptKey(b))),
    proofs: [...proofsOf(chain), ...repeatedProofs(chain)].sort((a, b) => compareText(proofKey(a), proofKey(b))),
  };
}

function mappingOf(chain: Chain): Mapping {
  return { address: chain.base.address, private: mappedPrivate(chain), generation: holderOf(chain).generation };
}

function proofsOf(chain: Chain): ProofRequest[] {
  const pending = chain.pending;
  if (pending?.record.phase.kind !== "preparing" || !pending.live.linksUp) return [];
  return proofsThrough(chain, pending);
}

function proofsThrough(chain: Chain, state: RemapState): ProofRequest[] {
  const entry = entryOf(state.record).private;
  return activeOwners(chain, state).map((owner) => ({
    id: proofId(state.record.id, owner),
    link: owner.link,
    targetPrivate: entry,
    mtu: owner.packetSize,
    answerPrivate: returnPathOf(chain, state, owner) === "direct" ? owner.ownerPrivate : entry,
  }));
}

/**
 * While connections are followed, the gateways send proofs all the time. By them the target notices that its host has
 * stopped forwarding.
 */
function repeatedProofs(chain: Chain): ProofRequest[] {
  const [ruling] = structuresOf(chain);
  if (ruling === undefined || ruling.record.phase.kind === "switching") return [];
  return proofsThrough(chain, ruling).map((proof) => ({ ...proof, repeat: true }));
}
