/**
 * Has the clients of a lost owner reset, also those that only listen.
 *
 * A reset needs the connection's sequence number, which only the client still knows. So the agent sends each client a bare
 * acknowledgement. The client answers with its numbers, and this host's kernel resets the connection, which it does not know.
 */
import { randomInt } from "node:crypto";
import type { IpAddress } from "../../core/flow/address.ts";
import type { Flow, FlowKey } from "../../core/flow/flow.ts";
import type { AgentState, OrphanRequest } from "../../core/node/state.ts";
import type { LoadReport } from "../../core/node/status.ts";
import { buildTcpPacket, tcpFlags } from "../../host/dataplane/packets/packet.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { Logger } from "../../runtime/log.ts";

export interface OrphansParts {
  list(query: Pick<OrphanRequest, "address" | "owner">, signal: AbortSignal): AsyncIterable<readonly Flow[]>;
  send(packet: Uint8Array, destination: IpAddress): void;
  readonly onDone: () => void;
  readonly clock: Clock;
  readonly log: Logger;
}

/** A packet may be lost, and Linux answers at most one such segment in 500 ms. */
const rounds = { count: 2, pauseMs: 700 } as const;
/** 10,000 segments a second. */
const pace = { segments: 100, pauseMs: 10 } as const;

interface Work {
  readonly stop: AbortController;
  /** Number of connections; absent until the work is done. */
  entries?: number;
}

export class Orphans implements Disposable {
  readonly #parts: OrphansParts;
  readonly #work = new Map<string, Work>();

  constructor(parts: OrphansParts) {
    this.#parts = parts;
  }

  sync({ orphans = [], addresses }: Pick<AgentState, "orphans" | "addresses">): void {
    for (const [id, { stop }] of this.#work) {
      if (orphans.some((request) => request.id === id)) continue;
      stop.abort();
      this.#work.delete(id);
    }
    for (const request of orphans) {
      const own = addresses.find(({ address }) => address === request.address)?.private;
      if (own !== undefined && !this.#work.has(request.id)) void this.#begin(request, own);
    }
  }

  reports(): LoadReport[] {
    return [...this.#work].flatMap(([id, { entries }]) => (entries === undefined ? [] : [{ id, entries }]));
  }

  [Symbol.dispose](): void {
    this.sync({ addresses: [] });
  }

  /** Without the trackers, a client gets its reset when it sends again. */
  async #begin({ id, address, owner }: OrphanRequest, own: IpAddress): Promise<void> {
    const { log, onDone } = this.#parts;
    const work: Work = { stop: new AbortController() };
    const { signal } = work.stop;
    this.#work.set(id, work);
    const keys: FlowKey[] = [];
    try {
      for await (const page of this.#parts.list({ address, owner }, signal))
        for (const { key } of page) if (key.protocol === "tcp") keys.push(key);
      await this.#prompt(keys, own, signal);
    } catch (error) {
      if (signal.aborted) return;
      log.warn({ error, address, owner }, "could not reset the clients of a lost host");
    }
    work.entries = keys.length;
    onDone();
  }

  async #prompt(keys: readonly FlowKey[], source: IpAddress, signal: AbortSignal): Promise<void> {
    const { clock, send } = this.#parts;
    for (let round = 0; round < rounds.count && keys.length > 0; round++) {
      if (round > 0) await clock.sleep(rounds.pauseMs, signal);
      for (const [index, { peer: destination, peerPort: destinationPort, port: sourcePort }] of keys.entries()) {
        const numbers = { sequence: randomInt(2 ** 32), acknowledgement: randomInt(2 ** 32) };
        const ends = { source, sourcePort, destination, destinationPort };
        send(buildTcpPacket({ ...ends, ...numbers, flags: tcpFlags.ack, payload: new Uint8Array() }), destination);
        if ((index + 1) % pace.segments === 0) await clock.sleep(pace.pauseMs, signal);
      }
    }
  }
}
