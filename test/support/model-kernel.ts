/**
 * A model of a kernel's TCP sockets and connection tracking, for one server port and one client. A connection is known by the
 * client's port. Tracking follows Linux's table of states, and reports the events that pass the agent's filter.
 */
import type { ListingVisitor, Lookups } from "../../src/agent/flows/listings.ts";
import type { IpAddress } from "../../src/core/flow/address.ts";
import {
  type ConntrackRecord,
  type ConntrackTcpState,
  reversed,
  type SocketEnds,
  type TcpSocketState,
  type Tuple,
} from "../../src/core/flow/observe.ts";
import type { TcpSocket } from "../../src/host/kernel/sockets/sock-diag-codec.ts";
import type { Clock } from "../../src/runtime/clock.ts";

export type Sender = "client" | "server";
export type Segment = "syn" | "syn-ack" | "ack" | "fin" | "rst";
export type Packet = `${Sender} ${Segment}`;

interface Entry {
  readonly opener: Sender;
  /** It began without a subscriber. */
  readonly isMute: boolean;
  state: ConntrackTcpState;
  status: number;
  isLiberal: boolean;
  /** The last packet was a SYN that the state did not allow. */
  hasIgnoredSyn: boolean;
  readonly counted: Record<Sender, { packets: number; bytes: number }>;
}

const [seenReply, assured, destinationNat] = [2, 4, 0x20];
const filtered: readonly ConntrackTcpState[] = ["SYN_RECV", "CLOSE_WAIT", "LAST_ACK"];
const changes: Partial<Record<Segment, Partial<Record<ConntrackTcpState, ConntrackTcpState>>>> = {
  "syn-ack": { SYN_SENT: "SYN_RECV" },
  ack: { SYN_RECV: "ESTABLISHED", FIN_WAIT: "CLOSE_WAIT", LAST_ACK: "TIME_WAIT" },
  fin: { SYN_RECV: "FIN_WAIT", ESTABLISHED: "FIN_WAIT", FIN_WAIT: "LAST_ACK", CLOSE_WAIT: "LAST_ACK" },
};
const [client, container] = ["198.51.100.2", "172.17.0.2"] as [IpAddress, IpAddress];
/** Connections from this port on are translated. */
export const firstTranslatedPort = 50_000;

export class ModelKernel implements Lookups {
  isSubscribed = false;
  /** Processor time that a scan takes for each socket. */
  scanMsPerSocket = 0;
  /** Whether a scan or a listing misses this socket, as a real one does when the kernel's table changes. */
  misses: () => boolean = () => false;
  lookups = 0;
  /** The next call of this method throws. */
  failing: "socket" | "entry" | undefined;
  /** The ports of the entries that the agent has removed or reversed. */
  readonly changedEntries: number[] = [];
  readonly #own: IpAddress;
  readonly #clock: Clock;
  readonly #sockets = new Map<number, { state: TcpSocketState; readonly cookie: bigint }>();
  readonly #entries = new Map<number, Entry>();
  #events: ConntrackRecord[] = [];
  #cookies = 0n;
  #processorMs = 0;
  #race: { readonly lookups: number; readonly action: () => void } | undefined;

  constructor(own: IpAddress, clock: Clock) {
    this.#own = own;
    this.#clock = clock;
  }

  /** Without a state, the socket is gone. */
  setSocket(port: number, state?: TcpSocketState): void {
    if (state === undefined) this.#sockets.delete(port);
    else this.#sockets.set(port, { state, cookie: this.#sockets.get(port)?.cookie ?? ++this.#cookies });
  }

  packet(port: number, from: Sender, segment: Segment, bytes: number): void {
    const entry = this.#entries.get(port);
    if (entry?.state === "TIME_WAIT" && segment === "syn") this.drop(port, "expired");
    if (entry === undefined || !this.#entries.has(port)) this.#begin(port, from, segment, bytes);
    else this.#continue(port, entry, from, segment, bytes);
  }

  /** Sends packets without data. */
  send(port: number, ...packets: Packet[]): void {
    for (const packet of packets) this.packet(port, ...(packet.split(" ") as [Sender, Segment]), 40);
  }

  /** Runs `action` between the agent's next look-up of a socket and its reading of the events. If it throws, that reading fails. */
  afterNextLookup(action: () => void): void {
    this.#race = { lookups: this.lookups, action };
  }

  useProcessor(ms: number): void {
    this.#processorMs += ms;
  }

  drop(port: number, cause: "flushed" | "expired"): void {
    const entry = this.#entries.get(port);
    if (entry === undefined) return;
    const more = cause === "flushed" ? { isRequested: true, timeoutSeconds: 100 } : {};
    this.#emit(entry, { ...this.#listed(port, entry), event: "destroy", isPickedUp: false, ...more });
    this.#entries.delete(port);
  }

  hasEntry(port: number): boolean {
    return this.#entries.has(port);
  }

  hasEndedEntry(port: number): boolean {
    const state = this.#entries.get(port)?.state;
    return state === "CLOSE" || state === "TIME_WAIT";
  }

  takeEvents(): ConntrackRecord[] {
    const race = this.#race;
    if (race !== undefined && this.lookups > race.lookups) {
      this.#race = undefined;
      race.action();
    }
    return this.#events.splice(0);
  }

  async walk(_local: IpAddress | undefined, visitor: ListingVisitor): Promise<void> {
    for (const [port, entry] of this.#entries) visitor.connection(this.#listed(port, entry));
    for (const port of this.#sockets.keys()) if (!this.misses()) visitor.socket(this.#socketAt(port) as TcpSocket);
  }

  socket({ remotePort }: SocketEnds): TcpSocket | undefined {
    this.lookups++;
    this.#mayFail("socket");
    return this.#socketAt(remotePort);
  }

  entry({ source, sourcePort, destinationPort }: Tuple): ConntrackRecord | undefined {
    this.#mayFail("entry");
    const port = source === client ? sourcePort : destinationPort;
    const entry = this.#entries.get(port);
    return entry && this.#listed(port, entry);
  }

  removeEntry({ id }: ConntrackRecord): void {
    this.changedEntries.push(id);
    this.drop(id, "flushed");
  }

  reverseEntry({ id }: ConntrackRecord): void {
    const entry = { ...(this.#entries.get(id) as Entry), opener: "client", status: seenReply | assured } as const;
    this.changedEntries.push(id);
    this.drop(id, "flushed");
    this.#entries.set(id, entry);
    this.#emit(entry, { ...this.#record(id, entry), event: "new", isRequested: true });
  }

  *scan(visit: (socket: TcpSocket) => void): Generator<void> {
    for (const [port, { state }] of this.#sockets) {
      this.#processorMs += this.scanMsPerSocket;
      if (state !== "TIME_WAIT" && state !== "SYN_RECV" && !this.misses()) visit(this.#socketAt(port) as TcpSocket);
    }
    yield;
  }

  timeouts(): ReturnType<Lookups["timeouts"]> {
    return { established: 432_000, unacknowledged: 300 };
  }

  processorMs(): number {
    return this.#processorMs;
  }

  #mayFail(call: ModelKernel["failing"]): void {
    if (this.failing !== call) return;
    this.failing = undefined;
    throw new Error("ENOBUFS");
  }

  #begin(port: number, from: Sender, segment: Segment, bytes: number): void {
    if (segment !== "syn" && segment !== "ack") return;
    // The host translates only what the client begins.
    if (port >= firstTranslatedPort && from === "server") return;
    const counted = {
      client: { packets: 0, bytes: 0 },
      server: { packets: 0, bytes: 0 },
      [from]: { packets: 1, bytes },
    };
    const entry: Entry = {
      ...{ opener: from, isMute: !this.isSubscribed, counted, hasIgnoredSyn: false, isLiberal: segment === "ack" },
      state: segment === "syn" ? "SYN_SENT" : "ESTABLISHED",
      status: port >= firstTranslatedPort ? destinationNat : 0,
    };
    this.#entries.set(port, entry);
    this.#emit(entry, { ...this.#record(port, entry), event: "new" });
  }

  #continue(port: number, entry: Entry, from: Sender, segment: Segment, bytes: number): void {
    const { state, status } = entry;
    const isHandshake = segment === "syn" || segment === "syn-ack";
    if (isHandshake && (from === entry.opener) !== (segment === "syn")) return;
    if (state === "SYN_SENT" && segment !== "syn" && segment !== "syn-ack" && segment !== "rst") return;
    entry.counted[from].packets++;
    entry.counted[from].bytes += bytes;
    if (segment === "syn-ack" && entry.hasIgnoredSyn) Object.assign(entry, { state: "SYN_RECV", isLiberal: false });
    else entry.state = segment === "rst" ? "CLOSE" : (changes[segment]?.[state] ?? state);
    if (segment === "rst" && (status & seenReply) === 0) {
      this.drop(port, "expired");
      return;
    }
    entry.hasIgnoredSyn = segment === "syn" && state !== "SYN_SENT";
    if (entry.state === "ESTABLISHED" && (status & seenReply) !== 0 && !isHandshake) entry.status |= assured;
    if (from !== entry.opener && !isHandshake) entry.status |= seenReply;
    if (segment === "syn-ack") entry.status |= seenReply;
    const record = this.#record(port, entry);
    if (entry.state !== state && !filtered.includes(entry.state)) this.#emit(entry, record);
    if (entry.state === state && entry.status !== status)
      this.#emit(entry, { ...record, tcpState: undefined, isPickedUp: false });
  }

  #emit({ isMute }: Entry, record: ConntrackRecord): void {
    if (!isMute) this.#events.push({ ...record, atMs: this.#clock.nowMs() });
  }

  /** The id is a hash of the ends and of the entry's place in memory, so a successor often has the same one. */
  #record(port: number, { opener, state, status, isLiberal }: Entry): ConntrackRecord {
    const arriving = { source: client, sourcePort: port, destination: this.#own, destinationPort: 80 };
    const leaving = { ...reversed(arriving), ...(port >= firstTranslatedPort && { source: container }) };
    const [original, reply] = opener === "client" ? [arriving, leaving] : [leaving, arriving];
    const facts = { tcpState: state, status, isPickedUp: isLiberal };
    return { event: "update", protocol: "tcp", original, reply, mark: 0, id: port, ...facts };
  }

  #listed(port: number, entry: Entry): ConntrackRecord {
    const [original, reply] =
      entry.opener === "client" ? (["client", "server"] as const) : (["server", "client"] as const);
    const counters = { original: { ...entry.counted[original] }, reply: { ...entry.counted[reply] } };
    const isWaiting = counters.reply.packets === 1 && counters.original.packets > 2;
    return { ...this.#record(port, entry), counters, unacknowledged: isWaiting ? "original" : undefined };
  }

  #socketAt(remotePort: number): TcpSocket | undefined {
    const socket = this.#sockets.get(remotePort);
    const more = { socketFamily: 4, inode: 1, uid: 0, device: 0, ipv6Only: false } as const;
    return socket && { local: this.#own, localPort: 80, remote: client, remotePort, ...socket, ...more };
  }
}
