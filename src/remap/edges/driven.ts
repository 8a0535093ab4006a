/**
 * Edges that flip when a driver asks their provider. Nobody knows the moment, and the two directions may flip at different
 * times. So the source is *guarded* from before the call until some seconds after the provider's confirmation.
 */
import type { AddressEdge } from "../../api/edge.ts";
import type { AddressRemaps } from "../address-remaps.ts";
import type { Edge, Flip } from "../edge.ts";
import type { RemapState } from "../record.ts";
import { foreignEdge } from "./foreign.ts";

/** How long parts of a provider's network may still act on the old mapping. */
const settleMs = 3_000;

export function drivenEdge(edge: AddressEdge): Edge {
  const foreign = foreignEdge(edge);
  return {
    ...foreign,
    atAgent(name, remaps, orders) {
      const { address, ...rest } = foreign.atAgent(name, remaps, orders);
      return { ...rest, address: address && isGuarded(name, remaps) ? { ...address, guarded: true } : address };
    },
    waits: {
      ...foreign.waits,
      retire: ({ record: { address, policy } }) => [
        {
          node: edge.name,
          what: `to finish the move of ${address}`,
          kind: "edge",
          forMs: policy.follow ? settleMs : 0,
        },
      ],
    },
    flip: (state) => flip(edge, state),
  };
}

function isGuarded(name: string, { pending, flipped: [newest] }: AddressRemaps): boolean {
  return [pending, newest].some((state) => {
    if (state?.record.source !== name || !state.record.policy.follow) return false;
    return state.record.phase.kind === "arming" || state.record.phase.kind === "switching";
  });
}

function flip({ name }: AddressEdge, { record, live: { driver } }: RemapState): Flip {
  const noted = driver?.isCertain === true && { noted: { callsAnswered: true } as const };
  if (driver?.kind === "moved") return { waits: [], ...noted };
  if (driver?.kind === "refused") {
    const message = `edge ${name} did not move ${record.address}: ${driver.why}`;
    return { refusal: { code: "NODE_FAILED", message }, ...noted };
  }
  const what = `to move ${record.address} to ${record.target}${driver === undefined ? "" : `; ${driver.why}`}`;
  return { waits: [{ node: name, what, kind: "edge" }], effects: [{ kind: "drive" }] };
}
