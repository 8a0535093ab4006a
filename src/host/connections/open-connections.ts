/** Lists the open connections of addresses in this host's kernel. */

import type { IpAddress } from "../../core/flow/address.ts";
import {
  type ConntrackRecord,
  type FlowScope,
  innerEnds,
  isEndedConnection,
  isExternal,
  isOpenedSince,
  isTranslated,
  observeConntrack,
  observeSocket,
  openerEnds,
  socketEnds,
} from "../../core/flow/observe.ts";
import type { SilenceSample } from "../../core/flow/silence.ts";
import { eachInSlices } from "../../runtime/slices.ts";
import type { MarkLayout } from "../dataplane/nft/mark.ts";
import { openConntrack, streamConntrack } from "../kernel/conntrack/conntrack.ts";
import { openSockDiag, streamTcpSockets } from "../kernel/sockets/sock-diag.ts";
import type { TcpActivity, TcpSocket } from "../kernel/sockets/sock-diag-codec.ts";
import { flowScopeOf, publicAddressOf, type ServedAddress } from "./served-address.ts";

/** The TCP connections of one address. */
export interface TcpConnections {
  readonly sockets: readonly TcpSocket[];
  /** Those that the host's NAT passes on, for example to a container. None of them ends at one of the sockets. */
  readonly translated: readonly ConntrackRecord[];
}

/** Open connections with external peers. Only one call may run at a time. */
export interface OpenConnections {
  /**
   * Includes half-open and half-closed connections, but not those that this host is still trying to open, nor those that
   * it has opened since the address moved away.
   */
  sockets(address: ServedAddress): Promise<readonly TcpSocket[]>;
  /** TCP connections whose addresses this host translates, except those that end at one of the sockets. */
  translated(address: ServedAddress, sockets: readonly TcpSocket[]): Promise<readonly ConntrackRecord[]>;
}

const sliceMs = 4;
const socketsPerLook = 32;

/** Lists in slices, and on its own netlink sockets. */
export class KernelConnections implements OpenConnections, Disposable {
  readonly #resources = new DisposableStack();
  readonly #conntrack = this.#resources.use(openConntrack());
  readonly #sockets = this.#resources.use(openSockDiag());
  readonly #closed = new AbortController();
  readonly #marks: MarkLayout;
  /** By private address and socket cookie: whether this host has opened the connection since the address moved away. */
  readonly #openedSince = new Map<IpAddress, ReadonlyMap<bigint, boolean>>();

  constructor(marks: MarkLayout) {
    this.#marks = marks;
  }

  async sockets(address: ServedAddress): Promise<readonly TcpSocket[]> {
    const sockets = await this.#list(address.private, flowScopeOf(address));
    return address.hasMoved ? await this.#withoutOpened(sockets, address) : sockets;
  }

  /**
   * Reads the tracking entries only if there are sockets that it has not judged yet. Connection tracking drops
   * half-closed connections early, so the judgement is kept as long as the socket exists.
   */
  async #withoutOpened(sockets: readonly TcpSocket[], address: ServedAddress): Promise<readonly TcpSocket[]> {
    const known = this.#openedSince.get(address.private);
    const opened = sockets.every(({ cookie }) => known?.has(cookie)) ? undefined : await this.#openedEnds(address);
    const judged = new Map(
      sockets.map((socket) => [socket.cookie, known?.get(socket.cookie) ?? opened?.has(socketEnds(socket)) === true]),
    );
    this.#openedSince.set(address.private, judged);
    return sockets.filter(({ cookie }) => judged.get(cookie) !== true);
  }

  async #openedEnds(address: ServedAddress): Promise<ReadonlySet<string>> {
    const { signal } = this.#closed;
    const owner = publicAddressOf(address, this.#marks);
    const ends = new Set<string>();
    const tables = streamConntrack(this.#conntrack, { protocol: "tcp", localAddress: address.private });
    const take = (records: Iterable<ConntrackRecord>) => {
      for (const record of records) if (isOpenedSince(record, owner)) ends.add(openerEnds(record));
    };
    await eachInSlices(tables, take, { sliceMs, signal });
    return ends;
  }

  async translated(address: ServedAddress, sockets: readonly TcpSocket[]): Promise<readonly ConntrackRecord[]> {
    const flowScope = flowScopeOf(address, this.#marks);
    const live: ConntrackRecord[] = [];
    const isCounted = endsAtOneOf(sockets, address.private);
    const take = (records: Iterable<ConntrackRecord>) => {
      for (const record of records) {
        if (isOpenTranslation(record) && observeConntrack(record, flowScope) && !isCounted(record)) live.push(record);
      }
    };
    const tables = streamConntrack(this.#conntrack, { protocol: "tcp", localAddress: address.private });
    await eachInSlices(tables, take, { sliceMs, signal: this.#closed.signal });
    return live;
  }

  [Symbol.dispose](): void {
    this.#closed.abort(new Error("the agent is stopping"));
    this.#resources.dispose();
  }

  async #list(own: IpAddress, flowScope: FlowScope): Promise<readonly TcpSocket[]> {
    const { signal } = this.#closed;
    signal.throwIfAborted();
    const open: TcpSocket[] = [];
    const take = (socket: TcpSocket | undefined) => {
      if (socket !== undefined && isOpen(socket, flowScope)) open.push(socket);
    };
    const sockets = streamTcpSockets(this.#sockets, { localAddress: own });
    await eachInSlices(sockets, take, { sliceMs, itemsPerLook: socketsPerLook, signal });
    return open;
  }
}

/** Idle times of the connections with an external peer. */
export function externalActivity(activities: readonly TcpActivity[], address: ServedAddress): readonly SilenceSample[] {
  const flowScope = flowScopeOf(address);
  return activities.flatMap(({ cookie, remote, idleMs }) =>
    isExternal(remote, address, flowScope) ? [{ flow: cookie, idleMs }] : [],
  );
}

export function isOpen(socket: TcpSocket, flowScope: FlowScope): boolean {
  // No flow, but it ends when the host gives up an address that it has itself.
  if (socket.remote === socket.local && flowScope.owned.get(socket.local)?.address === socket.local)
    return socket.state === "ESTABLISHED";
  return !hasEnded(socket) && socket.state !== "SYN_SENT" && observeSocket(socket, flowScope) !== undefined;
}

/** In FIN_WAIT2 the peer has acknowledged everything. If the process has closed the socket, it takes no more data either. */
export function hasEnded({ state, inode }: Pick<TcpSocket, "state" | "inode">): boolean {
  return state === "TIME_WAIT" || state === "CLOSE" || (state === "FIN_WAIT2" && inode === 0);
}

export function isOpenTranslation(record: ConntrackRecord): boolean {
  return isTranslated(record) && record.tcpState !== "NONE" && !isEndedConnection(record);
}

/** A connection to a redirected port has both an entry and a socket. */
function endsAtOneOf(sockets: readonly TcpSocket[], own: IpAddress): (record: ConntrackRecord) => boolean {
  let ends: ReadonlySet<string> | undefined;
  return (record) => {
    ends ??= new Set(sockets.map(socketEnds));
    return ends.has(innerEnds(record, record.original.destination === own ? "in" : "out"));
  };
}
