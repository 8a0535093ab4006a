/**
 * Links that take the same path to their peer need only one test of it. Direct links to one device of a peer share their path.
 * Each tunnel is a path of its own.
 */
import { familyOf } from "../../core/flow/address.ts";
import { entryWith } from "../../core/node/entries.ts";
import type { AgentState, Link, LinkId, ProofRequest } from "../../core/node/state.ts";

export function pathOf({ id, kind, peer, peerLinkAddress, peerPrivate }: Link): string {
  return kind === "direct" ? `${peer} ${peerLinkAddress} ${familyOf(peerPrivate)}` : `${id}`;
}

/** For each link with a repeated proof, the link through which this host sends that proof. */
export function provenThrough({ proofs = [], links }: AgentState): ReadonlyMap<LinkId, LinkId> {
  const proven = proofs.flatMap(({ link, repeat }) => (repeat && entryWith(links, "id", link)) || []);
  const paths = [...Map.groupBy(proven, pathOf).values()];
  return new Map(paths.flatMap((same) => same.map(({ id }) => [id, same[0]?.id ?? id] as const)));
}

/** Each first proof, and one repeated proof for each path. */
export function proofsToSend(state: AgentState): readonly ProofRequest[] {
  const through = provenThrough(state);
  return (state.proofs ?? []).filter(({ link, repeat }) => !repeat || (through.get(link) ?? link) === link);
}
