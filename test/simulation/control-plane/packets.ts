/** The model of packets: every open connection has a way from its edge to its owner, and back. */
import type { IpAddress } from "../../../src/core/flow/address.ts";
import { hasReached } from "../../../src/core/remap/phase.ts";
import type { FakeNode } from "../../support/fake-node.ts";
import { brokenInvariants, entryOf, wayFromEntry, wayThroughChannel } from "../../support/packet-invariants.ts";
import { type AddressLayout, drivenEdge } from "./layout.ts";
import { entriesOf, generationAt } from "./traffic.ts";
import type { World } from "./world.ts";

export function brokenWays(world: World): readonly string[] {
  const { agents, gateways, layout } = world;
  const hasGateways = (address: IpAddress): boolean =>
    layout.addresses.some((each) => each.address === address && each.edge === "gateways");
  const others = layout.addresses.filter(({ edge }) => edge !== "gateways");
  return [
    ...brokenInvariants(
      agents,
      gateways,
      (owner, address) => hasGateways(address) && isPromised(world, owner, address),
    ),
    ...others.flatMap((each) =>
      agents
        .filter((owner) => owner.flowsOf(each.address) > 0 && isPromised(world, owner, each.address))
        .flatMap((owner) => waysWithoutGateways(world, each, owner)),
    ),
  ];
}

/** Ends the connections that a remap has given up, once their instance has no orders for their address any more. */
export function endGivenUp({ ledger }: World, node: FakeNode, generations: Map<IpAddress, bigint>): void {
  for (const [address, generation] of generations)
    if (entryOf(node, address)?.generation !== generation && ledger.hasGivenUp(node.name, address, generation))
      node.flows.delete(address);
  generations.clear();
  for (const { address, generation } of node.agentState?.addresses ?? []) generations.set(address, generation);
}

/** SPEC.md promises no way to connections that a remap has given up, or whose owner a failover has left behind. */
function isPromised({ ledger }: World, owner: FakeNode, address: IpAddress): boolean {
  const entry = entryOf(owner, address);
  if (entry === undefined) return true;
  if (ledger.hasGivenUp(owner.name, address, entry.generation)) return false;
  const { egress } = entry;
  const link = egress.kind === "normal" || egress.kind === "armed" ? undefined : egress.link;
  return ledger
    .unattended(address)
    .every(({ owners }) => owners.every((each) => each.owner !== owner.name || each.link === link));
}

/** The source of a remap without following, whose agent was away (X2), or which sends its resets (X4). */
function isUnfollowedSource({ ledger }: World, entry: FakeNode, { address, edge }: AddressLayout): boolean {
  const orders = entryOf(entry, address);
  if (orders === undefined) return false;
  const remaps = ledger
    .remapsOf(address)
    .filter(
      ({ source, policy, generation }) => source === entry.name && !policy.follow && generation > orders.generation,
    );
  return remaps.some(({ phase }) => (orders.cut ? edge === drivenEdge : hasReached(phase, "barrier")));
}

function waysWithoutGateways(world: World, layout: AddressLayout, owner: FakeNode): readonly string[] {
  const { address, edge } = layout;
  const orders = entryOf(owner, address);
  if (orders === undefined) return [`${owner.name} has flows of ${address}, but no state for it`];
  const entries = entriesOf(world, layout);
  if (entries.length === 0) return [`no instance gets the packets of ${address} (X2)`];
  // A guarded instance drops what it can't deliver, and the client repeats it (X4). X6 covers a displaced address.
  const waysIn = entries
    .filter((entry) => entryOf(entry, address)?.guarded !== true && !world.provider.displaced.has(address))
    .filter((entry) => !world.ledger.hasLeftBehind(entry.name, address, generationAt(entry, address)))
    .filter((entry) => !isUnfollowedSource(world, entry, layout))
    .flatMap((entry) => wayFromEntry(`edge ${edge}`, entry, address, owner));
  const { egress } = orders;
  if (egress.kind !== "channel") return waysIn;
  const link = owner.agentState?.links.find(({ id }) => id === egress.link);
  if (link === undefined) return [`${owner.name} answers by link ${egress.link}, which it does not have`];
  return [...waysIn, ...wayThroughChannel(link, address, owner, world.agents)];
}
