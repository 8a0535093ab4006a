/** A TCP socket that never blocks, with what its kernel knows about it, and with faults of its network. */
import { closeSync } from "node:fs";
import koffi from "koffi";
import { checked, errorName, familyOf, isIpv6, libc, openSocket, socketAddress, socketFlags } from "./kernel.ts";

type Option = readonly [level: number, name: number];

const options = {
  reuseAddress: [1, 2],
  error: [1, 4],
  linger: [1, 13],
  filter: [1, 26],
  ipv4Class: [0, 1],
  ipv6Class: [41, 67],
  noDelay: [6, 1],
  orphanSeconds: [6, 8],
  info: [6, 11],
  quickAck: [6, 12],
  userTimeoutMs: [6, 18],
  repair: [6, 19],
  repairQueue: [6, 20],
  queueSequence: [6, 21],
} as const satisfies Record<string, Option>;

const states = { synSent: 2, close: 7 } as const;
const noSignal = 0x4000;
const scratch = Buffer.alloc(65_536);

/** The network drops a socket's packets by their DSCP value. `rule` matches those that it drops. */
export const outwardFaults = {
  none: { dscp: 0, rule: undefined },
  lossy: { dscp: 2, rule: "numgen random mod 100 < 15" },
  onlySyn: { dscp: 4, rule: "tcp flags & syn == 0" },
} as const;

export interface SocketFacts {
  readonly isConnecting: boolean;
  /** The connection is over, or in TIME_WAIT. */
  readonly hasEnded: boolean;
  readonly isAllAcknowledged: boolean;
  readonly sentBytes: number;
  readonly sentSegments: number;
  readonly repeatedSegments: number;
}

export class TcpSocket implements Disposable {
  readonly #fd: number;
  readonly #isIpv6: boolean;
  #lastFacts: SocketFacts | undefined;
  #error: string | undefined;
  readBytes = 0;
  hasReadAll = false;

  private constructor(fd: number, isIpv6: boolean) {
    this.#fd = fd;
    this.#isIpv6 = isIpv6;
    this.#set(options.noDelay, 1);
  }

  static bound(namespace: string, address: string, port: number): TcpSocket {
    const socket = new TcpSocket(openSocket(namespace, familyOf(address), 1, 0), isIpv6(address));
    socket.#set(options.reuseAddress, 1);
    const at = socketAddress(address, port);
    checked(`bind ${address} ${port}`, libc.bind(socket.#fd, at, at.length));
    return socket;
  }

  listen(backlog: number): void {
    checked("listen", libc.listen(this.#fd, backlog));
  }

  /** Returns the next connection, and the port of its other end. */
  accept(): { readonly socket: TcpSocket; readonly port: number } | undefined {
    const from = Buffer.alloc(28);
    const fd = libc.accept(this.#fd, from, Int32Array.of(from.length), socketFlags);
    return fd < 0 ? undefined : { socket: new TcpSocket(fd, this.#isIpv6), port: from.readUInt16BE(2) };
  }

  /** Returns false while the last connection with these ends still exists in this kernel. */
  connect(address: string, port: number): boolean {
    const to = socketAddress(address, port);
    const outcome = libc.connect(this.#fd, to, to.length) === 0 ? "EINPROGRESS" : errorName();
    if (outcome !== "EINPROGRESS" && outcome !== "EADDRNOTAVAIL") throw new Error(`connect: ${outcome}`);
    return outcome === "EINPROGRESS";
  }

  /** Returns the number of bytes that the kernel has taken. */
  send(bytes: number): number {
    const sent = libc.send(this.#fd, scratch, Math.min(bytes, scratch.length), noSignal, null, 0);
    if (sent < 0) this.#noteError();
    return Math.max(0, sent);
  }

  /** Reads what has arrived, and acknowledges it at once. */
  read(): void {
    let length = 0;
    do {
      this.readBytes += length;
      length = libc.receive(this.#fd, scratch, scratch.length, 0);
    } while (length > 0);
    if (length < 0) this.#noteError();
    else this.hasReadAll = true;
    this.#set(options.quickAck, 1);
  }

  sendFin(): void {
    libc.shutdown(this.#fd, 1);
  }

  /** The error with which the connection has ended, such as ECONNRESET. */
  get error(): string | undefined {
    const code = this.#lastFacts === undefined ? this.#get(options.error, 4).readInt32LE() : 0;
    if (code !== 0) this.#error ??= errorName(code);
    return this.#error;
  }

  /** From struct tcp_info. After the socket is closed, its last ones. */
  get facts(): SocketFacts {
    if (this.#lastFacts !== undefined) return this.#lastFacts;
    const info = this.#get(options.info, 208);
    return {
      isConnecting: info[0] === states.synSent,
      hasEnded: info[0] === states.close,
      isAllAcknowledged: info.readUInt32LE(24) === 0 && info.readUInt32LE(144) === 0,
      sentBytes: Number(info.readBigUInt64LE(200)),
      sentSegments: info.readUInt32LE(136),
      repeatedSegments: info.readUInt32LE(100),
    };
  }

  /** The numbers that the socket's next segment would have. */
  sequenceNumbers(): { readonly sequence: number; readonly acknowledgement: number } {
    const ofQueue = (queue: number): number => {
      this.#set(options.repairQueue, queue);
      return this.#get(options.queueSequence, 4).readUInt32LE();
    };
    this.#set(options.repair, 1);
    const numbers = { sequence: ofQueue(2), acknowledgement: ofQueue(1) };
    this.#set(options.repairQueue, 0);
    // -1 ends the mode without a window probe.
    this.#set(options.repair, -1);
    this.#set(options.reuseAddress, 1);
    return numbers;
  }

  setOutwardFault(fault: keyof typeof outwardFaults): void {
    this.#set(this.#isIpv6 ? options.ipv6Class : options.ipv4Class, outwardFaults[fault].dscp << 2);
  }

  /** A socket filter drops this share of the arriving packets. */
  setInwardLoss(share: number): void {
    if (this.#lastFacts !== undefined) throw new Error("the socket is closed");
    const [loadRandom, jumpIfAtLeast, keepBytes] = [0x20, 0x35, 0x06];
    const program = Uint32Array.of(
      ...[loadRandom, 0xffff_f038],
      ...[jumpIfAtLeast | (1 << 24), Math.floor(share * 0xffff_ffff)],
      ...[keepBytes, 0xffff_ffff],
      ...[keepBytes, 0],
    );
    // struct sock_fprog points to the program, which therefore needs memory that never moves.
    const memory = koffi.alloc("uint32_t", program.length);
    koffi.encode(memory, "uint32_t", program, program.length);
    const filter = BigUint64Array.of(BigInt(program.length / 2), koffi.address(memory));
    const result = libc.setOption(this.#fd, ...options.filter, filter, filter.byteLength);
    koffi.free(memory);
    checked("attach a filter", result);
  }

  giveUpAfter(unacknowledgedMs: number): void {
    this.#set(options.userTimeoutMs, unacknowledgedMs);
  }

  /** How long the kernel waits for the other end's FIN after {@link close}. */
  setOrphanSeconds(seconds: number): void {
    this.#set(options.orphanSeconds, seconds);
  }

  reset(): void {
    this.#set(options.linger, 1, 0);
    this.close();
  }

  /** Closes the socket without a packet, as a loss of power does. */
  vanish(): void {
    if (this.#lastFacts === undefined) this.#set(options.repair, 1);
    this.close();
  }

  close(): void {
    if (this.#lastFacts !== undefined) return;
    this.#error = this.error;
    this.#lastFacts = this.facts;
    closeSync(this.#fd);
  }

  [Symbol.dispose](): void {
    this.close();
  }

  #noteError(): void {
    const name = errorName();
    if (name !== "EAGAIN" && name !== "EWOULDBLOCK") this.#error ??= name;
  }

  #set(option: Option, ...values: readonly number[]): void {
    checked(`set option ${option}`, libc.setOption(this.#fd, ...option, Int32Array.from(values), 4 * values.length));
  }

  #get(option: Option, length: number): Buffer {
    const value = Buffer.alloc(length);
    checked(`get option ${option}`, libc.getOption(this.#fd, ...option, value, Int32Array.of(length)));
    return value;
  }
}
