/**
 * Edges that flip when a driver asks their provider. Nobody knows the moment, and the two directions may flip at different
 * times. So the source is *guarded* from before the call until some seconds after the provider's confirmation.
 */
import type { AddressEdge } from "../../api/edge.ts";
import type { AgentAddress } from "../../node/state.ts";
import type { AddressRemaps } from "../address-remaps.ts";
import type { Edge, Flip } from "../edge.ts";
import type { RemapRecord, RemapState } from "../record.ts";
import { foreignEdge } from "./foreign.ts";

/** How long parts of a provider's network may still act on the old mapping. */
const settleMs = 3_000;

export function drivenEdge(edge: AddressEdge): Edge {
  const foreign = foreignEdge(edge);
  return {
    ...foreign,
    atAgent(name, remaps, orders) {
      const { address, ...rest } = foreign.atAgent(name, remaps, orders);
      return { ...rest, address: address && aroundFlip(name, remaps, address) };
    },
    waits: {
      ...foreign.waits,
      retire: ({ record: { address, policy, source } }, { world }) => [
        {
          node: edge.name,
          what: `to finish the move of ${address}`,
          kind: "edge",
          forMs: policy.follow || world.agents.get(source)?.connected === true ? settleMs : 0,
        },
      ],
    },
    flip: (state) => flip(edge, state),
  };
}

/** A target that still replies through a channel is guarded too, because the path of its replies changes as well. */
function aroundFlip(name: string, remaps: AddressRemaps, address: AgentAddress): AgentAddress {
  const flipping = [remaps.pending, remaps.flipped[0]].flatMap((state) =>
    state?.record.phase.kind === "arming" || state?.record.phase.kind === "switching" ? [state.record] : [],
  );
  if (flipping.some(({ target }) => target === name) && address.egress.kind === "channel")
    return { ...address, guarded: true, returning: true };
  const guarding = address.cut || address.cuts !== undefined ? flipping : [...flipping, ...overtaken(remaps)];
  return guarding.some((record) => record.source === name && !sendsResets(record))
    ? { ...address, guarded: true }
    : address;
}

/** A source that is not followed resets its connections, and a guard would drop these resets. */
function sendsResets({ policy, phase }: RemapRecord): boolean {
  return !policy.follow && phase.kind === "switching" && phase.stage === "return";
}

/**
 * The remaps whose switches a later one has cut short. Their sources stay guarded until that one is complete, unless the
 * address returns to them.
 */
function overtaken({ base, flipped: [newest, ...older] }: AddressRemaps): readonly RemapRecord[] {
  if (newest?.record.phase.kind !== "switching") return [];
  return older
    .map(({ record }) => record)
    .filter(({ generation, source }) => generation > base.generation && source !== newest.record.target);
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
