/**
 * Edges that flip when a driver asks their provider. Nobody knows the moment, and the two directions may flip at different
 * times. So the source is *guarded* from before the call until some seconds after the flip.
 *
 * The provider's answer does not end the flip, because it may come long before the packets move. Packets do.
 */
import type { AddressEdge } from "../../api/edge.ts";
import type { AgentAddress } from "../../node/state.ts";
import type { AddressRemaps } from "../address-remaps.ts";
import { clientsReached } from "../clients.ts";
import type { Edge, Flip } from "../edge.ts";
import { stillHolds } from "../phase.ts";
import type { RemapRecord, RemapState, Wait } from "../record.ts";
import type { View } from "../waits.ts";
import { lackOf } from "../world.ts";
import { foreignEdge } from "./foreign.ts";

/** How long parts of a provider's network may still act on the old mapping. */
const settleMs = 3_000;
/** How long after the provider's answer the flip waits for a packet at the target. */
const arrivalMaxMs = 60_000;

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
    flip: (state, view) => flip(edge, state, view),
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

function arrivalWaits(edge: string, state: RemapState, view: View): Wait[] {
  const { address, target, failover } = state.record;
  if (failover?.unattended || !mayBeUnderWay(state, view)) return [];
  const what = `to bring a client's packet to ${target}; it already shows ${address} there`;
  return [{ node: edge, what, kind: "edge", cause: "awaits-client", forMs: arrivalMaxMs }];
}

/**
 * Until the flip ends, the source replies directly unless its kernel has seen the flip. A source that hears no clients gains
 * nothing from that: it has none, or the edge has moved and they wait for its replies.
 */
function mayBeUnderWay(state: RemapState, view: View): boolean {
  const { address, source, target, generation } = state.record;
  const agent = view.world.agents.get(source);
  if (agent?.connected !== true) return false;
  // An agent of version 0.5.0, the last without this feature, never says so. If it still follows flows of the target, an early
  // end of the flip would give them to its own server. So it counts as hearing clients then.
  const cannotSay = lackOf("owners", [source], view.world).length > 0;
  const followsTarget = view.remaps.flipped.some(({ record }) => record.source === target && stillHolds(record));
  const hears = cannotSay ? followsTarget : agent.status.oldPathsInUse?.includes(address) === true;
  const earlier = view.remaps.flipped.find(({ record }) => record.generation < generation);
  if (earlier === undefined || !awaitsPackets(earlier)) return hears && !clientsReached(state, view);
  // The packets may not have come to the source yet. After a return, no packet shows whether both moves are over, or neither.
  return earlier.record.source === target || !clientsReached(state, view);
}

function awaitsPackets({ record: { phase }, live }: RemapState): boolean {
  return phase.kind === "switching" && phase.stage === "flip" && live.driver?.kind === "moved";
}

function flip({ name }: AddressEdge, state: RemapState, view: View): Flip {
  const { record } = state;
  const { driver } = state.live;
  const noted = driver?.isCertain === true && { noted: { callsAnswered: true } as const };
  if (driver?.kind === "moved") return { waits: arrivalWaits(name, state, view), ...noted };
  if (driver?.kind === "refused") {
    const message = `edge ${name} did not move ${record.address}: ${driver.why}`;
    return { refusal: { code: "NODE_FAILED", message }, ...noted };
  }
  const what = `to move ${record.address} to ${record.target}${driver === undefined ? "" : `; ${driver.why}`}`;
  return { waits: [{ node: name, what, kind: "edge" }], effects: [{ kind: "drive" }] };
}
