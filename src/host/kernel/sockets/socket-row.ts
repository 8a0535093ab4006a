/** Reads the fields of a TCP socket where the kernel has written them. One row serves all sockets of a listing. */
import { type AddressFamily, type IpAddress, ipAddressFromWords } from "../../../core/flow/address.ts";
import type { TcpSocketState } from "../../../core/flow/observe.ts";
import type { SocketProgress } from "../../../core/flow/progress.ts";
import { align4 } from "../netlink/attributes.ts";
import {
  answerBytes,
  answerField,
  attributeNumber,
  endsField,
  familyNumber,
  progressField,
  stateNames,
  type TcpSocket,
  tcpInfoField,
} from "./sock-diag-codec.ts";

/** The first bytes of an answer, which identify its socket. */
export const nameBytes = answerField.ends + endsField.cookie + 8;

/** A visitor must not keep the row. {@link SocketRow.toSocket} makes a copy. */
export class SocketRow {
  readonly #words = new Uint32Array(4);
  readonly #lastLocalWords = new Uint32Array(4);
  #lastLocal = ipAddressFromWords(this.#lastLocalWords);
  #view: DataView = new DataView(new ArrayBuffer(0));
  #start = 0;
  #end = 0;

  moveTo(view: DataView, start: number, end: number): this {
    this.#view = view;
    this.#start = start;
    this.#end = end;
    return this;
  }

  get socketFamily(): AddressFamily {
    return this.#view.getUint8(this.#start + answerField.family) === familyNumber[4] ? 4 : 6;
  }

  get state(): TcpSocketState {
    return stateNames[this.#view.getUint8(this.#start + answerField.state)] ?? "CLOSE";
  }

  /** Formats the address only if it differs from that of the last socket. */
  get local(): IpAddress {
    const words = this.#addressWords(endsField.source);
    const last = this.#lastLocalWords;
    if (words[3] !== last[3] || words[2] !== last[2] || words[1] !== last[1] || words[0] !== last[0]) {
      last.set(words);
      this.#lastLocal = ipAddressFromWords(words);
    }
    return this.#lastLocal;
  }

  get remote(): IpAddress {
    return ipAddressFromWords(this.remoteWords);
  }

  /** In the form of `writeIpAddressWords`. Reading another address overwrites them. */
  get remoteWords(): Uint32Array {
    return this.#addressWords(endsField.destination);
  }

  get localPort(): number {
    return this.#view.getUint16(this.#start + answerField.ends + endsField.sourcePort);
  }

  get remotePort(): number {
    return this.#view.getUint16(this.#start + answerField.ends + endsField.destinationPort);
  }

  get device(): number {
    return this.#number(answerField.ends + endsField.device);
  }

  get cookie(): bigint {
    return this.#view.getBigUint64(this.#start + answerField.ends + endsField.cookie, true);
  }

  get inode(): number {
    return this.#number(answerField.inode);
  }

  get unanswered(): number {
    return this.#view.getUint8(this.#start + answerField.unanswered);
  }

  /** Until the socket's timer fires, which ends a socket in TIME_WAIT. */
  get expiresInMs(): number {
    return this.#number(answerField.expires);
  }

  /** The peer's FIN counts as a byte. */
  get unreadBytes(): number {
    return this.#number(answerField.unread);
  }

  get unsentBytes(): number {
    return this.#number(answerField.unsent);
  }

  /** Since data was last sent or retransmitted. This and the next times are 0 without tcp_info. */
  get sentAgoMs(): number {
    return this.#time(tcpInfoField.lastDataSent);
  }

  get receivedAgoMs(): number {
    return this.#time(tcpInfoField.lastDataReceived);
  }

  /** Since data or an acknowledgement last arrived. */
  get idleMs(): number {
    return Math.min(this.receivedAgoMs, this.#time(tcpInfoField.lastAckReceived));
  }

  /** Since data was last sent or received. */
  get silentMs(): number {
    return Math.min(this.receivedAgoMs, this.sentAgoMs);
  }

  /** Without the mark. */
  toSocket(): TcpSocket {
    const { socketFamily, state, local, localPort, remote, remotePort, device, cookie, inode, unanswered } = this;
    const uid = this.#number(answerField.uid);
    return {
      socketFamily,
      state,
      local,
      localPort,
      remote,
      remotePort,
      device,
      cookie,
      inode,
      unanswered,
      uid,
      ipv6Only: false,
    };
  }

  /** Undefined without tcp_info. */
  toProgress(): (TcpSocket & SocketProgress) | undefined {
    const info = this.#findInfo();
    if (info === undefined) return undefined;
    const long = (field: number): bigint => this.#view.getBigUint64(this.#start + info + field, true);
    return Object.assign(this.toSocket(), {
      unanswered: this.unanswered,
      bytes: long(progressField.bytesAcked) + long(progressField.bytesReceived),
      segments: this.#number(info + progressField.segments),
      dataSegments: this.#number(info + progressField.dataSegments),
      unreadBytes: this.unreadBytes,
      unsentBytes: this.unsentBytes,
      dataAgoMs: this.#number(info + tcpInfoField.lastDataReceived),
      heardAgoMs: this.idleMs,
      silentMs: this.silentMs,
    });
  }

  /** Copies {@link nameBytes} bytes. A row that moves there has the fields of a `TcpSocketName`. */
  copyName(target: DataView, start: number): void {
    for (let at = 0; at < nameBytes; at += 4) target.setUint32(start + at, this.#number(at), true);
  }

  /** Copies {@link answerBytes} bytes. A row that moves there lacks only tcp_info. */
  copyFixedPart(target: DataView, start: number): void {
    for (let at = 0; at < answerBytes; at += 4) target.setUint32(start + at, this.#number(at), true);
  }

  /** A copy of the whole answer. */
  toBytes(): Uint8Array {
    return new Uint8Array(this.#view.buffer, this.#view.byteOffset + this.#start, this.#end - this.#start).slice();
  }

  #number(offset: number): number {
    return this.#view.getUint32(this.#start + offset, true);
  }

  #time(field: number): number {
    const info = this.#findInfo();
    return info === undefined ? 0 : this.#number(info + field);
  }

  /** The offset of tcp_info in the answer. */
  #findInfo(): number | undefined {
    for (let at = this.#start + answerBytes; at + 4 + progressField.end <= this.#end;) {
      if (this.#view.getUint16(at + 2, true) === attributeNumber.tcpInfo) return at + 4 - this.#start;
      at += Math.max(4, align4(this.#view.getUint16(at, true)));
    }
    return undefined;
  }

  #addressWords(field: number): Uint32Array {
    const start = this.#start + answerField.ends + field;
    const words = this.#words;
    if (this.socketFamily === 6) {
      for (let word = 0; word < 4; word++) words[word] = this.#view.getUint32(start + 4 * word);
      return words;
    }
    words[0] = 0;
    words[1] = 0;
    words[2] = 0xffff;
    words[3] = this.#view.getUint32(start);
    return words;
  }
}
