/** What the gateways must acknowledge in each step of a remap. Gateways that an operator has removed are not waited for. */

import type { IpAddress } from "../../flow/address.ts";
import { entriesWith } from "../../node/entries.ts";
import { mappingIn } from "../../node/gateway-change.ts";
import type { Edge, Flip } from "../edge.ts";
import { entryOf } from "../entry.ts";
import type { RemapState, Wait } from "../record.ts";
import { answersDirectly } from "../return-path.ts";
import { nodeWait, type Test, type View } from "../waits.ts";
import type { GatewayFacts } from "../world.ts";
import { acceptsOf } from "./gateway-orders.ts";

export const gatewayWaits: Edge["waits"] = {
  prepare: (_state, { world }) =>
    [...world.gateways.values()]
      .filter(({ connected }) => !connected)
      .map(({ name }) => ({ node: name, what: "to connect", kind: "node" })),

  arm: ({ record }, view) => {
    const { address } = record;
    const own = entryOf(record).private;
    return everyGateway(view, `to translate replies from ${own} to ${address}`, ({ applied }) => {
      if (applied === undefined) return false;
      if (mappingIn(applied, address)?.private === own) return true;
      return entriesWith(applied.accepts, "private", own).some((entry) => entry.address === address);
    });
  },

  // A source with direct return stays translated until its drain is complete.
  retire: ({ record }, view) => {
    if (record.relay !== undefined) return untranslated(record.address, record.relay.private, view);
    return answersDirectly(record) ? [] : untranslated(record.address, record.sourcePrivate, view);
  },

  drained: ({ record }, view) => untranslated(record.address, record.sourcePrivate, view),

  // The private address is free only when no gateway translates it.
  finalize: ({ record }, view) => {
    const isWanted = acceptsOf(view.remaps).some((accept) => accept.private === record.sourcePrivate);
    const mayRemain = answersDirectly(record) || record.sourceRetiring === true;
    return mayRemain && !isWanted ? untranslated(record.address, record.sourcePrivate, view) : [];
  },

  // The target may be the source of an earlier remap, which still needs the translation.
  abort: ({ record: { address, targetPrivate } }, view) => {
    if (acceptsOf(view.remaps).some((accept) => accept.private === targetPrivate)) return [];
    return everyGateway(view, `to stop translating ${targetPrivate} to ${address}`, ({ connected, applied }) => {
      if (!connected) return true;
      return applied?.accepts.every((entry) => entry.private !== targetPrivate || entry.ports !== undefined);
    });
  },
};

/** A mapping has the generation of the newest flip, whichever part of the address has moved. Gateways never refuse. */
export function gatewayFlip({ record }: RemapState, view: View): Flip {
  const { address, generation } = record;
  const what = `to send packets for ${address} to ${entryOf(record).instance}`;
  return {
    waits: everyGateway(view, what, ({ applied }) => applied && mappingIn(applied, address)?.generation === generation),
  };
}

/** Waits until no gateway translates a private address, unless the address or one of its ports is mapped to it. */
function untranslated(address: IpAddress, own: IpAddress, view: View): Wait[] {
  return everyGateway(view, `to stop translating ${own} to ${address}`, ({ applied, status }) => {
    if (applied === undefined) return false;
    if (mappingIn(applied, address)?.private === own) return true;
    const accept = entriesWith(applied.accepts, "private", own).find((entry) => entry.address === address);
    return accept === undefined || accept.ports !== undefined || (accept.retiring && status.retired.includes(own));
  });
}

function everyGateway(view: View, what: string, done: Test<GatewayFacts>): Wait[] {
  return [...view.world.gateways.values()].flatMap((gateway) => nodeWait(gateway, what, done));
}
