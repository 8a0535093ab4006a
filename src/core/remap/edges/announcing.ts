/**
 * Edges that the target's agent flips by announcing the address: to its neighbours (`lan`), or to a routing daemon on its
 * host (`routed`).
 */
import type { AddressEdge, AgentEdge } from "../../api/edge.ts";
import { type AgentAddress, hasSwitched } from "../../node/state.ts";
import type { AddressRemaps } from "../address-remaps.ts";
import type { Edge } from "../edge.ts";
import { hasReached } from "../phase.ts";
import type { Wait } from "../record.ts";
import { addressOf, agentWait } from "../waits.ts";
import { foreignEdge } from "./foreign.ts";

/** How long both instances announce the address. baton can't see when routers have learnt a route. */
const overlapMs: Readonly<Record<AgentEdge, number>> = { lan: 0, routed: 3_000 };

export function announcingEdge(edge: AddressEdge, kind: AgentEdge): Edge {
  return {
    ...foreignEdge(edge),
    remarks: ({ address, source, policy, world }) =>
      policy.follow || world.agents.get(source)?.connected === true
        ? []
        : [`if the host of ${source} still runs, it announces ${address} too, until its agent is back`],
    flip({ record }, view) {
      const { address, target } = record;
      const announced = agentWait(view, target, `to announce ${address}`, ({ applied }) => {
        const entry = addressOf(applied, record);
        return entry?.onHost?.announce !== undefined && !isAboutToStop(target, entry, view.remaps);
      });
      const overlap: Wait = {
        node: "routers",
        what: `to learn the route to ${address} through ${target}`,
        kind: "edge",
        forMs: overlapMs[kind],
      };
      return { waits: announced.length > 0 ? announced : [overlap] };
    },
  };
}

/** The instance still announces the address as an earlier source. Its order to stop may be under way (X2). */
function isAboutToStop(name: string, entry: AgentAddress, { flipped }: AddressRemaps): boolean {
  if (hasSwitched(entry.egress) || entry.cut) return false;
  // An entry keeps its generation through overlapping switches, so only the last remap away from it counts.
  const away = flipped.find(({ record }) => record.source === name)?.record;
  return away?.sourceGeneration === entry.generation && hasReached(away.phase, "return");
}
