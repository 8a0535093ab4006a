/**
 * Asks a LAN for an address, and reads what other machines say (RFC 826, RFC 4861).
 *
 * A question has the host's own address as its sender, so it gets the answers that a client would get. A claim travels in the
 * padding of ARP, or in an option for experiments (RFC 4727). Other machines ignore both.
 */
import type { Question, Sighting } from "../../../core/failover/claim.ts";
import { familyOf, ipAddressFromBytes, ipAddressToBytes } from "../../../core/flow/address.ts";
import type { Frame } from "./announcement.ts";
import { buildIcmpv6Packet } from "./packet.ts";

export const etherTypes = { 4: 0x0806, 6: 0x86dd } as const;
export const discovery = { protocol: 58, solicitation: 135, advertisement: 136 } as const;
export const frameOffsets = { source: 6, type: 12, payload: 14, nextHeader: 20, hopLimit: 21, icmp: 54 } as const;

const arpHeader = [0, 1, 8, 0, 6, 4];
export const arpBytes = 28;
const messageBytes = 24;
const option = { sourceLink: 1, targetLink: 2 } as const;
/** Type and length of the option, and "btn". One byte for `holds`, two for the takeovers and eight for the generation follow. */
export const claimHeader = [253, 2, 0x62, 0x74, 0x6e];
const claimBytes = 16;
/** A second option, with "bn". Four bytes for the claimant follow. */
const claimantHeader = [253, 1, 0x62, 0x6e];
const claimantBytes = 8;
export const claimOffsets = { holds: 5, takeovers: 6, generation: 8, claimant: 20 } as const;
/** Where a claim begins in a solicitation. */
export const solicitationBytes = messageBytes + 8;
export const takeoversMax = 0xffff;

const bytesOf = (linkAddress: string): number[] => linkAddress.split(":").map((byte) => Number.parseInt(byte, 16));
const linkAddressAt = (bytes: Uint8Array, at: number): string =>
  Array.from(bytes.subarray(at, at + 6), (byte) => byte.toString(16).padStart(2, "0")).join(":");
const startsWith = (bytes: Uint8Array, start: readonly number[]): boolean =>
  start.every((byte, at) => bytes[at] === byte);

export function questionFrame({ address, hostAddress, to, claim }: Question, linkAddress: string): Frame {
  const own = bytesOf(linkAddress);
  const target = ipAddressToBytes(address);
  const ending = claim ? encodeClaim(claim) : [];
  if (familyOf(address) === 4) {
    const sender = [...own, ...ipAddressToBytes(hostAddress).subarray(12)];
    const payload = Uint8Array.of(
      ...arpHeader,
      0,
      1,
      ...sender,
      ...new Uint8Array(6),
      ...target.subarray(12),
      ...ending,
    );
    return { etherType: etherTypes[4], destination: Uint8Array.from(bytesOf(to ?? "ff:ff:ff:ff:ff:ff")), payload };
  }
  // Standbys are not in the solicited-node group of the address, so a claim goes to all nodes.
  const scope = claim ? [0, 0, 0, 0, 1] : [1, 0xff, ...target.subarray(13)];
  const group = Uint8Array.of(0xff, 2, ...new Uint8Array(9), ...scope);
  const options = [option.sourceLink, 1, ...own, ...ending];
  const message = Uint8Array.of(discovery.solicitation, ...new Uint8Array(7), ...target, ...options);
  const header = { source: hostAddress, destination: ipAddressFromBytes(group), timeToLive: 255 };
  const destination = Uint8Array.from(to === undefined ? [0x33, 0x33, ...group.subarray(12)] : bytesOf(to));
  return { etherType: etherTypes[6], destination, payload: buildIcmpv6Packet(header, message) };
}

/** `frame` begins with its Ethernet header. Undefined if it does not say who has an address. */
export function readSighting(frame: Uint8Array): Sighting | undefined {
  const isArp = startsWith(frame.subarray(frameOffsets.type), [8, 6, ...arpHeader]);
  return isArp ? readArp(frame.subarray(frameOffsets.payload)) : readDiscovery(frame);
}

function readArp(arp: Uint8Array): Sighting | undefined {
  if (arp.length < arpBytes) return undefined;
  const claim = arp[7] === 1 ? readClaim(arp.subarray(arpBytes)) : undefined;
  const at = claim === undefined ? 14 : 24;
  return { address: ipAddressFromBytes(arp.subarray(at, at + 4)), from: linkAddressAt(arp, 8), holds: true, ...claim };
}

function readDiscovery(frame: Uint8Array): Sighting | undefined {
  const message = frame.subarray(frameOffsets.icmp);
  if (message.length < messageBytes || frame[frameOffsets.hopLimit] !== 255) return undefined;
  const address = ipAddressFromBytes(message.subarray(8, messageBytes));
  const options = message.subarray(messageBytes);
  const hasLink = options.length >= 8 && Object.values(option).some((type) => startsWith(options, [type, 1]));
  const from = hasLink ? linkAddressAt(options, 2) : linkAddressAt(frame, frameOffsets.source);
  if (message[0] === discovery.advertisement) return { address, from, holds: true };
  const claim = message[0] === discovery.solicitation ? readClaim(options.subarray(8)) : undefined;
  return claim && { address, from, ...claim };
}

function encodeClaim({ holds, rank, claimant }: NonNullable<Question["claim"]>): Uint8Array {
  const bytes = new Uint8Array(claimBytes + claimantBytes);
  const view = new DataView(bytes.buffer);
  bytes.set([...claimHeader, Number(holds)]);
  view.setUint16(claimOffsets.takeovers, Math.min(rank.takeovers, takeoversMax));
  view.setBigUint64(claimOffsets.generation, rank.generation);
  if (claimant === undefined) return bytes.subarray(0, claimBytes);
  bytes.set(claimantHeader, claimBytes);
  view.setUint32(claimOffsets.claimant, claimant);
  return bytes;
}

function readClaim(bytes: Uint8Array): Question["claim"] {
  if (bytes.length < claimBytes || !startsWith(bytes, claimHeader)) return undefined;
  const view = new DataView(bytes.buffer, bytes.byteOffset);
  const isNamed = bytes.length >= claimBytes + claimantBytes && startsWith(bytes.subarray(claimBytes), claimantHeader);
  return {
    holds: bytes[claimOffsets.holds] === 1,
    rank: { takeovers: view.getUint16(claimOffsets.takeovers), generation: view.getBigUint64(claimOffsets.generation) },
    ...(isNamed && { claimant: view.getUint32(claimOffsets.claimant) }),
  };
}
