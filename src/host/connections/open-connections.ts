/** Lists the open connections of a public address in this host's kernel, in slices and on its own netlink sockets. */

import type { IpAddress } from "../../core/flow/address.ts";
import {
  type ConntrackRecord,
  createVantage,
  innerEnds,
  isExternal,
  isOpenedSince,
  isTranslated,
  observeConntrack,
  observeSocket,
  openerEnds,
  type PublicAddress,
  socketEnds,
  type Vantage,
} from "../../core/flow/observe.ts";
import type { SilenceSample } from "../../core/flow/silence.ts";
import { type AgentAddress, type AgentState, hasSwitched } from "../../core/node/state.ts";
import { eachInSlices } from "../../runtime/slices.ts";
import { connectionMark, type MarkLayout } from "../dataplane/nft/mark.ts";
import { openConntrack, streamConntrack } from "../kernel/conntrack/conntrack.ts";
import { openSockDiag, streamTcpSockets } from "../kernel/sockets/sock-diag.ts";
import type { TcpActivity, TcpSocket } from "../kernel/sockets/sock-diag-codec.ts";

export type AddressPart = Pick<AgentAddress, "private" | "address" | "generation" | "moving">;

/** Open connections with external peers. Only one call may run at a time. */
export interface OpenConnections {
  /**
   * Includes half-open and half-closed connections, but not those that this host is still trying to open, nor those that
   * it has opened since the address moved away.
   */
  sockets(address: AgentAddress, state: AgentState): Promise<readonly TcpSocket[]>;
  /** Sockets at this private address, even if the state does not name it. */
  socketsAt(own: IpAddress, state: AgentState): Promise<readonly TcpSocket[]>;
  /** TCP connections whose addresses this host translates, except those that end at one of the sockets. */
  translated(
    address: AddressPart,
    state: AgentState,
    sockets: readonly TcpSocket[],
  ): Promise<readonly ConntrackRecord[]>;
}

const sliceMs = 4;
const socketsPerLook = 32;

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

  async sockets(address: AgentAddress, state: AgentState): Promise<readonly TcpSocket[]> {
    const sockets = await this.#list(address.private, vantageOf(address, state));
    return hasSwitched(address.egress) ? await this.#withoutOpened(sockets, address) : sockets;
  }

  socketsAt(own: IpAddress, state: AgentState): Promise<readonly TcpSocket[]> {
    return this.#list(own, vantageOf({ private: own, address: own, generation: 0n }, state));
  }

  /**
   * Reads the tracking entries only if there are sockets that it has not judged yet. Connection tracking drops
   * half-closed connections early, so the judgement is kept as long as the socket exists.
   */
  async #withoutOpened(sockets: readonly TcpSocket[], address: AgentAddress): Promise<readonly TcpSocket[]> {
    const known = this.#openedSince.get(address.private);
    const opened = sockets.every(({ cookie }) => known?.has(cookie)) ? undefined : await this.#openedEnds(address);
    const judged = new Map(
      sockets.map((socket) => [socket.cookie, known?.get(socket.cookie) ?? opened?.has(socketEnds(socket)) === true]),
    );
    this.#openedSince.set(address.private, judged);
    return sockets.filter(({ cookie }) => judged.get(cookie) !== true);
  }

  async #openedEnds(address: AgentAddress): Promise<ReadonlySet<string>> {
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

  async translated(
    address: AddressPart,
    state: AgentState,
    sockets: readonly TcpSocket[],
  ): Promise<readonly ConntrackRecord[]> {
    const vantage = vantageOf(address, state, this.#marks);
    const live: ConntrackRecord[] = [];
    let counted: ReadonlySet<string> | undefined;
    const take = (records: Iterable<ConntrackRecord>) => {
      for (const record of records) {
        const change = isTranslated(record) ? observeConntrack(record, vantage) : undefined;
        if (change === undefined || change.state === "closed") continue;
        counted ??= new Set(sockets.map(socketEnds));
        if (!counted.has(innerEnds(record, change.direction))) live.push(record);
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

  async #list(own: IpAddress, vantage: Vantage): Promise<readonly TcpSocket[]> {
    const { signal } = this.#closed;
    signal.throwIfAborted();
    const open: TcpSocket[] = [];
    const take = (socket: TcpSocket | undefined) => {
      if (socket !== undefined && isOpen(socket, vantage)) open.push(socket);
    };
    const sockets = streamTcpSockets(this.#sockets, { localAddress: own });
    await eachInSlices(sockets, take, { sliceMs, itemsPerLook: socketsPerLook, signal });
    return open;
  }
}

/** Idle times of the connections with an external peer. */
export function externalActivity(
  activities: readonly TcpActivity[],
  address: AgentAddress,
  state: AgentState,
): readonly SilenceSample[] {
  const vantage = vantageOf(address, state);
  return activities.flatMap(({ cookie, remote, idleMs }) =>
    isExternal(remote, address, vantage) ? [{ flow: cookie, idleMs }] : [],
  );
}

export function isOpen(socket: TcpSocket, vantage: Vantage): boolean {
  // No flow, but it ends when the host gives up an address that it has itself.
  if (socket.remote === socket.local && vantage.owned.get(socket.local)?.address === socket.local)
    return socket.state === "ESTABLISHED";
  const change = observeSocket(socket, vantage);
  return change !== undefined && change.state !== "closed" && socket.state !== "SYN_SENT";
}

/** Sees the connections of the part of the address that moves. */
export function vantageOf(address: AddressPart, state: AgentState, marks?: MarkLayout): Vantage {
  const part = { ...publicAddressOf(address, marks), ...(address.moving && { ports: address.moving }) };
  const owned = new Map([[address.private, part]]);
  return createVantage(owned, state.fabric, [{ address: state.probeSource, length: 32 }]);
}

/** `marks`: leave out connections that the instance has opened since the address moved away. */
export function publicAddressOf(
  { address, generation }: Pick<AgentAddress, "address" | "generation">,
  marks: MarkLayout | undefined,
): PublicAddress {
  if (marks === undefined) return { address, generation };
  return { address, generation, openedSince: { mask: marks.mask, mark: connectionMark(marks, "new", generation) } };
}
