/** Computes what one address contributes to the desired state of the gateways. It is pure, as projection.ts is. */

import type { IpAddress } from "../../flow/address.ts";
import { acceptKey, compareText, type GatewayTables, proofKey } from "../../node/gateway-change.ts";
import type { Accept, Mapping, ProofRequest } from "../../node/state.ts";
import { type AddressRemaps, entriesOf, hasReturnedTo, holderOf, remapsInForce } from "../address-remaps.ts";
import { entryOf } from "../entry.ts";
import { stillHolds } from "../phase.ts";
import { answersDirectly, returnPathOf } from "../return-path.ts";
import { proofRequests } from "./proof-requests.ts";

export function gatewayOrders(remaps: AddressRemaps): GatewayTables {
  return {
    mappings: [mappingOf(remaps)],
    accepts: acceptsOf(remaps).sort((a, b) => compareText(acceptKey(a), acceptKey(b))),
    proofs: proofsOf(remaps).sort((a, b) => compareText(proofKey(a), proofKey(b))),
  };
}

function mappingOf(remaps: AddressRemaps): Mapping {
  return { address: remaps.base.address, private: entriesOf(remaps).private, generation: holderOf(remaps).generation };
}

/**
 * Private addresses that the gateways translate to the public one, in addition to the address's mapping. A source keeps
 * its return path even if the address moves on. So a translation that was removed is never needed again.
 */
export function acceptsOf(remaps: AddressRemaps): Accept[] {
  const { address } = remaps.base;
  const mapped = entriesOf(remaps).private;
  const accepts = new Map<IpAddress, Accept>();
  const add = (own: IpAddress, retiring: boolean) => {
    if (own === mapped) return;
    const kept = accepts.get(own)?.retiring === false;
    accepts.set(own, { address, private: own, retiring: retiring && !kept });
  };
  for (const { record } of remapsInForce(remaps)) {
    if (record.phase.kind !== "switching") continue;
    const retires = record.phase.stage === "retire";
    if (record.relay === undefined) add(record.sourcePrivate, retires && !answersDirectly(record));
    else add(record.relay.private, retires);
  }
  for (const { record } of remaps.flipped) {
    if (record.sourceRetiring === true && stillHolds(record)) add(record.sourcePrivate, true);
    if (!answersDirectly(record) || !stillHolds(record) || hasReturnedTo(remaps, record.source, record.generation))
      continue;
    add(record.sourcePrivate, record.phase.kind === "draining" && record.phase.retiring === true);
  }
  if (remaps.pending?.record.phase.kind === "arming") add(entryOf(remaps.pending.record).private, false);
  for (const { port, private: own } of entriesOf(remaps).ports ?? []) {
    const ports = [...(accepts.get(own)?.ports ?? []), port];
    if (own !== mapped) accepts.set(own, { address, private: own, retiring: false, ports });
  }
  return [...accepts.values()];
}

function proofsOf(remaps: AddressRemaps): ProofRequest[] {
  return proofRequests(remaps, (state, owner) => {
    const entry = entryOf(state.record).private;
    const isDirect = returnPathOf(remaps, state, owner) === "direct";
    return { targetPrivate: entry, answerPrivate: isDirect ? owner.ownerPrivate : entry };
  });
}
