/** Reads the VRRP advertisements that arrive at or leave any device, without waiting (man 7 packet). */
import { vrrpProtocol } from "../../dataplane/floating/vrrp-rules.ts";
import { type Advertisement, readAdvertisement } from "../../dataplane/packets/advertisement.ts";
import { addressFamily, KernelSocket, messageFlag, socketType } from "../libc.ts";
import { accept, drop, jump, load, socketFilter } from "../netlink/socket-filter.ts";
import { packetAddress } from "./frame-socket.ts";

/** ETH_P_ALL. Only such a socket gets outgoing packets. */
const allProtocols = 3;
/** SKF_AD_PROTOCOL */
const etherTypeOffset = 0xffff_f000;
const readsMax = 4_096;

export class VrrpSocket implements Disposable {
  readonly #socket: KernelSocket;

  /** @throws KernelError */
  constructor() {
    using onFailure = new DisposableStack();
    this.#socket = onFailure.use(new KernelSocket("packet socket", addressFamily.packet, socketType.datagram, 0));
    this.#socket.attachFilter(
      socketFilter([
        { code: load.byteAt, value: etherTypeOffset },
        { code: jump.equal, value: 0x0800, yes: "ipv4", no: "next" },
        { code: jump.equal, value: 0x86dd, yes: "next", no: "drop" },
        { code: load.byteAt, value: 6 },
        { code: jump.equal, value: vrrpProtocol, yes: "accept", no: "drop" },
        { code: load.byteAt, value: 9, label: "ipv4" },
        { code: jump.equal, value: vrrpProtocol, yes: "accept", no: "drop" },
        { ...accept, label: "accept" },
        { ...drop, label: "drop" },
      ]),
    );
    this.#socket.bind(packetAddress(allProtocols, 0));
    onFailure.move();
  }

  *receive(): Generator<Advertisement> {
    const buffer = new Uint8Array(8_192);
    for (let reads = 0; reads < readsMax; reads++) {
      const length = this.#socket.receive(buffer, messageFlag.dontWait);
      if (typeof length !== "number") return;
      const advertisement = readAdvertisement(buffer.subarray(0, length));
      if (advertisement !== undefined) yield advertisement;
    }
  }

  [Symbol.dispose](): void {
    this.#socket[Symbol.dispose]();
  }
}
