/** A mover is the program that decides which host holds the floating addresses. */
import type { IpAddress } from "../../core/flow/address.ts";
import type { Trouble } from "../peer-paths.ts";

export const moverKinds = ["keepalived", "commands"] as const;

export interface Mover {
  readonly kind: (typeof moverKinds)[number];
  /** Even after {@link drain}, it gives this host the addresses when no peer has them. */
  readonly fallsBack: boolean;
  /** What to do if no peer takes over. */
  readonly remedy: string;
  /** Why it can't make this host give up an address. */
  obstacle(): Trouble | undefined;
  /** All addresses that {@link drain} moves, as far as baton can tell. */
  addresses(): IpAddress[];
  /** Makes this host give up its addresses. It may return before they have moved, and may be repeated. */
  drain(signal: AbortSignal): Promise<void>;
  /** How long after {@link drain} a peer may still take over. The answer may change meanwhile. */
  takeoverMs(): number;
  /** While it lets this host and a peer both have an address: the time within which a live peer ends that. Otherwise 0. */
  overlapMs(): number;
  /** Undoes {@link drain}, also one that has failed. It may be repeated. */
  resume(): Promise<void>;
}
