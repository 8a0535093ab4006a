/** Samples all followed TCP connections of one address, in slices. */
import type { IpAddress } from "../../core/flow/address.ts";
import { type ConntrackRecord, innerEnds, socketEnds } from "../../core/flow/observe.ts";
import { type EntryTimeouts, isOverdue, type SocketProgress } from "../../core/flow/progress.ts";
import {
  type ContainerHints,
  changesInContainer,
  changesOfSocket,
  type Queues,
  type Signs,
  unreadDataOf,
} from "../../core/flow/signs.ts";
import { eachEntry } from "../../host/connections/kernel-samples.ts";
import type { TcpConnections } from "../../host/connections/open-connections.ts";
import { clientPortMin } from "../../host/dataplane/agent/rule-scope.ts";
import { entryTimeouts } from "../../host/kernel/conntrack/conntrack.ts";
import {
  type ProcSocket,
  type SegmentCounts,
  segmentsBeside,
  socketsBeside,
} from "../../host/kernel/sockets/proc-sockets.ts";
import { listTcpListeners, openSockDiag } from "../../host/kernel/sockets/sock-diag.ts";
import type { TcpSocket } from "../../host/kernel/sockets/sock-diag-codec.ts";
import { streamTcpProgress } from "../../host/kernel/sockets/tcp-progress.ts";
import { eachInSlices, type Slices } from "../../runtime/slices.ts";
import type { Containers } from "./containers.ts";
import { stalledShareMin } from "./lost-replies.ts";

export type TcpSigns = Signs & { readonly socket?: TcpSocket; readonly record?: ConntrackRecord };
type InnerSocket = Queues & Omit<ContainerHints, "isRecent" | "silentMs">;

/** A connection with more retransmissions has stalled earlier, so the repeats are probably those of others. */
const freshRetriesMax = 3;

export class TcpSamples {
  readonly #address: IpAddress;
  readonly #containers: Containers;
  readonly #slices: Slices;
  #sockets: ReadonlyMap<bigint, SocketProgress> = new Map();
  #entries: ReadonlyMap<number, Queues> = new Map();
  #segments: ReadonlyMap<number, SegmentCounts> = new Map();
  /** As at the first sample, because a server may close its listener during a drain. */
  #listening: ReadonlySet<number> | undefined;

  constructor(address: IpAddress, containers: Containers, slices: Slices) {
    this.#address = address;
    this.#containers = containers;
    this.#slices = slices;
  }

  async take({ sockets, translated }: TcpConnections): Promise<TcpSigns[]> {
    const own = sockets.length === 0 ? [] : await this.#ofSockets(sockets);
    return translated.length === 0 ? own : own.concat(await this.#ofEntries(translated));
  }

  async #ofSockets(counted: readonly TcpSocket[]): Promise<TcpSigns[]> {
    using diag = openSockDiag();
    this.#listening ??= new Set(listTcpListeners(diag).map(({ localPort }) => localPort));
    const followed = new Set(counted.map(({ localPort }) => localPort));
    const [signs, sockets]: [TcpSigns[], Map<bigint, SocketProgress>] = [[], new Map()];
    const take = (socket: TcpSocket & SocketProgress): void => {
      const { cookie, localPort, unsentBytes = 0, unanswered } = socket;
      if (!followed.has(localPort)) return;
      sockets.set(cookie, socket);
      const { isServed, advances, repeats, sentAgoMs } = changesOfSocket(this.#sockets.get(cookie), socket);
      signs.push({
        socket,
        id: cookie,
        client: socket.remote,
        port: localPort < clientPortMin || this.#listening?.has(localPort) ? localPort : undefined,
        unreadBytes: unreadDataOf(socket),
        unsentBytes,
        unanswered,
        isServed,
        advances,
        repeats,
        sentAgoMs,
      });
    };
    await eachInSlices(streamTcpProgress(diag, this.#address), take, this.#slices);
    this.#sockets = sockets;
    return signs;
  }

  async #ofEntries(counted: readonly ConntrackRecord[]): Promise<TcpSigns[]> {
    const followed = new Set(counted.map(({ id }) => id));
    const records: ConntrackRecord[] = [];
    await eachEntry(this.#address, (record) => followed.has(record.id) && records.push(record), this.#slices.signal);
    const isAccepted = ({ original }: ConntrackRecord): boolean => original.destination === this.#address;
    const inner = await this.#innerSockets(
      records.map((each) => (isAccepted(each) ? each.reply : each.original).source),
    );
    const timeouts = entryTimeouts();
    const [signs, entries]: [TcpSigns[], Map<number, Queues>] = [[], new Map()];
    const take = (record: ConntrackRecord): void => {
      const { id, original, reply, unacknowledged, timeoutSeconds = 0 } = record;
      const [isIn, before] = [isAccepted(record), this.#entries.get(id)];
      const socket = inner.get(innerEnds(record, isIn ? "in" : "out")) ?? guessSocket(record, isIn, before, timeouts);
      // The kernel rounds the timeout down.
      const silentMs =
        1_000 * Math.max(0, timeouts[unacknowledged ? "unacknowledged" : "established"] - timeoutSeconds - 1);
      const { unreadBytes, unsentBytes, unanswered, sends, getsRepeats } = socket;
      const [client, port] = isIn ? [original.source, original.destinationPort] : [reply.source, undefined];
      const changes = changesInContainer(before, socket, { sends, getsRepeats, isRecent: silentMs === 0, silentMs });
      entries.set(id, socket);
      signs.push({ record, id, client, port, unreadBytes, unsentBytes, unanswered, ...changes });
    };
    await eachInSlices(records, take, this.#slices);
    this.#entries = entries;
    return signs;
  }

  /** By their ends. */
  async #innerSockets(addresses: readonly IpAddress[]): Promise<ReadonlyMap<string, InnerSocket>> {
    const [inner, segments] = [new Map<string, InnerSocket>(), new Map<number, SegmentCounts>()];
    const read = async (pid: number): Promise<void> => {
      const [sockets, now] = await Promise.all([socketsBeside(pid, "tcp", this.#slices), segmentsBeside(pid)]);
      const before = this.#segments.get(pid) ?? now;
      segments.set(pid, now);
      // The repeats of other clients must not make a few dead ones look alive.
      const share = sockets.filter(({ unanswered }) => unanswered > 0).length / addresses.length;
      const take = (socket: ProcSocket): void => {
        const mayRepeat = share >= (socket.unanswered <= freshRetriesMax ? stalledShareMin : 0.5);
        const hints = { sends: now.sent > before.sent, getsRepeats: mayRepeat && now.repeated > before.repeated };
        inner.set(socketEnds(socket), Object.assign(socket, hints));
      };
      await eachInSlices(sockets, take, this.#slices);
    };
    await Promise.all((await this.#containers.pidsAt(new Set(addresses), this.#slices)).map(read));
    this.#segments = segments;
    return inner;
  }
}

/** For a server on another machine. A reply that is overdue counts as one more retransmission in each sample. */
function guessSocket(
  record: ConntrackRecord,
  isAccepted: boolean,
  before: Queues | undefined,
  timeouts: EntryTimeouts,
): InnerSocket {
  const waits = record.tcpState === "ESTABLISHED" && record.unacknowledged === (isAccepted ? "reply" : "original");
  const earlier = before?.unanswered ?? 0;
  // The limit leaves it at a suspicion: an entry can't tell a stall from a back-off, so it justifies no cut.
  const unanswered = waits && isOverdue(record, timeouts) ? Math.min(earlier + 1, 2) : 0;
  return { unreadBytes: 0, unsentBytes: 0, unanswered, sends: true, getsRepeats: false };
}
