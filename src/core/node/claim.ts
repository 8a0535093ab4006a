/** What leader and agent tell each other about claims to addresses. src/core/failover/claim.ts says what a claim is. */
import type { ChannelKind } from "../api/policy.ts";
import type { IpAddress } from "../flow/address.ts";

export interface LanAddress {
  readonly address: IpAddress;
  /** A private address on the device from which the host asks. */
  readonly hostAddress: IpAddress;
}

/** Goes to the holder and the standbys of an address that agents announce. */
export interface ClaimOrder extends LanAddress {
  /** The holder's. */
  readonly generation: bigint;
  /** The standby's place in the order, from 0. Absent: this host must not take the address over by itself. */
  readonly turn?: number;
  /** The address whose checks must pass at the standby: this one, or another one of its group. */
  readonly checked: IpAddress;
  readonly packetSize?: number;
  /** Each new value delays a takeover. */
  readonly veto?: number;
  /** From the holder's hello. */
  readonly holderKernel?: string;
}

export interface ClaimReport {
  readonly address: IpAddress;
  readonly holds: boolean;
  /** Questions in a row that nobody has answered, up to {@link questionsMin}. */
  readonly unanswered: number;
  /** Link-layer address of another machine that answers for the address. */
  readonly rival?: string;
  /** The host's own link does not work, or has only just come back. */
  readonly cutOff?: true;
  /** The host has taken the address without a leader, from the holder of this generation. */
  readonly takenFrom?: bigint;
  /** Time since that takeover. A date would be wrong if the host's clock differs from the leader's. */
  readonly takenAgoMs?: number;
  /** That holder has lost its connections if it comes back with another kernel. */
  readonly holderKernel?: string;
}

/** An address counts as free after so many unanswered questions, as in RFC 5227. */
export const questionsMin = 3;

/** A holder's end of a channel. Its standbys remember it for a leader that has never heard the holder. */
export interface PeerEnd {
  readonly name: string;
  readonly address: IpAddress;
  readonly prefixLength: number;
  readonly linkAddress: string;
  readonly mtu: number;
  readonly channels: readonly ChannelKind[];
  readonly wireguardKey?: string;
  readonly sshKey?: string;
  readonly tunnelAddress?: IpAddress;
}
