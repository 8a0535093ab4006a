/** Sends link-layer frames (man 7 packet). It receives none. */
import type { Frame } from "../../dataplane/packets/announcement.ts";
import type { ErrnoName } from "../kernel-error.ts";
import { addressFamily, KernelSocket, socketType } from "../libc.ts";

export class FrameSocket implements Disposable {
  /** Opened at its first use, because most hosts never need it. */
  #socket: KernelSocket | undefined;

  /** The kernel adds the link-layer header. Returns the errno if it fails. @throws KernelError */
  send({ etherType, destination, payload }: Frame, deviceIndex: number): ErrnoName | undefined {
    this.#socket ??= new KernelSocket("packet socket", addressFamily.packet, socketType.datagram, 0);
    return this.#socket.send(payload, packetAddress(etherType, deviceIndex, destination));
  }

  [Symbol.dispose](): void {
    this.#socket?.[Symbol.dispose]();
  }
}

/** struct sockaddr_ll */
export function packetAddress(
  etherType: number,
  deviceIndex: number,
  destination: Uint8Array = new Uint8Array(),
): Uint8Array {
  const address = new Uint8Array(20);
  const view = new DataView(address.buffer);
  view.setUint16(0, addressFamily.packet, true);
  view.setUint16(2, etherType);
  view.setInt32(4, deviceIndex, true);
  address.set([destination.length, ...destination], 11);
  return address;
}
