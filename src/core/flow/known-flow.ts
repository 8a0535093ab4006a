/** What an agent knows of one live flow, and how that can change. */
import type { FlowDirection, LiveFlowState } from "./flow.ts";
import type { Beginning, FlowEnd } from "./lifecycle.ts";
import type { Evidence } from "./observe.ts";
import { nextTracking, type TrackingChange, type TrackingState } from "./tracking-state.ts";

/**
 * A table may have two million of these, so each further field costs 16 MB. That is why `#cookie` and `#end` hold two facts each.
 * Only the flow table assigns the public fields.
 */
export class KnownFlow implements Beginning {
  /** The state that the agent has last published. */
  state: LiveFlowState;
  /** By the wall clock. If a listing has found the flow, this is the time of that listing. */
  openedAtMs: number;
  /** The same moment by a clock that does not step. */
  steadyMs: number;
  /** Undefined if the agent can't tell who has begun the flow. */
  direction: FlowDirection | undefined;
  /** The generation of the public address when the flow opened. */
  readonly generation: bigint;
  /** What shows that a TCP connection exists. Only a listing or a look-up changes it. It has no meaning for UDP. */
  evidence: Evidence;
  /** The number of the last reconciliation whose listing has agreed with this flow, or 0. */
  confirmedBy = 0;
  #tracking: TrackingState;
  /** 0 if no socket was seen, and negative while the cookie is provisional. */
  #cookie = 0;
  /** The expected end. It is set exactly while the connection is reported. */
  #end: FlowEnd | undefined;

  constructor(
    state: LiveFlowState,
    beginning: Beginning,
    generation: bigint,
    evidence: Evidence,
    tracking: TrackingState,
  ) {
    this.state = state;
    this.openedAtMs = beginning.openedAtMs;
    this.steadyMs = beginning.steadyMs;
    this.direction = beginning.direction;
    this.generation = generation;
    this.evidence = evidence;
    this.#tracking = tracking;
  }

  /** How well the kernel's tracking entry covers the connection. */
  get tracking(): TrackingState {
    return this.#tracking;
  }

  changeTracking(change: TrackingChange): void {
    this.#tracking = nextTracking(this.#tracking, change);
  }

  /** The kernel's id of the connection's socket. Undefined while it is unknown or provisional. */
  get cookie(): number | undefined {
    return this.#cookie > 0 ? this.#cookie : undefined;
  }

  /** Whether a socket was seen at the flow's ends. If so, the connection no longer waits for a full accept queue. */
  get hasHadSocket(): boolean {
    return this.#cookie !== 0;
  }

  setCookie(cookie: number): void {
    this.#cookie = cookie;
  }

  /** Takes a listed socket's cookie provisionally. The socket may belong to a later connection whose events are still unread. */
  proposeCookie(cookie: number): void {
    if (this.cookie === undefined) this.#cookie = 0 - cookie;
  }

  /** Call it once the events from before {@link proposeCookie} are read. */
  confirmCookie(): void {
    this.#cookie = Math.abs(this.#cookie);
  }

  /** Whether the table's listener knows the connection, and so must learn of its end. */
  get isReported(): boolean {
    return this.#end !== undefined;
  }

  markReported(): void {
    this.#end = "unknown";
  }

  /** Also forgets the expected end. */
  forgetReported(): void {
    this.#end = undefined;
  }

  /** The end to report if no event of the kernel shows one. */
  get expectedEnd(): FlowEnd {
    return this.#end ?? "unknown";
  }

  /** Has no effect unless the connection is reported. */
  expectEnd(end: FlowEnd): void {
    if (this.isReported) this.#end = end;
  }
}
