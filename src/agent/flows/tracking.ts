/**
 * Starts and stops the agent's subscription to connection events, and keeps room in the kernel's connection table.
 *
 * With `tracking: on-demand` the agent subscribes while it takes part in a remap. With either kind it pauses tracking if the
 * table is nearly full and no remap needs it. A snapshot follows each start.
 */
import type { BatonError } from "../../core/api/error.ts";
import { type Port, portsPerAddressMax } from "../../core/flow/port.ts";
import { type AgentState, isAtRest } from "../../core/node/state.ts";
import type { TrackingReport } from "../../core/node/status.ts";
import { crowdedShare, neededEntries, type TrackingKind } from "../../host/dataplane/agent/tracking-plan.ts";
import type { ConntrackUsage } from "../../host/kernel/conntrack/conntrack.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { Logger } from "../../runtime/log.ts";
import type { HostTracking } from "../kernel/host-tracking.ts";

interface Subscription extends Disposable {
  hurry?(): void;
  readQueued?(): Promise<boolean>;
}

export interface TrackingParts {
  readonly kind: TrackingKind;
  readonly ports: readonly Port[];
  readonly watchMs: number;
  readonly host: Pick<HostTracking, "plan" | "isShared" | "isPaused" | "isCrowded" | "isGuarded">;
  /** Writes the rules and sysctls that follow from `host`. */
  retrack(): void;
  /** `onEvents` is called after each batch. */
  subscribe(onEvents: () => void): Subscription;
  /** Called when the agent stops taking events. */
  onStop?(): void;
  /** Publishes snapshots, because events were missed. */
  catchUp(reason: string): void;
  /** Adds entries for the TCP connections that are older than tracking, so that events report their end. */
  enterOpen(state: AgentState): Promise<void>;
  /** Deletes the entries of open TCP connections. Without tracking they would stay for days. */
  forgetOpen(): Promise<void>;
  usage(): ConntrackUsage | undefined;
  countSockets(): number | undefined;
  /** Ports of this host's UDP servers. */
  servedPorts(): readonly Port[];
  readonly clock: Pick<Clock, "monotonicMs">;
  readonly log: Logger;
}

/** Longer than the entries of UDP questions stay. */
export const pauseMs = 60_000;
/** Shortest time between two checks of the table. */
const usageCheckMs = 40;

export class Tracking implements Disposable {
  readonly #parts: TrackingParts;
  #state: AgentState | undefined;
  #subscription: Subscription | undefined;
  /** From this time on, the kernel knows the UDP flows of all ports. */
  #watchedFromMs: number;
  #pause: { readonly untilMs: number; readonly trouble: string } | undefined;
  #checkedMs = Number.NEGATIVE_INFINITY;
  #hasForgotten = false;
  /** Whether connections may have begun while the kernel tracked nothing. */
  #lacksEntries: boolean;
  #pauses = 0;
  #reported = "";

  /** Subscribes before the first state is applied, so that no event is lost after the first listing. */
  constructor(parts: TrackingParts) {
    this.#parts = parts;
    this.#lacksEntries = parts.usage()?.count === 0;
    this.#watchedFromMs = parts.kind === "always" ? 0 : Number.POSITIVE_INFINITY;
    if (parts.kind === "always") this.#subscription = parts.subscribe(() => this.#checkTable());
  }

  /** Whether the agent takes connection events. */
  get isOn(): boolean {
    return this.#subscription !== undefined;
  }

  /** Reads the events that the kernel has queued. Returns whether the agent then has all of them. */
  async readEvents(): Promise<boolean> {
    return (await this.#subscription?.readQueued?.()) ?? false;
  }

  /** How often tracking was paused. */
  get pauses(): number {
    return this.#pauses;
  }

  get troubles(): readonly string[] {
    return this.#pause === undefined ? [] : [this.#pause.trouble];
  }

  /** Undefined while the trackers and the kernel know all flows. */
  get report(): TrackingReport | undefined {
    const { host, ports, watchMs, clock } = this.#parts;
    const isWatched = host.isShared || clock.monotonicMs() >= this.#watchedFromMs;
    if (this.isOn && isWatched) return undefined;
    const trackedPorts = this.#pause === undefined ? ports : [];
    const unwatched = isWatched ? [] : this.#parts.servedPorts().filter((port) => !trackedPorts.includes(port));
    const room = this.isOn || host.isShared ? undefined : this.#room();
    return {
      bySnapshot: !this.isOn,
      watchMs,
      unwatchedPorts: unwatched.slice(0, portsPerAddressMax),
      trackedPorts,
      ...(room?.fits === false && { neededEntries: neededEntries(room.sockets) }),
    };
  }

  /** Why tracking can't begin for this state. Each open connection gets an entry. */
  refusal(state: AgentState): BatonError | undefined {
    if (this.isOn || this.#state === undefined || this.#parts.host.isShared || isAtRest(state)) return undefined;
    const { sockets, max, fits } = this.#room();
    if (fits) return undefined;
    const message = `the kernel's connection table is too small to track this host's ${sockets} connections: it has room for ${max} entries; raise net.netfilter.nf_conntrack_max to ${neededEntries(sockets)}, as  baton doctor --fix  does, and try again`;
    return { code: "LIMIT_EXCEEDED", message };
  }

  /** Takes the state that the kernel has. */
  sync(state: AgentState): void {
    const wasMoving = this.#isMoving();
    this.#state = state;
    if (this.#isMoving() && !wasMoving) this.#subscription?.hurry?.();
    const { isPaused, isCrowded } = this.#parts.host;
    if (this.#isMoving() !== wasMoving && (isPaused || isCrowded)) this.#setCrowded(false);
    else this.#follow();
  }

  /** Whether this host takes part in failovers. */
  guard(isGuarded: boolean): void {
    if (this.#parts.host.isGuarded === isGuarded) return;
    this.#parts.host.isGuarded = isGuarded;
    this.#parts.retrack();
    this.#follow();
  }

  /** Returns whether the report has changed. */
  tick(): boolean {
    const { host, clock } = this.#parts;
    // While the open connections alone would crowd the table, tracking would only pause again.
    const mayResume = this.#pause !== undefined && clock.monotonicMs() >= this.#pause.untilMs && this.#room().fits;
    if (mayResume || (this.#pause !== undefined && host.isShared)) this.#setCrowded(false);
    this.#checkTable();
    const before = this.#reported;
    this.#reported = JSON.stringify(this.report ?? {});
    return this.#reported !== before;
  }

  [Symbol.dispose](): void {
    this.#subscription?.[Symbol.dispose]();
  }

  #isMoving(): boolean {
    return this.#state !== undefined && !isAtRest(this.#state);
  }

  #room(): { readonly sockets: number; readonly max: number; readonly fits: boolean } {
    const [sockets = 0, max = 0] = [this.#parts.countSockets(), this.#parts.usage()?.max];
    return { sockets, max, fits: max === 0 || sockets <= max * crowdedShare };
  }

  #checkTable(): void {
    const { host, clock, log } = this.#parts;
    const nowMs = clock.monotonicMs();
    if (host.isShared || host.isPaused || host.isCrowded || nowMs - this.#checkedMs < usageCheckMs) return;
    this.#checkedMs = nowMs;
    if (host.plan(this.#state).trackedAtRest?.length === 0) return;
    const { count = 0, max = 0 } = this.#parts.usage() ?? {};
    if (count <= max * crowdedShare) return;
    const found = `the kernel's connection table is nearly full (${count} of ${max} entries)`;
    if (this.#isMoving()) log.warn(`${found}: the kernel forgets UDP questions sooner until the remap has ended`);
    else {
      const trouble = `${found}, so connection tracking is paused and flow events are lost; for continuous events raise net.netfilter.nf_conntrack_max`;
      this.#pause = { untilMs: nowMs + pauseMs, trouble };
      this.#pauses++;
      this.#hasForgotten = false;
      log.warn(trouble);
    }
    this.#setCrowded(true);
  }

  #setCrowded(isCrowded: boolean): void {
    this.#parts.host.isPaused = isCrowded && !this.#isMoving();
    this.#parts.host.isCrowded = isCrowded && this.#isMoving();
    if (!isCrowded) this.#pause = undefined;
    this.#parts.retrack();
    this.#follow();
  }

  #follow(): void {
    if (this.#parts.host.plan(this.#state).trackedAtRest === undefined) this.#start();
    else this.#stop();
  }

  #start(): void {
    const { host, watchMs, clock, log } = this.#parts;
    const wasOn = this.isOn;
    this.#subscription ??= this.#parts.subscribe(() => this.#checkTable());
    if (this.#lacksEntries && this.#state !== undefined && this.#state.addresses.length > 0) {
      this.#lacksEntries = false;
      if (!host.isShared && this.#room().fits)
        this.#parts
          .enterOpen(this.#state)
          .catch((error: unknown) => log.warn({ error }, "could not add tracking entries for open connections"));
    }
    if (wasOn) return;
    this.#watchedFromMs = clock.monotonicMs() + watchMs;
    this.#hasForgotten = false;
    this.#parts.catchUp("connection tracking began");
  }

  #stop(): void {
    const { host, log } = this.#parts;
    this.#lacksEntries = true;
    this.#parts.onStop?.();
    this.#subscription?.[Symbol.dispose]();
    this.#subscription = undefined;
    this.#watchedFromMs = Number.POSITIVE_INFINITY;
    if (this.#hasForgotten || host.isShared || this.#state === undefined) return;
    this.#hasForgotten = true;
    this.#parts.forgetOpen().catch((error: unknown) => log.warn({ error }, "could not delete old tracking entries"));
  }
}
