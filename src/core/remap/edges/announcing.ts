/**
 * Edges that the target's agent flips by announcing the address: to its neighbours (`lan`), or to a routing daemon on its
 * host (`routed`).
 */

import type { AddressEdge, AgentEdge } from "../../api/edge.ts";
import { type AgentAddress, hasSwitched } from "../../node/state.ts";
import type { AddressRemaps } from "../address-remaps.ts";
import type { Edge } from "../edge.ts";
import { hasReached } from "../phase.ts";
import type { Proposal } from "../proposal.ts";
import type { RemapState, Wait } from "../record.ts";
import { lacksNetwork } from "../segment-proof.ts";
import { addressOf, agentWait, type View } from "../waits.ts";
import type { World } from "../world.ts";
import { foreignEdge } from "./foreign.ts";

/** How long both instances announce the address. baton can't see when routers have learnt a route. */
const overlapMs: Readonly<Record<AgentEdge, number>> = { lan: 0, routed: 3_000 };

export function announcingEdge(edge: AddressEdge, kind: AgentEdge): Edge {
  const foreign = foreignEdge(edge);
  const sessionWaits = ({ record }: RemapState, { world }: View): Wait[] =>
    kind === "routed" && !record.policy.skipChecks && lacksBgpSession(record.target, record.source, world)
      ? [{ node: record.target, what: `to have a BGP session, as ${record.source} has`, kind: "check" }]
      : [];
  return {
    ...foreign,
    waits: { ...foreign.waits, prepare: sessionWaits, arm: sessionWaits },
    remarks: (proposal) => [
      ...foreign.remarks(proposal),
      ...absenceRemarks(proposal),
      ...networkRemarks(kind, proposal),
    ],
    flip(state, view) {
      const { record } = state;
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
      const waits = [...announced, ...sessionWaits(state, view)];
      return { waits: waits.length > 0 ? waits : [overlap] };
    },
  };
}

/** If the holder has none either, another protocol may announce the address. */
export function lacksBgpSession(instance: string, holder: string, { agents }: World): boolean {
  return agents.get(instance)?.status.bgpSessions === 0 && (agents.get(holder)?.status.bgpSessions ?? 0) > 0;
}

function networkRemarks(kind: AgentEdge, { address, source, target, world }: Proposal): string[] {
  if (kind !== "lan" || !lacksNetwork(address, target, source, world)) return [];
  return [`${address} belongs to no network of ${target}, so its clients may not reach that host`];
}

function absenceRemarks({ address, source, policy, world }: Proposal): string[] {
  if (policy.follow || world.agents.get(source)?.connected === true) return [];
  return [`if the host of ${source} still runs, it announces ${address} too, until its agent is back`];
}

/** The instance still announces the address as an earlier source. Its order to stop may be under way (X2). */
function isAboutToStop(name: string, entry: AgentAddress, { flipped }: AddressRemaps): boolean {
  if (hasSwitched(entry.egress) || entry.cut) return false;
  // An entry keeps its generation through overlapping switches, so only the last remap away from it counts.
  const away = flipped.find(({ record }) => record.source === name)?.record;
  return away?.sourceGeneration === entry.generation && hasReached(away.phase, "return");
}
