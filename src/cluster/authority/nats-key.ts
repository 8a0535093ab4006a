/**
 * Keys with which members prove to NATS who they are. Node.js computes with them, because the library does that in JavaScript.
 * A service that NATS refuses would then keep a processor busy with its attempts.
 */
import { createPrivateKey, createPublicKey, type KeyObject, randomBytes, sign } from "node:crypto";
import { type Authenticator, nkeys } from "nats";

export interface NatsKey {
  /** Secret. */
  readonly seed: string;
  readonly publicKey: string;
}

const keyBytes = 32;
/** The first bytes of a user's seed, and of a user's public key. */
const [seedPrefix, publicPrefix] = [[0x95, 0x00], [0xa0]];
/** What precedes the secret in an Ed25519 key (RFC 8410). */
const pkcs8Prefix = Buffer.from("302e020100300506032b657004220420", "hex");

export function createNatsKey(): NatsKey {
  return natsKeyOf(randomBytes(keyBytes));
}

/** The key that follows from 32 secret bytes. */
export function natsKeyOf(secret: Uint8Array): NatsKey {
  return { seed: encode([...seedPrefix, ...secret]), publicKey: publicKeyOf(privateKeyOf(secret)) };
}

/** Throws if the seed is invalid. */
export function publicKeyOfSeed(seed: string): string {
  return natsKeyOf(nkeys.fromSeed(Buffer.from(seed)).getRawSeed()).publicKey;
}

/** The result throws if the seed is invalid. */
export function authenticatorOf(seed: string): Authenticator {
  return (nonce) => {
    const key = privateKeyOf(nkeys.fromSeed(Buffer.from(seed)).getRawSeed());
    return { nkey: publicKeyOf(key), sig: nonce ? sign(null, Buffer.from(nonce), key).toString("base64") : "" };
  };
}

function privateKeyOf(secret: Uint8Array): KeyObject {
  return createPrivateKey({ key: Buffer.concat([pkcs8Prefix, secret]), format: "der", type: "pkcs8" });
}

function publicKeyOf(key: KeyObject): string {
  return encode([...publicPrefix, ...createPublicKey(key).export({ format: "der", type: "spki" }).subarray(-keyBytes)]);
}

function encode(body: readonly number[]): string {
  const checksum = crc16(body);
  return base32([...body, checksum & 0xff, checksum >> 8]);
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
