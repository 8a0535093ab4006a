/** Lists the connections that the source of a remap still serves, in slices between which other work runs. */

import type { IpAddress } from "../../core/flow/address.ts";
import {
  type ConntrackRecord,
  innerEnds,
  isOpenedSince,
  observeConntrack,
  openerEnds,
  socketEnds,
} from "../../core/flow/observe.ts";
import { eachInSlices } from "../../runtime/slices.ts";
import type { MarkLayout } from "../dataplane/nft/mark.ts";
import { BackgroundListings } from "../kernel/conntrack/background-listings.ts";
import { openConntrack } from "../kernel/conntrack/conntrack.ts";
import type { ConntrackFilter } from "../kernel/conntrack/conntrack-request.ts";
import { SharedListings } from "../kernel/shared-listings.ts";
import { openSockDiag } from "../kernel/sockets/sock-diag.ts";
import type { TcpSocketName } from "../kernel/sockets/sock-diag-codec.ts";
import { PackedSockets, type SocketList, type SocketView } from "../kernel/sockets/socket-list.ts";
import type { SocketRow } from "../kernel/sockets/socket-row.ts";
import { lookUpTcpSockets } from "../kernel/sockets/socket-scan.ts";
import { isOpen, isOpenTranslation, type OpenConnections } from "./open-connections.ts";
import { flowScopeOf, publicAddressOf, type ServedAddress } from "./served-address.ts";

const sliceMs = 4;

/** The cookies of the sockets in the last listing of an address. */
interface Judged {
  /** Sorted. A cookie is a counter, so a number holds it exactly. */
  readonly all: Float64Array;
  /** Those that this host has opened since the address moved away. */
  readonly openedSince: ReadonlySet<bigint>;
}

export class KernelConnections implements OpenConnections, Disposable {
  readonly #resources = new DisposableStack();
  readonly #conntrack = this.#resources.use(openConntrack());
  readonly #background = this.#resources.use(new BackgroundListings());
  readonly #closed = new AbortController();
  readonly #marks: MarkLayout;
  readonly #listings: SharedListings;
  /** By private address. */
  readonly #judged = new Map<IpAddress, Judged>();

  constructor(marks: MarkLayout, listings: SharedListings = new SharedListings()) {
    this.#marks = marks;
    this.#listings = listings;
  }

  async sockets(address: ServedAddress, visit?: (row: SocketRow) => void): Promise<SocketList> {
    const { signal } = this.#closed;
    signal.throwIfAborted();
    const flowScope = flowScopeOf(address);
    const sockets = new PackedSockets();
    const visitOld = visit && this.#onlyOld(address.private, visit);
    const steps = this.#listings.sockets({ localAddress: address.private, withInfo: visit !== undefined }, (row) => {
      if (!isOpen(row, flowScope)) return;
      sockets.add(row);
      visitOld?.(row);
    });
    await eachInSlices(steps, () => undefined, { sliceMs, signal });
    return address.hasMoved ? await this.#withoutOpened(sockets, address) : sockets;
  }

  lookUp(own: IpAddress, sockets: readonly TcpSocketName[], visit: (row: SocketRow) => void): void {
    using diag = openSockDiag();
    lookUpTcpSockets(diag, sockets, this.#onlyOld(own, visit));
  }

  /** For a caller that scans the sockets itself: a test of whether one is an old connection of the address. */
  async socketTest(address: ServedAddress): Promise<(socket: SocketView) => boolean> {
    const flowScope = flowScopeOf(address);
    const isOpened = address.hasMoved ? await this.#openedTest(address) : () => false;
    return (socket) => isOpen(socket, flowScope) && !isOpened(socket);
  }

  /** Without `sockets`, it lists them if there is a translated connection. */
  async translated(address: ServedAddress, sockets?: SocketList): Promise<readonly ConntrackRecord[]> {
    const flowScope = flowScopeOf(address, this.#marks);
    const live: ConntrackRecord[] = [];
    await this.#eachEntry(address, { notable: "translated" }, (record) => {
      if (isOpenTranslation(record) && observeConntrack(record, flowScope)) live.push(record);
    });
    if (live.length === 0) return live;
    return withoutServed(live, sockets ?? (await this.sockets(address)), address.private);
  }

  [Symbol.dispose](): void {
    this.#closed.abort(new Error("the agent is stopping"));
    this.#resources.dispose();
  }

  #onlyOld(own: IpAddress, visit: (row: SocketRow) => void): (row: SocketRow) => void {
    const openedSince = this.#judged.get(own)?.openedSince;
    return (row) => {
      if (!openedSince?.size || !openedSince.has(row.cookie)) visit(row);
    };
  }

  /**
   * Reads the tracking entries only if there are sockets that it has not judged yet. Connection tracking drops
   * half-closed connections early, so the judgement is kept as long as the socket exists.
   */
  async #withoutOpened(sockets: PackedSockets, address: ServedAddress): Promise<SocketList> {
    const before = this.#judged.get(address.private) ?? { all: new Float64Array(), openedSince: new Set() };
    const all = sortedCookies(sockets);
    const isJudged = (cookie: number): boolean => includes(before.all, cookie);
    const isOpened = all.every(isJudged) ? () => false : await this.#openedTest(address);
    const openedSince = new Set<bigint>();
    sockets.forEach((socket) => {
      const wasOpened = before.openedSince.size > 0 && before.openedSince.has(socket.cookie);
      if (wasOpened || (isOpened(socket) && !isJudged(Number(socket.cookie)))) openedSince.add(socket.cookie);
    });
    this.#judged.set(address.private, { all, openedSince });
    if (openedSince.size === 0) return sockets;
    const old = new PackedSockets();
    sockets.forEach((socket) => {
      if (!openedSince.has(socket.cookie)) old.add(socket);
    });
    return old;
  }

  /** Returns a test of whether this host has opened a connection since the address moved away. */
  async #openedTest(address: ServedAddress): Promise<(socket: SocketView) => boolean> {
    const owner = publicAddressOf(address, this.#marks);
    const ends = new Set<string>();
    await this.#eachEntry(address, owner.openedSince ? { mayOmitOtherMarks: owner.openedSince } : {}, (record) => {
      if (isOpenedSince(record, owner)) ends.add(openerEnds(record));
    });
    return (socket) => ends.size > 0 && ends.has(socketEnds(socket));
  }

  async #eachEntry(
    address: ServedAddress,
    filter: ConntrackFilter,
    visit: (record: ConntrackRecord) => void,
  ): Promise<void> {
    const steps = await this.#listings.fetchEntries(this.#background, this.#conntrack, {
      ...filter,
      protocol: "tcp",
      localAddress: address.private,
    });
    this.#closed.signal.throwIfAborted();
    const take = (records: Iterable<ConntrackRecord>): void => {
      for (const record of records) visit(record);
    };
    await eachInSlices(steps, take, { sliceMs, signal: this.#closed.signal });
  }
}

/** A connection to a redirected port has both an entry and a socket. Leaves out such entries. */
function withoutServed(records: ConntrackRecord[], sockets: SocketList, own: IpAddress): ConntrackRecord[] {
  if (sockets.length === 0) return records;
  const byEnds = Map.groupBy(records, (record) =>
    innerEnds(record, record.original.destination === own ? "in" : "out"),
  );
  sockets.forEach((socket) => {
    byEnds.delete(socketEnds(socket));
  });
  return [...byEnds.values()].flat();
}

function sortedCookies(sockets: SocketList): Float64Array {
  const cookies = new Float64Array(sockets.length);
  let count = 0;
  sockets.forEach(({ cookie }) => {
    cookies[count++] = Number(cookie);
  });
  return cookies.sort();
}

function includes(sorted: Float64Array, value: number): boolean {
  let low = 0;
  let high = sorted.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if ((sorted[middle] ?? 0) < value) low = middle + 1;
    else high = middle;
  }
  return sorted[low] === value;
}
