/** Sends ICMP echo requests from this host's own addresses, and reads the replies without waiting (man 7 raw). */
import { randomInt } from "node:crypto";
import { type AddressFamily, familyOf, type IpAddress } from "../../../core/flow/address.ts";
import { buildEchoRequest } from "../../dataplane/packets/packet.ts";
import { addressFamily, KernelSocket, messageFlag, optionLevel, socketOption, socketType } from "../libc.ts";
import { socketAddress } from "./raw-socket.ts";

/** `filterLevel` and `filterBytes` belong to the option ICMP_FILTER, which blocks each type whose bit is set. */
const icmp = {
  4: { domain: addressFamily.inet, protocol: 1, reply: 0, filterLevel: 255, filterBytes: 4 },
  6: { domain: addressFamily.inet6, protocol: 58, reply: 129, filterLevel: 58, filterBytes: 32 },
} as const;
const filterOption = 1;
const headerBytes = 8;
/** Room for the replies of some thousand hosts. */
const receiveBufferBytes = 4 * 1024 * 1024;
const readsMax = 20_000;

export class EchoSocket implements Disposable {
  /** Each is opened at its first use. */
  readonly #sockets = new Map<AddressFamily, KernelSocket>();
  readonly #identifier = randomInt(2 ** 16);
  readonly #buffer = new Uint8Array(128);

  /** The reply has the same `tag`, of 16 bits. False if this host has no room for the request, which says nothing about `to`. */
  send(to: IpAddress, tag: number): boolean {
    // The kernel adds the IP header, and for IPv6 computes the checksum.
    const packet = buildEchoRequest({ source: to, destination: to, identifier: this.#identifier, sequence: tag });
    const errno = this.#socketOf(familyOf(to)).send(packet.subarray(-headerBytes), socketAddress(to));
    return errno !== "EAGAIN" && errno !== "ENOBUFS";
  }

  /** The tags of the replies that have arrived. */
  receive(): number[] {
    const tags: number[] = [];
    const view = new DataView(this.#buffer.buffer);
    for (const [family, socket] of this.#sockets)
      for (let reads = 0; reads < readsMax; reads++) {
        const length = socket.receive(this.#buffer, messageFlag.dontWait);
        if (typeof length !== "number") break;
        // An IPv4 socket gets the IP header too.
        const at = family === 4 ? 4 * (view.getUint8(0) & 0xf) : 0;
        if (length >= at + headerBytes && view.getUint16(at + 4) === this.#identifier)
          tags.push(view.getUint16(at + 6));
      }
    return tags;
  }

  [Symbol.dispose](): void {
    for (const socket of this.#sockets.values()) socket[Symbol.dispose]();
    this.#sockets.clear();
  }

  #socketOf(family: AddressFamily): KernelSocket {
    const known = this.#sockets.get(family);
    if (known !== undefined) return known;
    const { domain, protocol, reply, filterLevel, filterBytes } = icmp[family];
    const socket = new KernelSocket(`ICMP socket for IPv${family}`, domain, socketType.raw, protocol);
    this.#sockets.set(family, socket);
    const blocked = new Uint8Array(filterBytes).fill(0xff);
    blocked[reply >> 3] = 0xff ^ (1 << (reply & 7));
    socket.setOption(filterLevel, filterOption, blocked);
    socket.trySetOption(optionLevel.socket, socketOption.receiveBufferForce, receiveBufferBytes);
    return socket;
  }
}
