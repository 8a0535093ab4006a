/** What leader and agent tell each other about the clients of an address that moves to the agent's host. */
import type { SourceReport, TargetReport } from "../clients/visits.ts";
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

/** Asks the source or the target of a remap for its half of the evidence about real clients. */
export interface VisitWatch extends ClientWatch {
  readonly isSource: boolean;
  /** The address moves by ARP or neighbour discovery, so no client should arrive at the source afterwards. */
  readonly isAnnounced: boolean;
}

export interface VisitReport extends Omit<ClientWatch, "ports"> {
  readonly source?: SourceReport;
  readonly target?: TargetReport;
}
