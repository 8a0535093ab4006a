/**
 * Finds the flow of each event of connection tracking, and passes the event on: to the comparer for TCP, to the table for UDP,
 * and to the connection log for connections that the table never has.
 */
import type { FlowKey } from "../../core/flow/flow.ts";
import type { FlowTable } from "../../core/flow/flow-table.ts";
import { endOf } from "../../core/flow/lifecycle.ts";
import {
  type ConntrackRecord,
  type FlowScope,
  isEndedConnection,
  isUnanswered,
  type ObservedChange,
  observeEvent,
  observeOpenedSince,
} from "../../core/flow/observe.ts";
import type { EventBatch } from "../../core/flow/superseded.ts";
import type { FlowComparer } from "./flow-comparer.ts";
import type { KeptDatagrams } from "./kept-datagrams.ts";
import type { KernelFlows } from "./kernel-flows.ts";
import type { ObserverParts } from "./observer-parts.ts";

export interface IntakeParts extends Pick<ObserverParts, "connections" | "listed" | "onClientEnded"> {
  readonly table: FlowTable;
  readonly comparer: FlowComparer;
  readonly kernel: KernelFlows;
  readonly kept: KeptDatagrams;
  flowScope(): FlowScope;
  /** False until the agent has a state. */
  isWatching(): boolean;
  /** Changes the table, and publishes that. A brief connection is only counted. */
  apply(change: ObservedChange, record: ConntrackRecord | undefined, isBrief?: boolean): void;
}

export class EventIntake {
  readonly #parts: IntakeParts;

  constructor(parts: IntakeParts) {
    this.#parts = parts;
  }

  /** Whether a socket that has not ended has the ends of this entry. */
  outlasts(record: ConntrackRecord): boolean {
    const { listed } = this.#parts;
    const change = observeEvent(record, this.#parts.flowScope()) ?? (listed && observeEvent(record, listed.scope));
    return change !== undefined && record.isRequested !== true && this.#hasSocket(change.key);
  }

  /** `brief`: ends of connections whose beginning is not among the records. */
  take(records: Iterable<ConntrackRecord>, brief?: EventBatch["brief"]): void {
    const { connections, listed, comparer } = this.#parts;
    const flowScope = this.#parts.flowScope();
    const watched = this.#parts.isWatching() && connections?.log.mode !== "off" ? listed : undefined;
    const observeListed = watched?.observer?.();
    const observeSide = watched?.sideObserver?.();
    for (const record of records) {
      const isRemoval = record.counters !== undefined && isEndedConnection(record) && !isUnanswered(record);
      const isNeeded = !isRemoval || comparer.hasRechecks;
      const change = isNeeded ? (observeEvent(record, flowScope) ?? observeListed?.(record)) : undefined;
      if (isRemoval) {
        if (change !== undefined) comparer.onRemoved(change.key);
        connections?.traffic.onRemoved(record);
      } else if (change !== undefined) this.#onChange(change, record, brief?.get(record));
      else this.#onSideChange(observeOpenedSince(record, flowScope) ?? observeSide?.(record), record, brief);
    }
  }

  #onSideChange(change: ObservedChange | undefined, record: ConntrackRecord, brief?: EventBatch["brief"]): void {
    if (change === undefined || (change.forgotten && this.#hasSocket(change.key))) return;
    const log = this.#parts.connections?.log;
    const first = brief?.get(record);
    if (first === undefined) log?.sideChange(change, record);
    else log?.brief(change.key, first, record);
    this.#countRemoved(change.key, record);
  }

  /** For the removal of an entry that does not end a flow of the table. */
  #countRemoved(key: FlowKey, record: ConntrackRecord): void {
    const { connections } = this.#parts;
    if (record.event === "destroy" && key.protocol === "udp")
      connections?.datagrams.onRemoved(
        key,
        record,
        connections.traffic.isCounted && !connections.log.isOff && this.#parts.table.known(key) !== undefined,
      );
  }

  #hasSocket(key: FlowKey): boolean {
    return (this.#parts.kernel.socket(key)?.state ?? "closed") !== "closed";
  }

  #onChange(change: ObservedChange, record: ConntrackRecord, first: ConntrackRecord | undefined): void {
    const { key, state, forgotten } = change;
    const { connections, comparer, table, kept, apply } = this.#parts;
    const log = connections?.log;
    if (record.tcpState === "TIME_WAIT" && change.direction === "in") this.#parts.onClientEnded?.(key);
    // A side flow may end after its address has returned, and before a listing has found it.
    if (state === "closed" && !forgotten) log?.sideChange(change, record);
    if (first !== undefined) {
      if (comparer.hasRechecks || table.known(key) !== undefined) comparer.endEarlier(key);
      apply(change, undefined, true);
      log?.brief(key, first, record);
    } else if (key.protocol === "tcp") {
      comparer.onEvent(change, record);
      if (record.tcpState === "ESTABLISHED") connections?.traffic.onHandshake(record);
    } else if (forgotten) table.expectEnd(key, endOf(record));
    else {
      const isKept = state === "closed" && kept.has(key);
      if (isKept || table.known(key) === undefined) this.#countRemoved(key, record);
      if (!isKept) apply(change, record);
    }
  }
}
