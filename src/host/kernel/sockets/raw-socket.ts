/** Sends complete IPv4 and IPv6 packets, including their header (man 7 raw, man 7 ipv6). */
import { type AddressFamily, familyOf, type IpAddress } from "../../../core/flow/address.ts";
import type { ErrnoName } from "../kernel-error.ts";
import { addressFamily, KernelSocket, optionLevel, socketOption, socketType } from "../libc.ts";
import { concatBytes } from "../netlink/attributes.ts";
import { rawAddress } from "../routing/rtnetlink.ts";

/** "EMSGSIZE": the packet exceeds the MTU of its path, and must not be fragmented. */
export type RawSendOutcome = { readonly ok: true } | { readonly ok: false; readonly errno: ErrnoName };

/** IPPROTO_RAW: packets include their IP header. */
const rawProtocol = 255;
/**
 * Packets use the buffer while they wait for a neighbour that does not answer. One such neighbour would fill the default
 * buffer, and the kernel would refuse the packets for all others.
 */
const sendBufferBytes = 16 * 1024 * 1024;

interface MarkedSocket {
  readonly socket: KernelSocket;
  mark: number;
  /** Many packets in a row go to one peer. */
  last?: { readonly destination: IpAddress; readonly address: Uint8Array };
}

export class RawIpSocket implements Disposable {
  /** An IPv6 socket is opened at its first use, because a host may have no IPv6. */
  readonly #sockets = new Map<AddressFamily, MarkedSocket>([[4, openSocket(4)]]);

  /**
   * Sends a packet on the route to `destination`, which has the packet's family and may differ from the destination in
   * the packet. The kernel fills in the checksum of an IPv4 header. Returns a failure instead of throwing, because the
   * network may refuse a packet at any time.
   * @param mark of the packet, for routing rules and filters
   */
  send(packet: Uint8Array, destination: IpAddress, mark = 0): RawSendOutcome {
    const marked = this.#socketOf(familyOf(destination));
    if (mark !== marked.mark) {
      marked.socket.setOption(optionLevel.socket, socketOption.mark, mark);
      marked.mark = mark;
    }
    if (marked.last?.destination !== destination) marked.last = { destination, address: socketAddress(destination) };
    const errno = marked.socket.send(packet, marked.last.address);
    return errno === undefined ? { ok: true } : { ok: false, errno };
  }

  [Symbol.dispose](): void {
    for (const { socket } of this.#sockets.values()) socket[Symbol.dispose]();
  }

  #socketOf(family: AddressFamily): MarkedSocket {
    const open = this.#sockets.get(family) ?? openSocket(family);
    this.#sockets.set(family, open);
    return open;
  }
}

function openSocket(family: AddressFamily): MarkedSocket {
  const domain = family === 4 ? addressFamily.inet : addressFamily.inet6;
  const socket = new KernelSocket(`raw IPv${family} socket`, domain, socketType.raw, rawProtocol);
  if (socket.trySetOption(optionLevel.socket, socketOption.sendBufferForce, sendBufferBytes) !== undefined)
    socket.setOption(optionLevel.socket, socketOption.sendBuffer, sendBufferBytes);
  return { socket, mark: 0 };
}

/** struct sockaddr_in or sockaddr_in6, port 0 */
export function socketAddress(address: IpAddress): Uint8Array {
  const bytes = rawAddress(address);
  if (bytes.length === 4) return concatBytes([Uint8Array.of(addressFamily.inet, 0, 0, 0), bytes, new Uint8Array(8)]);
  return concatBytes([Uint8Array.of(addressFamily.inet6, 0, 0, 0, 0, 0, 0, 0), bytes, new Uint8Array(4)]);
}
