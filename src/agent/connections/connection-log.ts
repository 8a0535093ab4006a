/** Turns what the flow observer reports into the events of connections, and queues them. It never waits. */
import type { ConnectionEnd } from "../../core/api/connection-events.ts";
import { connectionId, DistinctTimes } from "../../core/connections/connection-id.ts";
import type { EventQueue } from "../../core/connections/event-queue.ts";
import { closedText, type Described, describe, openedText } from "../../core/connections/event-text.ts";
import { KeepingRemaps } from "../../core/connections/keeping-remaps.ts";
import type { UnclosedConnection } from "../../core/connections/unclosed.ts";
import type { FlowKey } from "../../core/flow/flow.ts";
import { endOf, type FlowEnd, type LifecycleListener, wasEstablished } from "../../core/flow/lifecycle.ts";
import type { ConntrackRecord } from "../../core/flow/observe.ts";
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
  #serial = 0;

  constructor(parts: ConnectionLogParts) {
    this.#parts = parts;
  }

  watch({ addresses }: AgentState): void {
    this.#remaps.watch(addresses, this.#parts.clock.nowMs());
  }

  openingTime(key: FlowKey, atMs: number): number {
    return this.mode === "off" ? atMs : this.#times.next(key, atMs);
  }

  opened(key: FlowKey, openedAtMs: number, isFound: boolean): boolean {
    if (this.mode === "off" || (this.mode === "recovering" && (isFound || key.protocol === "udp"))) return false;
    this.#open(describe(this.#parts.instance, { key, openedAtMs }), isFound);
    return true;
  }

  closed(key: FlowKey, openedAtMs: number, end: FlowEnd, record?: ConntrackRecord): void {
    if (this.mode !== "off") this.#close(describe(this.#parts.instance, { key, openedAtMs }), end, record);
  }

  /** A TCP connection that began and ended within one reading, and so never enters the flow table. */
  brief(key: FlowKey, first: ConntrackRecord, last: ConntrackRecord): void {
    if (this.mode === "off" || !wasEstablished(last)) return;
    const { instance, clock } = this.#parts;
    const connection = { key, openedAtMs: first.atMs ?? clock.nowMs() };
    const described = describe(instance, connection, connectionId(instance, connection, ++this.#serial));
    this.#open(described);
    this.#close(described, endOf(last), last);
  }

  /** The flow table has no room for this flow. */
  refused({ address }: Pick<FlowKey, "address">): void {
    if (this.mode === "off") return;
    const nowMs = this.#parts.clock.nowMs();
    this.#parts.queue.addGap(address, { cause: "buffer-full", fromMs: nowMs, toMs: nowMs });
    this.#parts.onEvent();
  }

  /** Adds the events that the last run still owed. Without `end`, the connection is still open. */
  recovered(connection: UnclosedConnection, end: ConnectionEnd | undefined): void {
    const described = describe(this.#parts.instance, connection, connection.id);
    if (connection.needsOpened) this.#open(described);
    if (end !== undefined) this.#close(described, end);
  }

  #open(connection: Described, isFound = false): void {
    this.#parts.queue.add(connection.key.address, openedText(connection, isFound), connection.openedAtMs);
    this.#parts.onEvent();
  }

  #close(connection: Described, end: ConnectionEnd, record?: ConntrackRecord): void {
    const { queue, traffic, clock, onEvent } = this.#parts;
    const { key } = connection;
    const atMs = record?.atMs ?? clock.nowMs();
    const ending = { atMs, end, remap: this.#remaps.of(connection, atMs) };
    if (record === undefined || !traffic.isCounted) queue.add(key.address, closedText(connection, ending), atMs);
    else traffic.count(key, record, (counted) => queue.add(key.address, closedText(connection, ending, counted), atMs));
    onEvent();
  }
}
