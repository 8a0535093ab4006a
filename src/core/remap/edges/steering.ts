/**
 * Steering from the source: an edge that never changes. The edge in front keeps delivering to the same instance. That
 * instance makes the flip: as a relay, it passes new connections to the target.
 */
import type { BatonError } from "../../api/error.ts";
import type { Edge, Flip } from "../edge.ts";
import { entryOf, relayLinkOf } from "../entry.ts";
import { stillHolds } from "../phase.ts";
import { type Proposal, partText } from "../proposal.ts";
import type { RemapState, Wait } from "../record.ts";
import { answersDirectly } from "../return-path.ts";
import { addressOf, agentWait, type View } from "../waits.ts";
import { lackOf } from "../world.ts";

export function steeringBehind(front: Edge): Edge {
  return {
    ...front,
    entry: "same",
    storesReturn: true,
    refusals: (proposal) => [...relayRefusals(proposal), ...front.refusals(proposal)],
    remarks: ({ address, entry, target, policy }) =>
      entry === target
        ? []
        : [`${entry} relays all packets of ${partText(address, policy.ports)}, also after the remap: keep it running`],
    flip: (state, view): Flip => {
      const flip = front.flip(state, view);
      return "refusal" in flip ? flip : { waits: [...flip.waits, ...entryWaits(state, view)] };
    },
  };
}

function entryWaits({ record }: RemapState, view: View): Wait[] {
  const { address, generation, target } = record;
  const { instance } = entryOf(record);
  return agentWait(view, instance, `to give new connections of ${address} to ${target}`, ({ applied }) => {
    const entry = addressOf(applied, record);
    if (instance === target) return entry?.generation === generation;
    return entry?.egress.kind === "relay" && entry.egress.link === relayLinkOf(record)?.link;
  });
}

function relayRefusals({ address, target, entry, policy, remaps, world }: Proposal): BatonError[] {
  if (entry === target) return [];
  const refusals: BatonError[] = [];
  const direct = remaps.flipped.find(
    ({ record }) => record.source === target && stillHolds(record) && answersDirectly(record),
  );
  if (direct !== undefined) {
    const message = `${target} drains with policy.returnPath=direct: wait until remap ${direct.record.id} ends, or cut it`;
    refusals.push({ code: "REMAP_IN_PROGRESS", message });
  }
  if (world.agents.get(entry)?.connected !== true) {
    const message = `the agent of ${entry}, which has to relay ${address}, is not connected: start it, or omit policy.steer=source`;
    refusals.push({ code: "INSTANCE_DOWN", message });
  }
  const isCombined = policy.clientAffinityMs !== undefined || remaps.split !== undefined;
  return [...refusals, ...lackOf(isCombined ? "relay-options" : "relay", [entry, target], world)];
}
