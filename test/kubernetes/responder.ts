/** Answers ARP and neighbour solicitations on a node for addresses that none of its devices has, as MetalLB's speaker does. */
import { type IpAddress, ipAddressFromBytes } from "../../src/core/flow/address.ts";
import { announcements, type Frame } from "../../src/host/dataplane/packets/announcement.ts";
import { discovery, etherTypes, frameOffsets } from "../../src/host/dataplane/packets/neighbour-question.ts";
import { buildIcmpv6Packet } from "../../src/host/dataplane/packets/packet.ts";
import { addressFamily, KernelSocket, messageFlag, socketType } from "../../src/host/kernel/libc.ts";
import { accept, drop, jump, load, socketFilter } from "../../src/host/kernel/netlink/socket-filter.ts";
import { packetAddress } from "../../src/host/kernel/sockets/frame-socket.ts";
import { within } from "../bench/cost/system-calls.ts";

export interface Device {
  readonly ifindex: number;
  readonly address: string;
}

const onlyIcmp = socketFilter([
  { code: load.byteAt, value: frameOffsets.nextHeader },
  { code: jump.equal, value: discovery.protocol, yes: "next", no: "drop" },
  accept,
  { ...drop, label: "drop" },
]);

export class Responder implements Disposable {
  readonly addresses = new Set<IpAddress>();
  readonly #device: Device;
  readonly #own: Buffer;
  readonly #arp: KernelSocket;
  readonly #icmp: KernelSocket;

  constructor(namespace: string, device: Device) {
    const open = () => new KernelSocket("packet socket", addressFamily.packet, socketType.raw, 0);
    this.#device = device;
    this.#own = Buffer.from(device.address.replaceAll(":", ""), "hex");
    this.#arp = within(namespace, open);
    this.#arp.bind(packetAddress(etherTypes[4], device.ifindex));
    this.#icmp = within(namespace, open);
    this.#icmp.attachFilter(onlyIcmp);
    this.#icmp.bind(packetAddress(etherTypes[6], device.ifindex));
  }

  announce(address: IpAddress): void {
    for (const frame of announcements(address, this.#device.address)) this.#send(frame);
  }

  /** Answers the questions that have arrived since the last call. */
  answer(): void {
    const frame = new Uint8Array(128);
    while (this.#arp.receive(frame, messageFlag.dontWait) !== "empty") this.#answerArp(frame);
    while (this.#icmp.receive(frame, messageFlag.dontWait) !== "empty") this.#answerSolicitation(frame);
  }

  [Symbol.dispose](): void {
    this.#arp[Symbol.dispose]();
    this.#icmp[Symbol.dispose]();
  }

  #answerArp(frame: Uint8Array): void {
    const arp = frame.subarray(frameOffsets.payload);
    const [sender, target] = [arp.subarray(8, 18), arp.subarray(24, 28)];
    if (arp[7] !== 1 || !this.addresses.has(ipAddressFromBytes(target))) return;
    const payload = Uint8Array.of(...arp.subarray(0, 7), 2, ...this.#own, ...target, ...sender);
    this.#send({ etherType: etherTypes[4], destination: senderOf(frame), payload });
  }

  #answerSolicitation(frame: Uint8Array): void {
    const target = frame.subarray(frameOffsets.icmp + 8, frameOffsets.icmp + 24);
    const [source, destination] = [ipAddressFromBytes(target), ipAddressFromBytes(frame.subarray(22, 38))];
    if (frame[frameOffsets.icmp] !== discovery.solicitation || !this.addresses.has(source)) return;
    const solicited = 0x40;
    const message = Uint8Array.of(discovery.advertisement, 0, 0, 0, solicited, 0, 0, 0, ...target, 2, 1, ...this.#own);
    const payload = buildIcmpv6Packet({ source, destination, timeToLive: 255 }, message);
    this.#send({ etherType: etherTypes[6], destination: senderOf(frame), payload });
  }

  #send({ etherType, destination, payload }: Frame): void {
    const frame = Uint8Array.of(...destination, ...this.#own, etherType >> 8, etherType & 0xff, ...payload);
    this.#arp.send(frame, packetAddress(etherType, this.#device.ifindex));
  }
}

const senderOf = (frame: Uint8Array): Uint8Array => frame.subarray(frameOffsets.source, frameOffsets.type);
