/** Frames that tell all neighbours where an address is now: gratuitous ARP (RFC 5227) and its IPv6 form (RFC 4861, 7.2.6). */
import { familyOf, type IpAddress, ipAddressToBytes } from "../../../core/flow/address.ts";
import { buildIcmpv6Packet } from "./packet.ts";

export interface Frame {
  readonly etherType: number;
  /** Link-layer address. */
  readonly destination: Uint8Array;
  readonly payload: Uint8Array;
}

const allNodes = "ff02::1" as IpAddress;
const arpOperations = { request: 1, reply: 2 } as const;

/** @param linkAddress "aa:bb:cc:dd:ee:ff" */
export function announcements(address: IpAddress, linkAddress: string): Frame[] {
  const own = linkAddress.split(":").map((byte) => Number.parseInt(byte, 16));
  const bytes = ipAddressToBytes(address);
  if (familyOf(address) === 6) {
    const advertisement = 136;
    const override = 0x20;
    const targetLinkAddress = 2;
    const message = Uint8Array.of(advertisement, 0, 0, 0, override, 0, 0, 0, ...bytes, targetLinkAddress, 1, ...own);
    const payload = buildIcmpv6Packet({ source: address, destination: allNodes, timeToLive: 255 }, message);
    return [{ etherType: 0x86dd, destination: Uint8Array.of(0x33, 0x33, 0, 0, 0, 1), payload }];
  }
  const ip = bytes.subarray(12);
  // Some devices take only requests, and some only replies.
  return Object.values(arpOperations).map((operation) => {
    const target = operation === arpOperations.reply ? own : own.map(() => 0);
    const payload = Uint8Array.of(0, 1, 8, 0, 6, 4, 0, operation, ...own, ...ip, ...target, ...ip);
    return { etherType: 0x0806, destination: new Uint8Array(6).fill(0xff), payload };
  });
}
