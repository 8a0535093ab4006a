/**
 * Invariants of packets that must hold at every moment, checked with the states that the nodes have applied. Returns a
 * description of each violation.
 */
import type { IpAddress } from "../../src/core/flow/address.ts";
import type { AgentAddress, GatewayState, Link } from "../../src/core/node/state.ts";
import { type FakeNode, flowPort, movesFlows } from "./fake-node.ts";

/** Whether the packets of an instance and an address must have a way. */
export type Promised = (owner: FakeNode, address: IpAddress) => boolean;

export function brokenInvariants(
  agents: readonly FakeNode[],
  gateways: readonly FakeNode[],
  isPromised: Promised = ({ estranged }) => !estranged,
): string[] {
  const states = gateways.flatMap(({ name, gatewayState }) => (gatewayState ? [{ name, state: gatewayState }] : []));
  const broken: string[] = [];
  for (const { name, state } of states)
    broken.push(...ambiguous(name, state), ...strayOpens(name, state, states, agents, isPromised));
  for (const owner of agents) {
    for (const [address, flows] of owner.flows) {
      if (flows === 0 || !isPromised(owner, address)) continue;
      for (const { name, state } of states) {
        broken.push(...wayIn(name, state, address, owner, agents), ...wayOut(name, state, address, owner, agents));
      }
    }
  }
  return broken;
}

/** The private address to which a gateway sends the packets of the flows. */
export function translationOf({ mappings, accepts }: GatewayState, address: IpAddress): IpAddress | undefined {
  const ofPort = accepts.find((entry) => entry.address === address && entry.ports?.includes(flowPort));
  return (ofPort ?? mappings.find((entry) => entry.address === address))?.private;
}

function translates(state: GatewayState, address: IpAddress, own: IpAddress): boolean {
  return [...state.mappings, ...state.accepts].some((entry) => entry.address === address && entry.private === own);
}

/** A stateless gateway can't distinguish two public addresses that share a private one. */
function ambiguous(gateway: string, state: GatewayState): string[] {
  const seen = new Map<string, string>();
  return [...state.mappings, ...state.accepts].flatMap((entry) => {
    const before = seen.get(entry.private) ?? entry.address;
    seen.set(entry.private, entry.address);
    return before === entry.address ? [] : [`${gateway} maps ${entry.private} to ${before} and to ${entry.address}`];
  });
}

/**
 * An instance must not open connections from an address for which the gateways translate only outgoing packets: it
 * would not receive the answers. Instances without a session are excluded, because the address may have been moved from
 * a lost host (R15).
 */
function strayOpens(
  gateway: string,
  { accepts }: GatewayState,
  all: readonly { readonly state: GatewayState }[],
  agents: readonly FakeNode[],
  isPromised: Promised,
): string[] {
  return accepts.flatMap(({ address, private: own, retiring }) => {
    if (retiring || all.some(({ state }) => state.mappings.some((mapping) => mapping.private === own))) return [];
    const holder = agents.find((agent) => agent.ownAddresses.includes(own));
    const entry = holder?.agentState?.addresses.find((candidate) => candidate.private === own);
    const opens = holder?.session !== undefined && entry?.egress.kind === "normal" && !entry.holdOpens;
    return opens && isPromised(holder, address)
      ? [`${holder?.name} opens connections from ${own}, but ${gateway} translates only its outgoing packets`]
      : [];
  });
}

/** Packets of a flow must reach its owner through every gateway (O2). */
function wayIn(gateway: string, state: GatewayState, address: IpAddress, owner: FakeNode, agents: readonly FakeNode[]) {
  const own = translationOf(state, address);
  if (own === undefined) return [`${gateway} has no mapping for ${address}, but ${owner.name} has flows of it`];
  const holder = agents.find((agent) => agent.ownAddresses.includes(own));
  return wayFromEntry(gateway, holder, address, owner);
}

/** The instance to which `edge` sends a packet must be its owner, or have a channel to the owner. */
export function wayFromEntry(
  edge: string,
  holder: FakeNode | undefined,
  address: IpAddress,
  owner: FakeNode,
): string[] {
  if (holder === owner) return [];
  const way = `${edge} sends ${address} to ${holder?.name}, which`;
  const follow = entryOf(holder, address)?.follows.find((candidate) => candidate.owner === owner.name);
  if (follow === undefined) return [`${way} does not follow ${owner.name}, although that has flows`];
  const missing = [holder, owner].filter((end) => !end?.agentState?.links.some(({ id }) => id === follow.link));
  return missing.map(
    (end) => `${way} follows ${owner.name} by link ${follow.link}, but ${end?.name} does not have this link`,
  );
}

/** Answers of the owner must leave with an address that every gateway translates. */
function wayOut(
  gateway: string,
  state: GatewayState,
  address: IpAddress,
  owner: FakeNode,
  agents: readonly FakeNode[],
) {
  const entry = entryOf(owner, address);
  if (entry === undefined) return [`${owner.name} has flows of ${address}, but no state for it`];
  if (entry.egress.kind !== "channel" && entry.egress.kind !== "relayed") {
    if (translates(state, address, entry.private)) return [];
    return [`${gateway} does not accept ${entry.private}, from which ${owner.name} answers for ${address}`];
  }
  const { link } = entry.egress;
  const own = owner.agentState?.links.find(({ id }) => id === link);
  if (own === undefined) return [`${owner.name} answers by link ${link}, which it does not have`];
  const broken = wayThroughChannel(own, address, owner, agents);
  if (!translates(state, address, own.peerPrivate))
    broken.push(`${gateway} does not accept ${own.peerPrivate}, from which ${owner.name} answers through ${own.peer}`);
  return broken;
}

/** The other end of the link by which the owner answers must pass the answers on. */
export function wayThroughChannel(
  own: Link,
  address: IpAddress,
  owner: FakeNode,
  agents: readonly FakeNode[],
): string[] {
  const link = own.id;
  const peer = agents.find(({ name }) => name === own.peer);
  const broken: string[] = [];
  if (!entryOf(peer, address)?.follows.some((follow) => follow.owner === owner.name && follow.link === link))
    broken.push(`${owner.name} answers by link ${link}, but ${own.peer} does not follow it there`);
  if (!peer?.agentState?.links.some(({ id }) => id === link))
    broken.push(`${owner.name} answers by link ${link}, which ${own.peer} does not have`);
  return broken;
}

/** The agent's orders for the address, as far as they apply to the flows. */
export function entryOf(agent: FakeNode | undefined, address: IpAddress): AgentAddress | undefined {
  const entry = agent?.agentState?.addresses.find((each) => each.address === address);
  return entry === undefined || movesFlows(entry) ? entry : { ...entry, egress: { kind: "normal" }, follows: [] };
}
