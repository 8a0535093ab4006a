/** Reads the ARP or the neighbour discovery that arrives at one device, without waiting and before any firewall (man 7 packet). */
import type { Sighting } from "../../../core/failover/claim.ts";
import type { AddressFamily } from "../../../core/flow/address.ts";
import { discovery, etherTypes, frameOffsets, readSighting } from "../../dataplane/packets/neighbour-question.ts";
import { KernelError } from "../kernel-error.ts";
import {
  addressFamily,
  KernelSocket,
  messageFlag,
  optionLevel,
  type Received,
  socketOption,
  socketType,
} from "../libc.ts";
import { accept, drop, jump, load, type Step, socketFilter } from "../netlink/socket-filter.ts";
import { packetAddress } from "./frame-socket.ts";

const receiveBufferBytes = 4 * 1024 * 1024;
const readsMax = 20_000;
/** SKF_AD_PKTTYPE, and the type of frames for other hosts and of other VLANs. */
const packetType = { offset: 0xffff_f004, otherHost: 3 } as const;

const onlyDiscovery: readonly Step<"accept" | "drop">[] = [
  { code: load.byteAt, value: frameOffsets.nextHeader },
  { code: jump.equal, value: discovery.protocol, yes: "next", no: "drop" },
  { code: load.byteAt, value: frameOffsets.icmp },
  { code: jump.equal, value: discovery.solicitation, yes: "accept", no: "next" },
  { code: jump.equal, value: discovery.advertisement, yes: "accept", no: "drop" },
];

export class NeighbourSocket implements Disposable {
  readonly #socket: KernelSocket;
  readonly #buffer = new Uint8Array(128);

  /** @throws KernelError */
  constructor(deviceIndex: number, family: AddressFamily) {
    using onFailure = new DisposableStack();
    this.#socket = onFailure.use(new KernelSocket("packet socket", addressFamily.packet, socketType.raw, 0));
    this.#socket.attachFilter(
      socketFilter([
        { code: load.byteAt, value: packetType.offset },
        { code: jump.equal, value: packetType.otherHost, yes: "drop", no: "next" },
        ...(family === 6 ? onlyDiscovery : []),
        { ...accept, label: "accept" },
        { ...drop, label: "drop" },
      ]),
    );
    this.#socket.trySetOption(optionLevel.socket, socketOption.receiveBufferForce, receiveBufferBytes);
    this.#socket.bind(packetAddress(etherTypes[family], deviceIndex));
    onFailure.move();
  }

  receive(): Sighting[] {
    const sightings: Sighting[] = [];
    for (let reads = 0; reads < readsMax; reads++) {
      const length = this.#read();
      if (typeof length !== "number") break;
      const sighting = readSighting(this.#buffer.subarray(0, length));
      if (sighting !== undefined) sightings.push(sighting);
    }
    return sightings;
  }

  [Symbol.dispose](): void {
    this.#socket[Symbol.dispose]();
  }

  /** The kernel reports once that the device has been down. */
  #read(): Received {
    try {
      return this.#socket.receive(this.#buffer, messageFlag.dontWait);
    } catch (error) {
      if (error instanceof KernelError && error.errno === "ENETDOWN") return 0;
      throw error;
    }
  }
}
