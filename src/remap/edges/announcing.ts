/**
 * Edges that the target's agent flips by announcing the address: to its neighbours (`lan`), or to a routing daemon on its
 * host (`routed`).
 */
import type { AddressEdge, AgentEdge } from "../../api/edge.ts";
import type { Edge } from "../edge.ts";
import type { Wait } from "../record.ts";
import { addressOf, agentWait } from "../waits.ts";
import { foreignEdge } from "./foreign.ts";

/** How long both instances announce the address. baton can't see when routers have learnt a route. */
const overlapMs: Readonly<Record<AgentEdge, number>> = { lan: 0, routed: 3_000 };

export function announcingEdge(edge: AddressEdge, kind: AgentEdge): Edge {
  return {
    ...foreignEdge(edge),
    flip({ record }, view) {
      const { address, target } = record;
      const announced = agentWait(
        view,
        target,
        `to announce ${address}`,
        ({ applied }) => addressOf(applied, record)?.onHost?.announce !== undefined,
      );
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
