/** Turns what the flow observer reports into the events of connections, and queues them. It never waits. */
import type { ConnectionEnd } from "../../core/api/connection-events.ts";
import { connectionId, DistinctTimes } from "../../core/connections/connection-id.ts";
import type { EventQueue } from "../../core/connections/event-queue.ts";
import { closedText, type Described, describe, openedText } from "../../core/connections/event-text.ts";
import { KeepingRemaps } from "../../core/connections/keeping-remaps.ts";
import { type SideFlow, SideFlows } from "../../core/connections/side-flows.ts";
import type { UnclosedConnection } from "../../core/connections/unclosed.ts";
import type { IpAddress } from "../../core/flow/address.ts";
import type { FlowKey } from "../../core/flow/flow.ts";
import { endOf, type FlowEnd, type LifecycleListener, wasEstablished } from "../../core/flow/lifecycle.ts";
import type { ConntrackRecord, ObservedChange } from "../../core/flow/observe.ts";
import type { AgentState } from "../../core/node/state.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { TrafficCounts } from "./traffic-counts.ts";

export interface ConnectionLogParts {
  readonly instance: string;
  readonly queue: EventQueue;
  readonly traffic: Pick<TrafficCounts, "isCounted" | "count">;
  onEvent(): void;
  readonly clock: Pick<Clock, "nowMs">;
}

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

  openingTime(key: FlowKey, atMs: number): number {
    return this.mode === "off" ? atMs : this.#times.next(key, atMs);
  }

  opened(key: FlowKey, openedAtMs: number, isFound: boolean): boolean {
    // When an address returns, the connections that its source has opened enter the flow table.
    this.#side.take(key);
    if (this.mode === "off" || (this.mode === "recovering" && (isFound || key.protocol === "udp"))) return false;
    this.#open(describe(this.#parts.instance, { key, openedAtMs }), isFound);
    return true;
  }

  closed(key: FlowKey, openedAtMs: number, end: FlowEnd, record?: ConntrackRecord, isPartial = false): void {
    if (this.mode !== "off") this.#close(describe(this.#parts.instance, { key, openedAtMs }), end, record, isPartial);
  }

  /** A TCP connection that began and ended within one reading, and so never enters the flow table. */
  brief(key: FlowKey, first: ConntrackRecord, last: ConntrackRecord): void {
    if (this.mode === "off" || !wasEstablished(last)) return;
    this.#openAndClose({ key, openedAtMs: first.atMs ?? this.#parts.clock.nowMs(), isFound: false }, last);
  }

  /** A change of one of the {@link SideFlows}. The end of another flow has no effect. */
  sideChange({ key, state }: ObservedChange, record: ConntrackRecord): void {
    if (this.mode === "off" || state === "half-open") return;
    if (state === "closed") {
      const flow = this.#side.take(key);
      if (flow !== undefined) this.#openAndClose(flow, record);
    } else if (key.protocol === "udp" || wasEstablished(record)) {
      const openedAtMs = record.atMs ?? this.#parts.clock.nowMs();
      if (!this.#side.add({ key, openedAtMs, isFound: state === "closing" })) this.refused(key);
    }
  }

  /** Ends the side flows of the addresses that have left this instance. */
  keepSideFlowsOf(addresses: readonly IpAddress[]): void {
    for (const flow of this.#side.takeExcept(addresses)) this.#openAndClose(flow);
  }

  /** Forgets the side flows, because no listing finds their missed ends. Returns when the oldest began, or infinity. */
  dropSideFlows(): number {
    return this.#side.takeExcept([]).reduce((ms, { openedAtMs }) => Math.min(ms, openedAtMs), Number.POSITIVE_INFINITY);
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
    const toMs = this.#parts.clock.nowMs();
    const fromMs = Math.floor(toMs - periodMs);
    this.#parts.queue.addGap(address, { cause: "tracking-paused", fromMs, toMs, translatedOnly: true });
    this.#parts.onEvent();
  }

  /** Adds the events that the last run still owed. Without `end`, the connection is still open. */
  recovered(connection: UnclosedConnection, end: ConnectionEnd | undefined): void {
    const described = describe(this.#parts.instance, connection, connection.id);
    if (connection.needsOpened) this.#open(described);
    if (end !== undefined) this.#close(described, end);
  }

  #openAndClose(flow: SideFlow, last?: ConntrackRecord): void {
    const { instance } = this.#parts;
    const described = describe(instance, flow, connectionId(instance, flow, ++this.#serial));
    this.#open(described, flow.isFound);
    this.#close(described, last === undefined ? "unknown" : endOf(last), last);
  }

  #open(connection: Described, isFound = false): void {
    this.#parts.queue.add(connection.key.address, openedText(connection, isFound), connection.openedAtMs);
    this.#parts.onEvent();
  }

  #close(connection: Described, end: ConnectionEnd, record?: ConntrackRecord, isPartial = false): void {
    const { queue, traffic, clock, onEvent } = this.#parts;
    const { key } = connection;
    const atMs = record?.atMs ?? clock.nowMs();
    const ending = { atMs, end, remap: this.#remaps.of(connection, atMs) };
    if (record === undefined || !traffic.isCounted) queue.add(key.address, closedText(connection, ending), atMs);
    else
      traffic.count(
        key,
        record,
        (counted) => queue.add(key.address, closedText(connection, ending, counted), atMs),
        isPartial,
      );
    onEvent();
  }
}
