/**
 * Finds the connections of one instance and address that still need their `closed`, after its agent has ended.
 *
 * The trackers have all older ones. But the agent published to them and to the stream of connection events independently,
 * so either may lack its last moments. The last events decide where the two differ.
 */
import type { ConnectionEvent } from "../api/connection-events.ts";
import { type IpAddress, parseIpAddress } from "../flow/address.ts";
import type { Flow } from "../flow/flow.ts";
import { type Connection, connectionId } from "./connection-id.ts";

export interface UnclosedConnection extends Connection {
  readonly id: string;
  /** The stream may lack its `opened`. */
  readonly needsOpened: boolean;
}

export class Unclosed {
  readonly #address: IpAddress;
  readonly #open = new Map<string, UnclosedConnection>();
  #firstMs: number | undefined;

  constructor(instance: string, address: IpAddress, flows: Iterable<Flow>) {
    this.#address = address;
    for (const { key, openedAtMs, state, direction } of flows) {
      const id = connectionId(instance, { key, openedAtMs });
      if (state !== "half-open") this.#open.set(id, { id, key, openedAtMs, direction, needsOpened: true });
    }
  }

  /** Takes the last events, in the stream's order. */
  take(event: ConnectionEvent): void {
    this.#firstMs ??= Date.parse(event.at);
    if (event.event === "closed") this.#open.delete(event.connection);
    if (event.event !== "opened") return;
    const { connection: id, protocol, port, peerPort, direction } = event;
    const peer = parseIpAddress(event.peer);
    if (peer === undefined || !/^\w+$/.test(id)) return;
    const key = { address: this.#address, protocol, peer, peerPort, port };
    this.#open.set(id, { id, key, openedAtMs: Date.parse(event.at), direction, needsOpened: false });
  }

  /** The newest first: of several with the same ends, only that one can still be open. */
  connections(): UnclosedConnection[] {
    const firstMs = this.#firstMs ?? 0;
    return [...this.#open.values()]
      .map((each) => (each.openedAtMs < firstMs ? { ...each, needsOpened: false } : each))
      .sort((left, right) => right.openedAtMs - left.openedAtMs);
  }
}
