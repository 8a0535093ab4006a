/** What a member reports about the services that it needs and can't reach. */

/** `nats`: the member has a connection to no NATS server. `spare-nats`: it has one to another server. */
export const neededServices = ["tracker", "coordinator", "nats", "spare-nats", "gossip"] as const;
export type NeededService = (typeof neededServices)[number];

/**
 * - `no-connection`: nothing answers an attempt to connect
 * - `refused`: the host or a firewall refuses the connection
 * - `no-answer`: the server accepts the connection, and answers no call
 * - `large-packets`: small packets pass, and large ones are lost
 * - `no-udp`: the member answers gossip by TCP or through other members, but not by UDP
 *
 * The gossip sends indices into both lists, so add only at their ends.
 */
export const pathFaults = ["no-connection", "refused", "no-answer", "large-packets", "no-udp"] as const;
export type PathFault = (typeof pathFaults)[number];

export interface Unreached {
  readonly service: NeededService;
  /** host:port */
  readonly endpoint: string;
  readonly fault: PathFault;
}

export interface BrokenPath extends Unreached {
  /** Name of the member that needs the service. */
  readonly from: string;
  /** Name of the member that has the service. Empty for NATS. */
  readonly to: string;
}

/** Maximum number of entries in one member's report. */
export const unreachedMax = 16;
