/** The routes and routing rules that an agent wants. */
import type { AddressFamily, IpAddress } from "../../../core/flow/address.ts";

export interface Route {
  readonly family: AddressFamily;
  readonly table: number;
  /** Prefix text, or "default". */
  readonly destination: string;
  readonly kind: "unicast" | "local" | "blackhole";
  readonly device?: string;
  readonly via?: IpAddress;
  readonly mtu?: number;
}

export interface Rule {
  readonly family: AddressFamily;
  readonly preference: number;
  readonly mark?: number;
  readonly mask?: number;
  readonly incomingDevice?: string;
  readonly table: number;
}

/** The preferences of the rules that compare marks. */
export interface Preferences {
  /** Of those that compare all of baton's bits. */
  readonly ofLinks: number;
  /** Of those that compare only the role, and so must come later. Absent if the host's own rules leave no room for them. */
  readonly ofRoles?: number;
}
