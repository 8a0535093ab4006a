/** Keys with which members prove to NATS who they are. */
import { nkeys } from "nats";

export interface NatsKey {
  /** Secret. */
  readonly seed: string;
  readonly publicKey: string;
}

export function createNatsKey(): NatsKey {
  const pair = nkeys.createUser();
  return { seed: Buffer.from(pair.getSeed()).toString(), publicKey: pair.getPublicKey() };
}

/** The first two bytes of a user's seed. */
const seedPrefix = [0x95, 0x00];

/** The key that follows from 32 secret bytes. The library only makes random ones. */
export function natsKeyOf(secret: Uint8Array): NatsKey {
  const body = [...seedPrefix, ...secret];
  const checksum = crc16(body);
  const seed = base32([...body, checksum & 0xff, checksum >> 8]);
  return { seed, publicKey: nkeys.fromSeed(Buffer.from(seed)).getPublicKey() };
}

/** The variant of XMODEM. */
function crc16(bytes: readonly number[]): number {
  let crc = 0;
  for (const byte of bytes) {
    crc ^= byte << 8;
    for (let bit = 0; bit < 8; bit++) crc = ((crc << 1) ^ (crc & 0x8000 ? 0x1021 : 0)) & 0xffff;
  }
  return crc;
}

/** RFC 4648, without padding. */
function base32(bytes: readonly number[]): string {
  const bits = bytes.map((byte) => byte.toString(2).padStart(8, "0")).join("");
  return bits.replace(/.{1,5}/g, (group) =>
    "ABCDEFGHIJKLMNOPQRSTUVWXYZ234567".charAt(Number.parseInt(group.padEnd(5, "0"), 2)),
  );
}
