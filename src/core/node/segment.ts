/** What leader and agent tell each other to prove that two hosts are on one LAN segment. */
import type { IpAddress } from "../flow/address.ts";
import type { LanAddress } from "./claim.ts";

/** Asks an agent to find out who answers on the device at which the clients of an address arrive. */
export interface SegmentRequest extends LanAddress {
  /** The remap's. */
  readonly id: string;
  /** Present: the agent also asks for these addresses, for its router, and for the neighbours that its kernel knows. */
  readonly neighbours?: readonly IpAddress[];
}

export interface SegmentAnswer {
  readonly address: IpAddress;
  readonly linkAddress: string;
}

export interface SegmentReport {
  readonly id: string;
  /** Name of the device. */
  readonly device: string;
  readonly answers: readonly SegmentAnswer[];
  /** The host's router, if it is on this device and the agent has asked for it. */
  readonly router?: IpAddress;
  /** No further answer to this request is expected. */
  readonly isComplete: boolean;
}

/** Maximum number of neighbours in a request, and of those that an agent adds. */
export const segmentNeighboursMax = 16;
/** Maximum number of answers in a report. */
export const segmentAnswersMax = 64;
