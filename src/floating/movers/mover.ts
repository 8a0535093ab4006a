/** A mover is the program that decides which host holds the floating addresses. */
import type { IpAddress } from "../../core/flow/address.ts";
import type { PriorityFloor, PriorityHold } from "../../host/dataplane/floating/vrrp-rules.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { Instance } from "../keepalived/instances.ts";
import type { Trouble } from "../peer-paths.ts";
import type { Advertised } from "../planned/priorities.ts";

export const moverKinds = ["keepalived", "commands"] as const;

export interface Obstacle extends Trouble {
  /** A drain that begins now is refused. If false, the drain only warns, for example because this host holds no address. */
  readonly refuses: boolean;
  /** The mover does not run at all. */
  readonly isMoverAbsent?: true;
}

/** Watches the running mover for an obstacle, and changes nothing. */
export interface Inspection extends Disposable {
  finish(context: { readonly clock: Clock; readonly signal: AbortSignal }): Promise<Trouble | undefined>;
  /** What {@link finish} has seen. */
  readonly advertised: readonly Advertised[];
}

/** Lasts until it is disposed. */
export interface Preference extends Disposable {
  /** The instances in which a peer has shown a higher priority than this host's own, and so would take the addresses again. */
  outranked(): PriorityHold[];
}

export interface Mover {
  readonly kind: (typeof moverKinds)[number];
  /** Even after {@link drain}, the mover gives this host the addresses when no peer has them. */
  readonly fallsBack: boolean;
  /** What to do if no peer takes over. */
  readonly remedy: string;
  /** Why the mover can't make this host give up an address. */
  obstacles(holdsAny: boolean): Obstacle[];
  inspect(floating: readonly IpAddress[]): Inspection | undefined;
  /** The mover's VRRP instances. */
  instances(): readonly Instance[];
  /** All addresses that {@link drain} moves, as far as baton can tell. */
  addresses(): IpAddress[];
  /** Makes this host give up its addresses. It may return before they have moved, and may be repeated. */
  drain(signal: AbortSignal, floors: readonly PriorityFloor[]): Promise<void>;
  /** Why a peer must not have an address, if the mover has found a reason since {@link drain}. */
  failure(): Trouble | undefined;
  /** How long after {@link drain} a peer may still take over. The answer may change meanwhile. */
  takeoverMs(): number;
  /**
   * While the mover lets both this host and a peer have an address, returns the time within which a live peer ends that overlap.
   * Otherwise returns 0.
   */
  overlapMs(): number;
  /** Undoes {@link drain}, also one that has failed. It may be repeated. */
  resume(): Promise<void>;
  /** After {@link resume}, makes the mover prefer this host for these addresses until the result is disposed. Undefined if it can't. */
  prefer(addresses: readonly IpAddress[], limitMs: number): Preference | undefined;
  /** Keeps peers from preempting these instances. It replaces the earlier list, and does not hinder {@link drain}. */
  hold(holds: readonly PriorityHold[]): void;
}
