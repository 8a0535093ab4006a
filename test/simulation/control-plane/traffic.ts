/** The packets of a run: connections of clients, proofs of channels, and probes of sources. */

import type { IpAddress } from "../../../src/core/flow/address.ts";
import { mappingIn } from "../../../src/core/node/gateway-change.ts";
import { newFlowList } from "../../../src/host/dataplane/agent/new-flows.ts";
import type { FakeNode } from "../../support/fake-node.ts";
import { entryOf, translationOf } from "../../support/packet-invariants.ts";
import { type AddressLayout, drivenEdge } from "./layout.ts";
import type { SimulatedNode } from "./node.ts";
import type { World } from "./world.ts";

const probeMs = 1_000;

/** The instances to which the edge may send the next packet of the address. The part of the edge that is furthest behind comes first. */
export function entriesOf(world: World, { address, edge }: AddressLayout): readonly SimulatedNode[] {
  if (edge === "lan" || edge === "routed") {
    const announcing = world.agents.filter((agent) => entryOf(agent, address)?.onHost?.announce !== undefined);
    return oldestFirst(announcing, ({ name }) => world.ledger.lastArrival(name, address));
  }
  const states = world.gateways.flatMap(({ gatewayState }) => gatewayState ?? []);
  const ordered = oldestFirst(states, (state) => mappingIn(state, address)?.generation ?? 0n);
  const places =
    edge === "gateways" ? ordered.map((state) => translationOf(state, address)) : [world.provider.places.get(address)];
  return places.flatMap((place) => world.agentWith(place) ?? []);
}

function oldestFirst<T>(items: readonly T[], generationOf: (item: T) => bigint): readonly T[] {
  return items.toSorted((a, b) => Number(generationOf(a) - generationOf(b)));
}

/**
 * A client connects. The agent's list for new flows decides which instance gets the connection. While the edge flips, clients
 * come through the part that has not flipped: baton expects that a connection never returns to that part.
 */
export function connectClient(world: World, layout: AddressLayout): void {
  const { address } = layout;
  const [entry, ...others] = entriesOf(world, layout);
  // The ledger has flips that the store has lost, so it can't tell which of two instances has announced the address first.
  if (layout.edge !== "gateways" && others.length > 0 && world.ledger.hasLostWrites) return;
  if (entry?.isReachable !== true || world.provider.displaced.has(address)) return;
  const mayFlipBack = layout.edge === drivenEdge && world.provider.flipsDue > 0;
  if (mayFlipBack && entryOf(entry, address)?.egress.kind !== "armed") return;
  const owner = world.agentNamed(newOwner(world, entry, address));
  const orders = entryOf(owner, address);
  if (owner?.isReachable !== true || orders === undefined || orders.cut) return;
  // An entry that lags behind may send a SYN into a channel that its other end has removed after the drain.
  const follow = entryOf(entry, address)?.follows.find((each) => each.owner === owner.name);
  if (follow !== undefined && !hasLink(owner, follow.link)) return;
  owner.open(address, 1);
  world.tell({ kind: "opened" });
}

export function generationAt(agent: FakeNode, address: IpAddress): bigint {
  return entryOf(agent, address)?.generation ?? 0n;
}

/** Every instance listens at the clients' port, so no entry for ports matches. */
function newOwner({ random, agents }: World, entry: SimulatedNode, address: IpAddress): string {
  const orders = entryOf(entry, address);
  const hasClient = (name: string): boolean =>
    agents.some((agent) => agent.name === name && agent.flowsOf(address) > 0) && random.chance(0.5);
  for (const rule of orders === undefined ? [] : newFlowList(orders, "tcp")) {
    if (rule.kind === "own-clients" && hasClient(entry.name)) return entry.name;
    if (rule.kind === "all" || (rule.kind === "clients" && hasClient(rule.to.owner))) return rule.to.owner;
    if (rule.kind === "share" && !random.chance(rule.percent / 100))
      return rule.to === "relay" ? entry.name : rule.to.owner;
  }
  return entry.name;
}

/** From now on proofs and probes pass wherever both ends have the channel and can be reached. */
export function carryTestPackets(world: World): void {
  world.listeners.add(({ kind }) => kind === "applied" && prove(world));
  world.clock.every(probeMs, () => {
    prove(world);
    for (const agent of world.agents) if (agent.isRunning) probe(world, agent);
  });
}

function hasLink(agent: SimulatedNode | undefined, link: number): boolean {
  return agent?.isReachable === true && agent.agentState?.links.some(({ id }) => id === link) === true;
}

function prove({ nodes, agents }: World): void {
  for (const sender of nodes)
    for (const { id, link, mtu } of (sender.gatewayState ?? sender.agentState)?.proofs ?? []) {
      const ends = agents.filter((agent) => hasLink(agent, link));
      if (sender.isRunning && sender.isReachable && ends.length >= 2) sender.noteProof(id, sender.name, mtu);
    }
}

function probe(world: World, agent: SimulatedNode): void {
  for (const { id, peer, ownerEnd } of agent.agentState?.links ?? [])
    if (!ownerEnd) agent.probe(id, 1n, agent.isReachable && hasLink(world.agentNamed(peer), id));
}
