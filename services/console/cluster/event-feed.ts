/** Follows the cluster's messages on NATS: changes of remaps, the audit, and changes of members. */
import { type RemapMessage, remapOfMessage } from "../../../src/core/api/remap-json.ts";
import { parseIpAddress } from "../../../src/core/flow/address.ts";
import { abortable } from "../../../src/runtime/abortable.ts";
import type { BatonEvents } from "../../../src/sdk/events/subscription.ts";
import type { Board } from "../board.ts";
import { type Sample, samplesOf } from "../model/curve.ts";
import { plain, type RemapRow } from "../model/tables.ts";
import type { Connection } from "./connection.ts";

const auditRowsMax = 1_000;
const retryMs = 3_000;

export interface Listeners {
  onRemap(remap: RemapRow): void;
  /** An operator has changed something other than a remap. */
  onAction(): void;
  onMembers(): void;
  /** The feed has begun or ended, so changes may have been missed. */
  onGap(): void;
}

export class EventFeed {
  readonly #connection: Connection;
  readonly #board: Board;
  readonly #listeners: Listeners;
  /** Keys of the board's audit rows, oldest first, by the action that they show. */
  readonly #audit = new Map<string, string>();
  #events: BatonEvents | undefined;

  constructor(connection: Connection, board: Board, listeners: Listeners) {
    this.#connection = connection;
    this.#board = board;
    this.#listeners = listeners;
  }

  get isLive(): boolean {
    return this.#events !== undefined;
  }

  /** Connects again after every failure. Returns when the signal aborts. */
  async run(signal: AbortSignal): Promise<void> {
    const { connectEvents, clock } = this.#connection;
    if (connectEvents === undefined) return this.#board.note("eventsFault", "no NATS server is known");
    while (!signal.aborted) {
      try {
        await this.#follow(connectEvents(), signal);
      } catch (error) {
        this.#board.note("eventsFault", this.#connection.faultOf(error).message);
      }
      await clock.sleep(retryMs, signal).catch(() => undefined);
    }
  }

  /** Yields the samples of a remap that NATS has stored, and then new ones. Nothing without NATS. */
  async *samples(id: string, signal: AbortSignal): AsyncGenerator<readonly Sample[], void> {
    for await (const { message, atMs } of this.#events?.remaps({ id, from: "all", signal }) ?? []) {
      const remap = rowOf(message);
      if (remap !== undefined) yield samplesOf(remap, atMs);
    }
  }

  async #follow(connecting: Promise<BatonEvents>, outer: AbortSignal): Promise<void> {
    const failed = new AbortController();
    const signal = AbortSignal.any([outer, failed.signal]);
    try {
      const events = await abortable(connecting, signal);
      this.#events = events;
      this.#board.note("eventsFault", "");
      this.#listeners.onGap();
      await Promise.race([this.#remaps(events, signal), this.#actions(events, signal), this.#members(events, signal)]);
    } finally {
      if (this.isLive) this.#listeners.onGap();
      this.#events = undefined;
      failed.abort();
      void connecting.then((events) => events.close()).catch(() => undefined);
    }
  }

  async #remaps(events: BatonEvents, signal: AbortSignal): Promise<void> {
    for await (const { message } of events.remaps({ signal })) {
      const remap = rowOf(message);
      if (remap !== undefined) this.#listeners.onRemap(remap);
    }
  }

  async #actions(events: BatonEvents, signal: AbortSignal): Promise<void> {
    for await (const { message, sequence } of events.audit({ from: { last: auditRowsMax }, signal })) {
      const key = String(sequence);
      const action = message.record ?? String(sequence);
      if (this.#audit.has(action)) continue;
      this.#audit.set(action, key);
      this.#board.set("audit", key, message);
      const [oldest] = this.#audit;
      if (oldest !== undefined && this.#audit.size > auditRowsMax) {
        this.#audit.delete(oldest[0]);
        this.#board.set("audit", oldest[1], null);
      }
      if (!/^(?:remap-|refused$)/.test(message.action)) this.#listeners.onAction();
    }
  }

  async #members(events: BatonEvents, signal: AbortSignal): Promise<void> {
    for await (const { message } of events.cluster({ signal }))
      if (message.event !== "member-updated") this.#listeners.onMembers();
  }
}

function rowOf(message: RemapMessage): RemapRow | undefined {
  const remap = remapOfMessage(message, parseIpAddress);
  return remap && plain(remap);
}
