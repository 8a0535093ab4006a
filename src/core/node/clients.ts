/** What leader and agent tell each other about the clients of an address that moves to the agent's host. */
import type { IpAddress } from "../flow/address.ts";
import type { Port } from "../flow/port.ts";

/** Asks the target of a remap to note how it answers the clients of an address. */
export interface ClientWatch {
  readonly address: IpAddress;
  /** The remap's. Another generation starts with empty notes. */
  readonly generation: bigint;
  /** The ports that were served before the move. Refusals at other ports don't count. */
  readonly ports: readonly Port[];
}

export interface ClientReport extends Omit<ClientWatch, "ports"> {
  /** The edge has brought a SYN, or a datagram for a watched port. */
  readonly reached: boolean;
  /** Time since this host served its first client; absent: it has served none. */
  readonly servedAgoMs?: number;
  /** Ports whose last client got a reset or a "port unreachable". */
  readonly refused: readonly Port[];
  /** Ports that clients have asked for, and at which no answer has reached a client yet. */
  readonly unanswered: readonly Port[];
}
