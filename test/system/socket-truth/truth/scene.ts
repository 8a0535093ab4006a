/** What one life works with: a port of its own, its listeners and sockets, and its random numbers. */
import { setTimeout as delay } from "node:timers/promises";
import { Connection, type Side } from "./connection.ts";
import { hasRequestSocket, isIpv6 } from "./kernel.ts";
import { type Key, keyText, type Log } from "./log.ts";
import { type Segment, sendFromPeer } from "./segments.ts";
import { type outwardFaults, TcpSocket } from "./tcp-socket.ts";
import { type Gate, waitFor } from "./waiting.ts";

/** `incoming` and `outgoing` connections have a socket at the instance. It translates those of its `container`. */
export type Path = "incoming" | "outgoing" | "container";

export interface Instance {
  readonly name: string;
  readonly namespace: string;
  /** The namespace of its container. */
  readonly container: string;
}

export interface Network {
  readonly address: string;
  readonly peer: { readonly namespace: string; readonly address: string };
  readonly instances: readonly Instance[];
  /** The instance that has the address now, and the address that its sockets have for it. */
  holder: { readonly instance: Instance; readonly localAddress: string };
  /** A move is a change. The choice of an instance for an outgoing connection is a step. */
  readonly holderGate: Gate;
  /** A flush is a change. It would break a container's connection in the steps, because Linux translates no FIN without an entry. */
  readonly entryGate: Gate;
}

export interface Dice {
  between(least: number, most: number): number;
  pick<T>(items: readonly [T, ...T[]]): T;
}

export interface Role {
  readonly life: string;
  readonly path: Path;
  /** Different for each life in a network, and below {@link portsOfPath}. */
  readonly number: number;
  readonly dice: Dice;
  /** Resolves in a later act. */
  readonly later: () => Promise<void>;
}

export const portsOfPath = 2_000;
/** The ports at the address. None is in the range from which a kernel chooses. */
export const firstPort: Readonly<Record<Path, number>> = { incoming: 10_000, container: 12_000, outgoing: 14_000 };
const firstPeerPort = 20_000;
const usualBacklog = 128;
const firstRetransmissionMs = 1_200;
/** Linux repeats a SYN-ACK five times. */
const requestSocketMs = 64_000;

/** A connection whose handshake has begun. */
export interface Dialled {
  readonly socket: TcpSocket;
  readonly key: Key;
  readonly beganMs: number;
  /** Of an outgoing connection. */
  readonly instance?: Instance;
}

export class Scene implements Disposable {
  readonly dice: Dice;
  readonly later: Role["later"];
  readonly #network: Network;
  readonly #role: Role;
  readonly #log: Log;
  readonly #sockets = new DisposableStack();
  readonly #listeners: { readonly socket: TcpSocket; readonly instance?: Instance }[] = [];
  /** By the port of the other end. */
  readonly #accepted = new Map<number, { readonly socket: TcpSocket; readonly instance?: Instance }>();

  constructor(network: Network, role: Role, log: Log) {
    this.#network = network;
    this.#role = role;
    this.#log = log;
    this.dice = role.dice;
    this.later = role.later;
  }

  /** `peerIndex` chooses the peer's port. */
  key(peerIndex = 0): Key {
    const { address, peer } = this.#network;
    const port = firstPort[this.#role.path] + this.#role.number;
    return { address, port, peer: peer.address, peerPort: firstPeerPort + peerIndex };
  }

  side = (): Side => this.dice.pick(["host", "peer"]);

  pause(leastMs: number, mostMs: number): Promise<void> {
    return delay(this.dice.between(leastMs, mostMs));
  }

  /** Runs steps between which a container's connection needs its tracking entry. */
  steadily<T>(steps: () => Promise<T>): Promise<T> {
    return this.#role.path === "container" ? this.#network.entryGate.step(steps) : steps();
  }

  /** All instances listen, so the one that accepts a connection is its owner. A second call changes the backlog. */
  listen(backlog: number = usualBacklog): void {
    const { path, number } = this.#role;
    const { address, instances, peer } = this.#network;
    const bound = (namespace: string, port: number): TcpSocket =>
      this.#sockets.use(TcpSocket.bound(namespace, isIpv6(address) ? "::" : "0.0.0.0", port));
    if (this.#listeners.length === 0 && path === "outgoing")
      this.#listeners.push({ socket: bound(peer.namespace, firstPort.outgoing + number) });
    else if (this.#listeners.length === 0)
      for (const instance of instances) {
        const namespace = path === "container" ? instance.container : instance.namespace;
        this.#listeners.push({ socket: bound(namespace, this.key().port), instance });
      }
    for (const { socket } of this.#listeners) socket.listen(backlog);
  }

  /** Returns when the socket that connects has had an answer. `fault` applies to its packets. */
  async dial(peerIndex = 0, fault: keyof typeof outwardFaults = "none"): Promise<Dialled> {
    const { peer, holder } = this.#network;
    const isOutgoing = this.#role.path === "outgoing";
    const usual = this.key(peerIndex);
    const key = isOutgoing ? { ...usual, peerPort: usual.port } : usual;
    const socket = this.#sockets.use(
      isOutgoing
        ? TcpSocket.bound(holder.instance.namespace, holder.localAddress, key.port)
        : TcpSocket.bound(peer.namespace, key.peer, key.peerPort),
    );
    socket.setOutwardFault(fault);
    this.#log.keys.set(keyText(key), key);
    const beganMs = Date.now();
    const [to, port] = isOutgoing ? [key.peer, key.peerPort] : [key.address, key.port];
    await waitFor("the end of the port's last connection", () => socket.connect(to, port));
    await waitFor("an answer to the SYN", () => !socket.facts.isConnecting);
    return { socket, key, beganMs, ...(isOutgoing && { instance: holder.instance }) };
  }

  async accept({ socket, key, beganMs, instance }: Dialled): Promise<Connection> {
    const { life, path } = this.#role;
    const isOutgoing = path === "outgoing";
    const port = isOutgoing ? key.port : key.peerPort;
    await waitFor("an accepted connection", () => {
      if (socket.error !== undefined) throw new Error(`the handshake has ended with ${socket.error}`);
      this.#acceptAll();
      return this.#accepted.has(port);
    });
    const accepted = this.#accepted.get(port);
    const owner = instance ?? accepted?.instance;
    if (accepted === undefined || owner === undefined) throw new Error("the connection has no owner");
    this.#accepted.delete(port);
    const sockets = isOutgoing ? { host: socket, peer: accepted.socket } : { host: accepted.socket, peer: socket };
    const opening = [beganMs, Date.now()] as const;
    const beginning = { life, key, instance: owner.name, isOutgoing, isTranslated: path === "container", opening };
    return new Connection(sockets, beginning, this.#log);
  }

  /** Opens a connection, which carries its first bytes in both directions. */
  open(peerIndex = 0): Promise<Connection> {
    if (this.#listeners.length === 0) this.listen();
    const connect = async (): Promise<Connection> => this.talk(await this.accept(await this.dial(peerIndex)));
    return this.#role.path === "outgoing" ? this.#network.holderGate.step(connect) : this.steadily(connect);
  }

  /** The peer sends first, so that a container's connection gets a lost entry back. */
  async talk(connection: Connection, mostBytes = 20_000): Promise<Connection> {
    for (const side of ["peer", "host"] as const)
      await connection.send(side, Math.round(this.dice.between(mostBytes / 10, mostBytes)));
    return connection;
  }

  /** Talks once more, and then closes or resets the connection. */
  finish(connection: Connection, way = this.dice.pick(["close", "reset"] as const), side = this.side()): Promise<void> {
    return this.steadily(async () => (await this.talk(connection))[way](side));
  }

  async sendLate(key: Key, segment: Segment): Promise<void> {
    const sentMs = Date.now();
    sendFromPeer(this.#network.peer.namespace, key, segment);
    if (segment.kind !== "syn") return;
    await delay(firstRetransmissionMs);
    this.noteAttempt(key, sentMs);
  }

  noteLateAnswer(key: Key): void {
    this.#log.lateAnswers.push({ key, atMs: Date.now() });
  }

  /** The attempt is over, unless an instance still has its socket. */
  noteAttempt(key: Key, beganMs: number): void {
    const waits = this.#network.instances.some(({ namespace }) => hasRequestSocket(namespace, key.port, key.peerPort));
    const period = [beganMs, waits ? beganMs + requestSocketMs : Date.now()] as const;
    this.#log.attempts.push({ key, period, isTranslated: this.#role.path === "container" });
  }

  [Symbol.dispose](): void {
    this.#sockets.dispose();
  }

  #acceptAll(): void {
    for (const { socket, instance } of this.#listeners)
      for (let next = socket.accept(); next !== undefined; next = socket.accept())
        this.#accepted.set(next.port, { socket: this.#sockets.use(next.socket), ...(instance && { instance }) });
  }
}
