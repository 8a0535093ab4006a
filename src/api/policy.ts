/** The policy of a remap. */
import type { Port } from "../flow/port.ts";
import type { UdpPolicy } from "./udp-policy.ts";

export type UnknownPolicy = "follow" | "drop" | "reset";
/** How the owner of old flows sends its replies: through the channel and the holder, or directly to the gateways. */
export type ReturnPath = "channel" | "direct";
export type ChannelKind = "direct" | "vxlan" | "ipip" | "gre" | "wireguard" | "ssh";

export type OnDeadline = "cut" | "wait" | "keep";

export interface RemapPolicy {
  /** Milliseconds from the start of draining. */
  readonly deadlineMs?: number;
  readonly onDeadline: OnDeadline;
  /** How long all counts must stay at zero before the drain is complete, milliseconds. */
  readonly lingerMs: number;
  readonly unknown: UnknownPolicy;
  readonly returnPath: ReturnPath;
  readonly channel: ChannelKind | "auto";
  readonly follow: boolean;
  readonly offlineSource: boolean;
  /** Default: `defaultUdpPolicy`. */
  readonly udp?: UdpPolicy;
  /**
   * New connections of a client go to the source as long as it has one there, and this long after its last one has
   * ended. Absent: all new connections go to the target.
   */
  readonly clientAffinityMs?: number;
  /**
   * The gateways keep their translation, and the instance to which they send the address passes new connections to the
   * target. Absent: the gateways send the address to the target.
   */
  readonly steer?: "source";
  /** Only these ports move. Absent: the address moves, except for ports with a mapping of their own. */
  readonly ports?: readonly Port[];
}

export const defaultPolicy: RemapPolicy = {
  onDeadline: "wait",
  lingerMs: 10_000,
  unknown: "follow",
  returnPath: "channel",
  channel: "auto",
  follow: true,
  offlineSource: false,
};
