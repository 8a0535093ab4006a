/**
 * Introduces quiet TCP connections to the path that they have after a move (SPEC X10).
 *
 * A stateful firewall in front of the new holder picks up a connection from an acknowledgement, but not from a FIN or a reset.
 * A keep-alive packet makes the client send one. A client that has closed the connection meanwhile answers with a reset.
 */

import { familyOf, type IpAddress } from "../../core/flow/address.ts";
import { hasTrackingEntry, isTranslatedByIpvs } from "../../core/flow/observe.ts";
import { type Clock, nextTurn } from "../../runtime/clock.ts";
import type { Logger } from "../../runtime/log.ts";
import type { Account } from "../../runtime/processor-budget.ts";
import { SharedListings, sharedFrom } from "../kernel/shared-listings.ts";
import type { TcpSocket } from "../kernel/sockets/sock-diag-codec.ts";
import type { SocketRow } from "../kernel/sockets/socket-row.ts";
import { type ProbedConnections, removeLeftKeepAlives, sendKeepAlivesOf } from "./keep-alives.ts";
import { hasEnded, type TcpConnections } from "./open-connections.ts";

export interface NewPath {
  /** The address that the connections have at this host. */
  readonly own: IpAddress;
  /** Changes whenever the path does. */
  readonly key: string;
  /** Replies may take another way. Linux forgets a connection after five minutes if it has seen only one direction. */
  readonly isOneWay?: boolean;
  /** Returns a test of whether an open socket of the address takes the path. */
  sockets(): Promise<(socket: SocketRow) => boolean>;
  translated(signal: AbortSignal): Promise<TcpConnections["translated"]>;
}

export interface FirewallKeepAlivesParts {
  readonly clock: Clock;
  readonly log: Logger;
  /** Slows the rounds down if they take too much processor time. */
  readonly account?: Account;
  /** Those with which the paths list their connections. */
  readonly listings?: SharedListings;
}

/** The pause before each round. A round leaves out the sockets whose clients were heard on the new path. */
const pausesMs = [500, 1_500, 4_000, 8_000, 16_000] as const;
/** The kernel does not show whether the client of a translated connection has answered. */
const translatedRounds = 2;
/** A round leaves out the sockets that were heard in the second half of this time. */
const renewalMs = 180_000;

/** Closing sockets come first, because somebody already waits for them. */
const statesInOrder = [["FIN_WAIT1", "FIN_WAIT2", "CLOSE_WAIT", "LAST_ACK", "CLOSING"], ["ESTABLISHED"]] as const;

interface Progress {
  path: NewPath;
  readonly ended: AbortController;
  readonly sinceMs: number;
  rounds: number;
  dueMs: number;
}

export class FirewallKeepAlives implements Disposable {
  readonly #parts: FirewallKeepAlivesParts;
  readonly #listings: SharedListings;
  readonly #paths = new Map<string, Progress>();
  /** One round runs at a time, so the limit of the rate holds for all addresses together. */
  #running: Promise<void> | undefined;

  constructor(parts: FirewallKeepAlivesParts) {
    this.#parts = parts;
    this.#listings = parts.listings ?? new SharedListings();
    removeLeftKeepAlives();
  }

  /** Takes the complete list. Known paths keep their progress. */
  set(paths: readonly NewPath[]): void {
    const wanted = new Map(paths.map((path) => [`${path.own} ${path.key}`, path]));
    for (const [name, { ended }] of this.#paths) {
      if (wanted.has(name)) continue;
      ended.abort(new Error("the path has changed"));
      this.#paths.delete(name);
    }
    const sinceMs = this.#parts.clock.monotonicMs();
    for (const [name, path] of wanted) {
      const known = this.#paths.get(name);
      if (known !== undefined) known.path = path;
      else
        this.#paths.set(name, { path, ended: new AbortController(), sinceMs, rounds: 0, dueMs: sinceMs + pausesMs[0] });
    }
    this.tick();
  }

  /** Starts the rounds that are due. */
  tick(): void {
    if (this.#paths.size === 0) return;
    this.#running ??= this.#runDue().finally(() => {
      this.#running = undefined;
    });
  }

  [Symbol.dispose](): void {
    this.set([]);
  }

  /** Many addresses have one round for each family. */
  async #runDue(): Promise<void> {
    const { clock } = this.#parts;
    const startMs = clock.monotonicMs();
    const due = [...this.#paths.values()].filter(({ dueMs }) => dueMs <= startMs);
    if (due.length < sharedFrom) {
      for (const progress of due) await this.#run([progress], () => clock.monotonicMs());
      return;
    }
    using _ = this.#listings.share(due.map(({ path }) => path.own));
    // The idle times of a shared listing are those of its start.
    for (const some of Map.groupBy(due, ({ path }) => familyOf(path.own)).values())
      await this.#run(some, () => startMs);
  }

  /** A path that ends meanwhile ends the round. The others stay due. */
  async #run(due: readonly Progress[], listedMs: () => number): Promise<void> {
    const { clock, log, account } = this.#parts;
    const signal = AbortSignal.any(due.map(({ ended }) => ended.signal));
    const address = due[0]?.path.own;
    if (address === undefined || signal.aborted) return;
    try {
      await sendKeepAlivesOf(familyOf(address), this.#connectionsOf(due, listedMs), { clock, account, signal });
    } catch (error) {
      if (signal.aborted) return;
      log.warn(
        { error, address },
        "could not send keep-alive packets, so a firewall may drop the end of idle connections",
      );
    }
    for (const progress of due) {
      const laterMs = progress.path.isOneWay ? renewalMs : Number.POSITIVE_INFINITY;
      progress.dueMs = clock.monotonicMs() + (pausesMs[++progress.rounds] ?? laterMs);
    }
  }

  async *#connectionsOf(
    due: readonly Progress[],
    listedMs: () => number,
  ): AsyncGenerator<[IpAddress, ProbedConnections]> {
    for (const progress of due)
      yield [
        progress.path.own,
        { sockets: this.#quietSockets(progress, listedMs), translated: await translatedOf(progress) },
      ];
  }

  /** Reads the kernel's table only as fast as the packets leave, so a long round keeps no list and skips clients that speak meanwhile. */
  async *#quietSockets({ path, sinceMs, ended }: Progress, listedMs: () => number): AsyncGenerator<TcpSocket> {
    const { clock } = this.#parts;
    const takesPath = await path.sockets();
    const rememberedMs = path.isOneWay ? renewalMs / 2 : Number.POSITIVE_INFINITY;
    const quiet: TcpSocket[] = [];
    const take = (row: SocketRow): void => {
      const awaitsLastAck = row.state === "LAST_ACK" || row.state === "CLOSING";
      const isHeard = !awaitsLastAck && row.idleMs < Math.min(listedMs() - sinceMs, rememberedMs);
      if (!isHeard && !hasEnded(row) && takesPath(row) && row.remote !== row.local) quiet.push(row.toSocket());
    };
    for (const states of statesInOrder)
      for (const _ of this.#listings.sockets({ localAddress: path.own, states, withInfo: true }, take)) {
        yield* quiet.splice(0);
        await nextTurn(clock);
        ended.signal.throwIfAborted();
      }
    yield* quiet;
  }
}

async function translatedOf({ path, rounds, ended }: Progress): Promise<TcpConnections["translated"]> {
  const records = rounds < translatedRounds ? await path.translated(ended.signal) : [];
  // The real server of IPVS may reply past this host, or have the address itself.
  return records.filter(
    (record) => hasTrackingEntry(record) && !isTranslatedByIpvs(record) && !record.tcpState?.startsWith("SYN_"),
  );
}
