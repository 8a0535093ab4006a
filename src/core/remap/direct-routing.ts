/**
 * What a remap needs if an instance's IPVS uses direct routing. Its real servers reply from the instance's private address, and
 * no channel can carry those replies. So the gateways must translate that address.
 */
import type { BatonError } from "../api/error.ts";
import type { RemapPolicy } from "../api/policy.ts";
import type { IpAddress } from "../flow/address.ts";
import { holderOf } from "./address-remaps.ts";
import type { Edge } from "./edge.ts";
import type { Proposal } from "./proposal.ts";
import type { RemapRecord } from "./record.ts";
import type { World } from "./world.ts";

type Facts = Pick<Proposal, "policy" | "remaps" | "world">;

function routesDirectly({ policy, world }: Omit<Facts, "remaps">, instance: string, own: IpAddress): boolean {
  return (world.agents.get(instance)?.status.listeners ?? []).some(
    ({ port, address, directRouting }) => directRouting && address === own && (policy.ports?.includes(port) ?? true),
  );
}

/** The policy with the return path that the source needs. */
export function withReturnPath(facts: Facts, edge: Edge): RemapPolicy {
  const { policy, remaps } = facts;
  const source = holderOf(remaps);
  const flipsGateways = remaps.base.edge === undefined && edge.entry === "target";
  const needsDirect = flipsGateways && policy.follow && routesDirectly(facts, source.instance, source.private);
  return needsDirect ? { ...policy, returnPath: "direct" } : policy;
}

/** The policy of a repeated request, with the return path that {@link withReturnPath} has given this remap. */
export function withReturnPathOf(record: RemapRecord, policy: RemapPolicy, world: World): RemapPolicy {
  const wasNeeded =
    record.policy.returnPath === "direct" && routesDirectly({ policy, world }, record.source, record.sourcePrivate);
  return wasNeeded ? { ...policy, returnPath: "direct" } : policy;
}

export function directRoutingRefusals(proposal: Proposal, targetPrivate: IpAddress): BatonError[] {
  const { entry, target } = proposal;
  if (entry === target || !routesDirectly(proposal, target, targetPrivate)) return [];
  const message = `IPVS at ${target} uses direct routing, so its replies can't return through ${entry}: let the gateways move the address`;
  return [{ code: "UNSUPPORTED", message }];
}
