/** What leader and agent tell each other about the clients of an address that moves to or from the agent's host. */
import type { AttemptCounts } from "../clients/attempts.ts";
import type { Baseline } from "../clients/baseline.ts";
import type { IpAddress } from "../flow/address.ts";
import type { Port } from "../flow/port.ts";

/** Asks the target or the source of a remap to count how it answers the clients of an address. */
export interface ClientWatch {
  readonly address: IpAddress;
  /** The remap's. Another generation starts with empty counts. */
  readonly generation: bigint;
  /** The ports that were served before the move. Failures at other ports don't count. */
  readonly ports: readonly Port[];
}

/** Of the target. */
export interface ClientReport extends Omit<ClientWatch, "ports"> {
  /** The edge has brought a SYN, or a datagram for a watched port. */
  readonly reached: boolean;
  /** Time since this host served its first client; absent: it has served none. */
  readonly servedAgoMs?: number;
  /** Absent from an agent of version 0.7.0 or older. */
  readonly counts?: AttemptCounts;
}

/** Of the source. */
export interface BaselineReport extends Omit<ClientWatch, "ports">, Baseline {}
