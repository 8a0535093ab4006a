/** The edge of an address that does not pass baton's gateways. */

/** Edges that agents flip. Any other name is that of a driver, except `gateways`. */
export const agentEdges = ["lan", "routed"] as const;
export type AgentEdge = (typeof agentEdges)[number];

/** The default. Its addresses have no {@link AddressEdge}. */
export const gatewaysEdge = "gateways";

export interface AddressEdge {
  readonly name: string;
  /** The instances have the address itself. Otherwise the edge translates it to a private address. */
  readonly onHost: boolean;
  /** The network checks source addresses, so every channel is a tunnel. */
  readonly tunnel?: true;
  /** Agents lower the segment size of TCP, so that packets have at most this many bytes and fit through a tunnel. */
  readonly packetSize?: number;
}

export function isAgentEdge(name: string): name is AgentEdge {
  return agentEdges.some((known) => known === name);
}

export function hasDriver(edge: AddressEdge | undefined): edge is AddressEdge {
  return edge !== undefined && !isAgentEdge(edge.name);
}
