/** A flow: its identity, state and owner. */
import type { IpAddress } from "./address.ts";

export const protocols = ["tcp", "udp"] as const;
export type Protocol = (typeof protocols)[number];

/** Identifies a flow by the addresses and ports that its peer sees. Ports are 0 to 65535. */
export interface FlowKey {
  readonly address: IpAddress;
  readonly protocol: Protocol;
  readonly peer: IpAddress;
  readonly peerPort: number;
  readonly port: number;
}

/**
 * - `half-open`: a SYN was seen, but the handshake is not complete
 * - `closing`: one side has sent FIN; the other side may continue to send for any length of time
 */
export type LiveFlowState = "half-open" | "open" | "closing";
export type FlowState = LiveFlowState | "closed";

/** Who has begun a flow: the peer (`in`) or the instance (`out`). */
export const flowDirections = ["in", "out"] as const;
export type FlowDirection = (typeof flowDirections)[number];

export interface Flow {
  readonly key: FlowKey;
  /** Instance that terminates the flow. Only the owner publishes the flow's state. */
  readonly owner: string;
  /** Instance that forwards the flow to its owner. Only the forwarding instance publishes this. */
  readonly via?: string;
  readonly state: FlowState;
  /** Milliseconds since the Unix epoch, by the owner's clock. */
  readonly openedAtMs: number;
  /** Generation of the public address when the flow opened. */
  readonly generation: bigint;
  /** Absent if it is unknown. */
  readonly direction?: FlowDirection;
}

export type LiveFlow = Flow & { readonly state: LiveFlowState };

/** Returns a text that is unique to the key, for maps and sets. */
export function flowKeyText(key: FlowKey): string {
  return `${key.protocol} ${key.address} ${key.port} ${key.peer} ${key.peerPort}`;
}

/** A flow as reported in a message. Its owner is the message's sender. */
export interface FlowRow {
  readonly key: FlowKey;
  readonly state: FlowState;
  /** Milliseconds since the Unix epoch, by the owner's clock. */
  readonly openedAtMs: number;
  /** Transmitted modulo 2³². */
  readonly generation: bigint;
  /** Absent if it is unknown. */
  readonly direction?: FlowDirection;
}

/** Changes and returns `flow`. Lists of a million flows use this, because a copy of each would take longer. */
export function directed<T extends { direction?: FlowDirection } & Pick<FlowRow, "state">>(
  flow: T,
  direction: FlowDirection | undefined,
): T {
  if (direction !== undefined) flow.direction = direction;
  return flow;
}
