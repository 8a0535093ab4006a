/**
 * Samples the followed sockets of one address. If there are many, it reads a random part of a fixed size, and the sockets that a
 * count has found waiting. So a round costs the same for any number of connections.
 */

import { changesOfSocket, type Signs, type SocketProgress, unreadDataOf } from "../../core/flow/signs.ts";
import { clientPortMin } from "../../host/dataplane/agent/rule-scope.ts";
import type { SharedListings } from "../../host/kernel/shared-listings.ts";
import { listTcpListeners, openSockDiag, progressStates as states } from "../../host/kernel/sockets/sock-diag.ts";
import type { TcpSocket } from "../../host/kernel/sockets/sock-diag-codec.ts";
import type { SocketRow } from "../../host/kernel/sockets/socket-row.ts";
import { lookUpTcpSockets } from "../../host/kernel/sockets/socket-scan.ts";
import type { Tally } from "../counting/tally.ts";

export type SocketSigns = Signs & { readonly socket: TcpSocket & SocketProgress };

export interface SocketSample {
  readonly isComplete: boolean;
  /** All sockets, or a random part. */
  readonly random: readonly SocketSigns[];
  /** Further sockets, which had unread data or a retransmission. */
  readonly waiting: readonly SocketSigns[];
  /**
   * The sockets of `waiting` whose clients have repeated data. The other clients may be dead, and would distort the shares of the
   * random part.
   */
  readonly alive: readonly SocketSigns[];
}

const sizes = { completeMax: 1_000, random: 300, waitingMax: 768 } as const;

/** Whether a sample reads all sockets of the address. Only then can a listing that it shares with others save time. */
export const isSampledWhole = ({ sockets }: Tally): boolean => sockets > 0 && sockets <= sizes.completeMax;

function listeningPorts(): ReadonlySet<number> {
  using diag = openSockDiag();
  return new Set(listTcpListeners(diag).map(({ localPort }) => localPort));
}

export class SocketSamples {
  #last: SocketSample = { isComplete: true, random: [], waiting: [], alive: [] };
  #tally: Tally | undefined;
  /** The ports that had a listener at the first sample, because a server may close its listener during a drain. */
  #listening: ReadonlySet<number> | undefined;

  *take(tally: Tally, listings: SharedListings): Generator<void, SocketSample> {
    const isComplete = tally.sockets <= sizes.completeMax;
    if (tally.sockets === 0) return { isComplete, random: [], waiting: [], alive: [] };
    this.#listening ??= listeningPorts();
    const before = new Map([...this.#last.random, ...this.#last.waiting].map(({ socket }) => [socket.cookie, socket]));
    const add = (signs: SocketSigns[], row: SocketRow): void => {
      const socket = row.toProgress();
      if (socket !== undefined) signs.push(this.#signsOf(before.get(socket.cookie), socket));
    };
    const random: SocketSigns[] = [];
    const hasRoom = (): boolean => isComplete || random.length < sizes.random;
    const addFollowed = (row: SocketRow): void => {
      if (hasRoom() && tally.ports.tcp.has(row.localPort)) add(random, row);
    };
    for (const _ of listings.sockets({ localAddress: tally.entry.address, states, withInfo: true }, addFollowed)) {
      if (!hasRoom()) break;
      yield;
    }
    const waiting: SocketSigns[] = [];
    if (!isComplete) {
      using diag = openSockDiag();
      lookUpTcpSockets(diag, this.#waitingBeside(random, tally), (row) => add(waiting, row));
    }
    const wasAlive = new Set(this.#last.alive.map(({ id }) => id));
    this.#last = {
      isComplete,
      random,
      waiting,
      alive: waiting.filter(({ id, repeats }) => repeats || wasAlive.has(id)),
    };
    this.#tally = tally;
    return this.#last;
  }

  /** A socket stays in the sample while it waits, unless those of a new count need its place. */
  #waitingBeside(random: readonly SocketSigns[], tally: Tally): TcpSocket[] {
    const found = tally === this.#tally ? [] : [...tally.unread.sockets, ...tally.unanswered.sockets];
    const still = this.#last.waiting.filter(({ unreadBytes, unanswered }) => unreadBytes > 0 || unanswered > 0);
    const sockets = new Map([...found, ...still.map(({ socket }) => socket)].map((socket) => [socket.cookie, socket]));
    for (const { socket } of random) sockets.delete(socket.cookie);
    return [...sockets.values()].filter(({ state }) => !state.startsWith("SYN_")).slice(0, sizes.waitingMax);
  }

  #signsOf(before: SocketProgress | undefined, socket: TcpSocket & SocketProgress): SocketSigns {
    const { cookie: id, remote: client, localPort, unsentBytes = 0, unanswered } = socket;
    const port = localPort < clientPortMin || this.#listening?.has(localPort) ? localPort : undefined;
    return {
      socket,
      id,
      client,
      port,
      unreadBytes: unreadDataOf(socket),
      unsentBytes,
      unanswered,
      ...changesOfSocket(before, socket),
    };
  }
}
