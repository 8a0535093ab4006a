/** Asks the host who has begun a flow whose first packet the agent has not seen. */
import type { FlowDirection, FlowKey } from "../../core/flow/flow.ts";
import { type ConntrackRecord, directionOfEntry } from "../../core/flow/observe.ts";

export interface DirectionSources {
  entryOf(key: FlowKey): ConntrackRecord | undefined;
  /** Of TCP. */
  listenerPorts(): ReadonlySet<number>;
  steadyMs(): number;
}

const listenersValidMs = 1_000;

export class FoundDirections {
  readonly #sources: DirectionSources;
  #listeners: { readonly ports: ReadonlySet<number>; readonly atMs: number } | undefined;

  constructor(sources: DirectionSources) {
    this.#sources = sources;
  }

  /**
   * The tracking entry of a TCP connection may have begun with any of its packets, so a listener decides. A port without
   * one proves nothing, because a server may close its listener and keep its connections.
   */
  of(key: FlowKey): FlowDirection | undefined {
    if (key.protocol === "udp") {
      const entry = this.#sources.entryOf(key);
      return entry && directionOfEntry(key, entry);
    }
    const atMs = this.#sources.steadyMs();
    if (this.#listeners === undefined || atMs - this.#listeners.atMs >= listenersValidMs)
      this.#listeners = { ports: this.#sources.listenerPorts(), atMs };
    return this.#listeners.ports.has(key.port) ? "in" : undefined;
  }
}
