/** Turns what the flow observer reports into the events of connections, and queues them. It never waits. */

import type { ConnectionEnd } from "../../core/api/connection-events.ts";
import type { ClockHistory } from "../../core/connections/clock-history.ts";
import { connectionId, DistinctTimes } from "../../core/connections/connection-id.ts";
import type { EventQueue } from "../../core/connections/event-queue.ts";
import { closedText, type Described, describe, openedText, type Traffic } from "../../core/connections/event-text.ts";
import { KeepingRemaps } from "../../core/connections/keeping-remaps.ts";
import { type SideFlow, SideFlows } from "../../core/connections/side-flows.ts";
import type { UnclosedConnection } from "../../core/connections/unclosed.ts";
import type { IpAddress } from "../../core/flow/address.ts";
import type { FlowDirection, FlowKey } from "../../core/flow/flow.ts";
import {
  type Beginning,
  endOf,
  type FlowEnd,
  type LifecycleListener,
  wasEstablished,
} from "../../core/flow/lifecycle.ts";
import { type ConntrackRecord, directionOfEntry, type ObservedChange } from "../../core/flow/observe.ts";
import { isFromListing, type TrackingState } from "../../core/flow/tracking-state.ts";
import type { AgentState } from "../../core/node/state.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { DatagramCounts } from "./datagram-counts.ts";
import type { FoundDirections } from "./found-directions.ts";
import type { TrafficCounts } from "./traffic-counts.ts";

export interface ConnectionLogParts {
  readonly instance: string;
  readonly queue: EventQueue;
  readonly traffic: Pick<TrafficCounts, "isCounted" | "count">;
  readonly datagrams: Pick<DatagramCounts, "has" | "onRemoved" | "count">;
  readonly directions: Pick<FoundDirections, "of">;
  readonly clockHistory: ClockHistory;
  onEvent(): void;
  readonly clock: Pick<Clock, "nowMs">;
}

/** An opening time lies further in the future only after a small step back of the clock. That must not shorten the duration. */
const idShiftMsMax = 100;

export class ConnectionLog implements LifecycleListener {
  /** `recovering`: a connection whose handshake this run has not seen may have an id from the last run. */
  mode: "off" | "recovering" | "on" = "recovering";
  readonly #parts: ConnectionLogParts;
  readonly #times = new DistinctTimes();
  readonly #remaps = new KeepingRemaps();
  readonly #side = new SideFlows();
  #serial = 0;

  constructor(parts: ConnectionLogParts) {
    this.#parts = parts;
  }

  get isOff(): boolean {
    return this.mode === "off";
  }

  watch({ addresses }: AgentState): void {
    this.#remaps.watch(addresses, this.#parts.clock.nowMs());
  }

  begin(key: FlowKey, atMs: number, shown: FlowDirection | undefined): Beginning {
    const { clockHistory, directions, clock } = this.#parts;
    const openedAtMs = this.mode === "off" ? atMs : this.#times.next(key, atMs);
    // An event that has waited during a listing gets a later time than the listed flows.
    const steadyMs = clockHistory.steadyOf(atMs) + Math.min(openedAtMs, clock.nowMs() + idShiftMsMax) - atMs;
    return { openedAtMs, steadyMs, direction: shown ?? directions.of(key) };
  }

  opened(key: FlowKey, { openedAtMs, direction }: Beginning, isFound: boolean, tracking?: TrackingState): boolean {
    // When an address returns, the connections that its source has opened enter the flow table.
    this.#side.take(key);
    // A listing shows a client that waits for a full accept queue as a handshake.
    const mayHaveId = isFound || key.protocol === "udp" || isFromListing(tracking);
    if (this.mode === "off" || (this.mode === "recovering" && mayHaveId)) return false;
    this.#open(describe(this.#parts.instance, { key, openedAtMs, direction }), isFound);
    return true;
  }

  closed(
    key: FlowKey,
    { openedAtMs, steadyMs, direction }: Beginning,
    end: FlowEnd,
    record?: ConntrackRecord,
    tracking?: TrackingState,
  ): void {
    if (this.mode !== "off")
      this.#close(describe(this.#parts.instance, { key, openedAtMs, direction }), steadyMs, end, record, tracking);
  }

  /** A TCP connection that began and ended within one reading, and so never enters the flow table. */
  brief(key: FlowKey, first: ConntrackRecord, last: ConntrackRecord): void {
    if (this.mode === "off" || !wasEstablished(last)) return;
    this.#openAndClose(this.#sideFlow(key, first, false), last);
  }

  /** A change of one of the {@link SideFlows}. The end of another flow has no effect. */
  sideChange({ key, state }: ObservedChange, record: ConntrackRecord): void {
    if (this.mode === "off" || state === "half-open") return;
    if (state === "closed") {
      const flow = this.#side.take(key);
      if (flow !== undefined) this.#openAndClose(flow, record);
    } else if (key.protocol === "udp" || wasEstablished(record)) {
      if (!this.#side.add(this.#sideFlow(key, record, state === "closing"))) this.refused(key);
    }
  }

  /** Ends the side flows of the addresses that have left this instance. */
  keepSideFlowsOf(addresses: readonly IpAddress[]): void {
    for (const flow of this.#side.takeExcept(addresses)) this.#openAndClose(flow);
  }

  /** Forgets the side flows, because no listing finds their missed ends. Returns the steady time of the oldest, or infinity. */
  dropSideFlows(): number {
    return this.#side.takeExcept([]).reduce((ms, { steadyMs }) => Math.min(ms, steadyMs), Number.POSITIVE_INFINITY);
  }

  /** The flow table has no room for this flow. */
  refused({ address }: Pick<FlowKey, "address">): void {
    if (this.mode === "off") return;
    const nowMs = this.#parts.clock.nowMs();
    this.#parts.queue.addGap(address, { cause: "buffer-full", fromMs: nowMs, toMs: nowMs });
    this.#parts.onEvent();
  }

  /** The agent could not see whether some translated connections of the address have ended in the last `periodMs`. */
  missTranslated(address: IpAddress, periodMs: number): void {
    if (this.mode === "off") return;
    const { clockHistory } = this.#parts;
    const period = clockHistory.readingsSince(Math.floor(clockHistory.nowMs() - periodMs));
    this.#parts.queue.addGap(address, { cause: "tracking-paused", ...period, translatedOnly: true });
    this.#parts.onEvent();
  }

  /** Adds the events that the last run still owed. Without `end`, the connection is still open. */
  recovered(connection: UnclosedConnection, steadyMs: number, end: ConnectionEnd | undefined): void {
    const described = describe(this.#parts.instance, connection, connection.id);
    if (connection.needsOpened) this.#open(described);
    if (end !== undefined) this.#close(described, steadyMs, end);
  }

  #sideFlow(key: FlowKey, record: ConntrackRecord, isFound: boolean): SideFlow {
    const openedAtMs = record.atMs ?? this.#parts.clock.nowMs();
    const steadyMs = this.#parts.clockHistory.steadyOf(openedAtMs);
    return { key, openedAtMs, steadyMs, direction: directionOfEntry(key, record), isFound };
  }

  #openAndClose(flow: SideFlow, last?: ConntrackRecord): void {
    const { instance } = this.#parts;
    const described = describe(instance, flow, connectionId(instance, flow, ++this.#serial));
    this.#open(described, flow.isFound);
    this.#close(described, flow.steadyMs, last === undefined ? "unknown" : endOf(last), last);
  }

  #open(connection: Described, isFound = false): void {
    this.#parts.queue.add(connection.key.address, openedText(connection, isFound), connection.openedAtMs);
    this.#parts.onEvent();
  }

  #close(
    connection: Described,
    beganMs: number,
    end: ConnectionEnd,
    record?: ConntrackRecord,
    tracking: TrackingState = "complete",
  ): void {
    const { queue, traffic, datagrams, clock, clockHistory, onEvent } = this.#parts;
    const { key } = connection;
    const atMs = record?.atMs ?? clock.nowMs();
    const ending = {
      atMs,
      durationMs: clockHistory.steadyOf(atMs) - beganMs,
      end,
      remap: this.#remaps.of(connection, atMs),
    };
    const add = (counted?: Traffic): void => queue.add(key.address, closedText(connection, ending, counted), atMs);
    if (traffic.isCounted && key.protocol === "udp" && (record === undefined || datagrams.has(key))) {
      if (record?.event === "destroy") datagrams.onRemoved(key, record, true);
      datagrams.count(key, beganMs, add);
    } else if (record === undefined || !traffic.isCounted) add();
    else traffic.count(connection, record, tracking, add);
    onEvent();
  }
}
