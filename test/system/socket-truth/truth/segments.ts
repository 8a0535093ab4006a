/** Sends a TCP segment without a socket, as a network does that delivers a copy late. */
import { addressBytes, checked, descriptor, familyOf, libc, openSocket, socketAddress } from "./kernel.ts";
import type { Key } from "./log.ts";

const tcp = 6;
const rawSocket = 3;
const flagBits = { syn: 0x02, ack: 0x10, fin: 0x11 } as const;

export interface Segment {
  readonly kind: keyof typeof flagBits;
  readonly sequence: number;
  readonly acknowledgement: number;
}

/** The checksum of RFC 1071. The pseudo headers of both families have the same sum of protocol and length. */
function checksum({ peer, address }: Key, header: Buffer): number {
  const bytes = Buffer.concat([addressBytes(peer), addressBytes(address), header]);
  let sum = tcp + header.length;
  for (let at = 0; at < bytes.length; at += 2) sum += bytes.readUInt16BE(at);
  return 0xffff - (sum % 0xffff);
}

/** `namespace`: that of the peer. */
export function sendFromPeer(namespace: string, key: Key, { kind, sequence, acknowledgement }: Segment): void {
  const header = Buffer.alloc(20);
  header.writeUInt16BE(key.peerPort, 0);
  header.writeUInt16BE(key.port, 2);
  header.writeUInt32BE(sequence, 4);
  header.writeUInt32BE(kind === "syn" ? 0 : acknowledgement, 8);
  header.writeUInt8((header.length / 4) << 4, 12);
  header.writeUInt8(flagBits[kind], 13);
  header.writeUInt16BE(512, 14);
  header.writeUInt16BE(checksum(key, header), 16);
  using socket = descriptor(openSocket(namespace, familyOf(key.peer), rawSocket, tcp));
  const [from, to] = [socketAddress(key.peer, 0), socketAddress(key.address, 0)];
  checked("bind a raw socket", libc.bind(socket.fd, from, from.length));
  checked("send a segment", libc.send(socket.fd, header, header.length, 0, to, to.length));
}
