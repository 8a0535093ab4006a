/**
 * The keys of a cluster, for AES-256-GCM. The first key encrypts, all keys decrypt. To replace a key, finish each step
 * on all members before the next one: add the new key, move it to the front, remove the old key.
 */
import { createCipheriv, createDecipheriv, randomBytes } from "node:crypto";
import type { Result } from "../../../core/api/result.ts";

export const keyBytes = 32;

/** Replacing a key needs two. More cost time, because each key is tried on packets that none of them encrypted. */
export const keysMax = 4;
const keyPattern = /^[A-Za-z0-9+/]{43}=$/;
const nonceBytes = 12;
const tagBytes = 16;

/** Number of bytes that encryption adds. */
export const sealBytes = nonceBytes + tagBytes;
const algorithm = "aes-256-gcm";

/** Accepts only canonical base64 of {@link keyBytes} bytes. Node's decoder would skip invalid characters. */
export function isKey(text: string): boolean {
  return keyPattern.test(text) && Buffer.from(text, "base64").toString("base64") === text;
}

export class Keyring {
  readonly #keys: readonly Buffer[];

  private constructor(keys: readonly Buffer[]) {
    this.#keys = keys;
  }

  /** Each key is base64 of 32 bytes. The first one encrypts. */
  static parse(keys: readonly string[]): Result<Keyring, string> {
    if (keys.length === 0 || keys.length > keysMax)
      return { ok: false, error: `expected 1 to ${keysMax} keys, found ${keys.length}` };
    const bad = keys.findIndex((key) => !isKey(key));
    if (bad >= 0)
      return {
        ok: false,
        error: `key ${bad + 1} is not base64 of ${keyBytes} bytes: make one with  openssl rand -base64 32`,
      };
    return { ok: true, value: new Keyring(keys.map((key) => Buffer.from(key, "base64"))) };
  }

  /** `context` is authenticated but not encrypted. */
  seal(plain: Uint8Array, context: Uint8Array): Buffer {
    const nonce = randomBytes(nonceBytes);
    const cipher = createCipheriv(algorithm, this.#keys[0] as Buffer, nonce);
    cipher.setAAD(context);
    return Buffer.concat([nonce, cipher.update(plain), cipher.final(), cipher.getAuthTag()]);
  }

  /** Returns undefined if the content was altered or encrypted with an unknown key. */
  open(sealed: Uint8Array, context: Uint8Array): Buffer | undefined {
    if (sealed.length < sealBytes) return undefined;
    for (const key of this.#keys) {
      const decipher = createDecipheriv(algorithm, key, sealed.subarray(0, nonceBytes));
      decipher.setAAD(context);
      decipher.setAuthTag(sealed.subarray(sealed.length - tagBytes));
      const plain = decipher.update(sealed.subarray(nonceBytes, sealed.length - tagBytes));
      try {
        return Buffer.concat([plain, decipher.final()]);
      } catch {
        /* Altered, or encrypted with another key: `final` can only throw. */
      }
    }
    return undefined;
  }
}
