/**
 * Digests for comparing two flow tables without comparing their content: the number of keys and the exclusive-or of the
 * key hashes. The hash of a key is the 64-bit FNV-1a of its `flowKeyText`. It is kept in two halves, because a bigint
 * for each flow is slow.
 */
import { type IpAddress, ipAddressFromWords, ipv4WordOf } from "./address.ts";
import type { FlowKey, Protocol } from "./flow.ts";
import { portsAt, protocolAt } from "./flow-words.ts";

const offsetBasis = { high: 0xcbf29ce4, low: 0x84222325 };
/** The prime of 64-bit FNV-1a is 2⁴⁰ plus this value. */
const primeLow = 0x1b3;

export interface Digest {
  readonly flows: number;
  readonly keyXor: bigint;
}

export class KeyDigest implements Digest {
  #flows = 0;
  #high = 0;
  #low = 0;

  get flows(): number {
    return this.#flows;
  }

  get keyXor(): bigint {
    return (BigInt(this.#high >>> 0) << 32n) | BigInt(this.#low >>> 0);
  }

  add(key: FlowKey): void {
    this.#flows++;
    this.#toggle(hashOf(key));
  }

  remove(key: FlowKey): void {
    this.#flows--;
    this.#toggle(hashOf(key));
  }

  /** Adds the packed key at offset `at` of `words`. */
  addWords(address: IpAddress, words: Uint32Array, at: number): void {
    this.#flows++;
    this.#toggle(hashOfWords(address, words, at));
  }

  removeWords(address: IpAddress, words: Uint32Array, at: number): void {
    this.#flows--;
    this.#toggle(hashOfWords(address, words, at));
  }

  /** Adds a key by its hash. */
  addHash(hash: Fnv1a): void {
    this.#flows++;
    this.#toggle(hash);
  }

  removeHash(hash: Fnv1a): void {
    this.#flows--;
    this.#toggle(hash);
  }

  /** Adds the keys of another digest. The two must not have any key in common. */
  merge(other: KeyDigest): void {
    this.#flows += other.#flows;
    this.#high ^= other.#high;
    this.#low ^= other.#low;
  }

  #toggle({ high, low }: Fnv1a): void {
    this.#high ^= high;
    this.#low ^= low;
  }
}

/** Number of slots into which the flows of an address are divided. All flows of a slot are in the same bucket. */
export const slots = 64;

export function slotOf(key: FlowKey): number {
  return slotOfHash(hashOf(key));
}

/** Returns the slot of the packed key at offset `at` of `words`. */
export function slotOfWords(address: IpAddress, words: Uint32Array, at: number): number {
  return slotOfHash(hashOfWords(address, words, at));
}

/** Folds the hash, because the lowest bits of an FNV-1a hash depend on only a few bits of the text. */
function slotOfHash({ high, low }: Fnv1a): number {
  const folded = high ^ low ^ (high >>> 15) ^ (low >>> 15);
  return (folded ^ (folded >>> 6)) & (slots - 1);
}

/** Keeps a digest for each slot, so that the digest of any selection of slots can be computed. */
export class SlotDigests {
  readonly #slots: (KeyDigest | undefined)[] = new Array(slots).fill(undefined);

  add(key: FlowKey): void {
    const found = hashOf(key);
    const slot = slotOfHash(found);
    let digest = this.#slots[slot];
    if (digest === undefined) {
      digest = new KeyDigest();
      this.#slots[slot] = digest;
    }
    digest.addHash(found);
  }

  remove(key: FlowKey): void {
    const found = hashOf(key);
    this.#slots[slotOfHash(found)]?.removeHash(found);
  }

  /** Returns the combined digest of the selected slots. */
  sum(isWanted: (slot: number) => boolean): KeyDigest {
    const sum = new KeyDigest();
    for (const [slot, digest] of this.#slots.entries()) if (digest !== undefined && isWanted(slot)) sum.merge(digest);
    return sum;
  }
}

function hashOf({ protocol, address, port, peer, peerPort }: FlowKey): Fnv1a {
  begin(protocol, address, port);
  hash.take(peer);
  hash.take(" ");
  hash.take(String(peerPort));
  return hash;
}

function hashOfWords(address: IpAddress, words: Uint32Array, at: number): Fnv1a {
  const ports = words[at + portsAt] ?? 0;
  begin(protocolAt(words, at), address, ports & 0xffff);
  const peer = ipv4WordOf(words, at);
  if (peer === undefined) {
    hash.take(ipAddressFromWords(words, at));
    hash.take(" ");
  } else {
    hash.take(octetsBefore.dot[peer >>> 24] ?? "");
    hash.take(octetsBefore.dot[(peer >>> 16) & 0xff] ?? "");
    hash.take(octetsBefore.dot[(peer >>> 8) & 0xff] ?? "");
    hash.take(octetsBefore.space[peer & 0xff] ?? "");
  }
  hash.takeNumber(ports >>> 16);
  return hash;
}

/**
 * Hashes the first three parts of the `flowKeyText`. The result is cached, because most flows share these parts with
 * the flow before them.
 */
function begin(protocol: Protocol, address: IpAddress, port: number): void {
  if (port !== begun.port || address !== begun.address || protocol !== begun.protocol) {
    begun.hash.begin(offsetBasis);
    begun.hash.take(`${protocol} ${address} ${port} `);
    begun.protocol = protocol;
    begun.address = address;
    begun.port = port;
  }
  hash.begin(begun.hash);
}

class Fnv1a {
  high = 0;
  low = 0;

  begin({ high, low }: { readonly high: number; readonly low: number }): void {
    this.high = high | 0;
    this.low = low | 0;
  }

  /**
   * Multiplies 16 bits at a time, so that all products are small integers, which are several times faster than other
   * numbers.
   */
  take(text: string): void {
    let { high, low } = this;
    for (let index = 0; index < text.length; index++) {
      low ^= text.charCodeAt(index);
      const lower = (low & 0xffff) * primeLow;
      const upper = (low >>> 16) * primeLow + (lower >>> 16);
      high = (Math.imul(high, primeLow) + (upper >>> 16) + (low << 8)) | 0;
      low = (upper << 16) | (lower & 0xffff);
    }
    this.high = high;
    this.low = low;
  }

  /** Hashes the decimal text of a number below 100,000. */
  takeNumber(value: number): void {
    if (value >= 10_000) this.take(digits[(value / 10_000) | 0] ?? "");
    if (value >= 1_000) this.take(digits[((value / 1_000) | 0) % 10] ?? "");
    if (value >= 100) this.take(digits[((value / 100) | 0) % 10] ?? "");
    if (value >= 10) this.take(digits[((value / 10) | 0) % 10] ?? "");
    this.take(digits[value % 10] ?? "");
  }
}

const digits = "0123456789";
const hash = new Fnv1a();
const begun: { readonly hash: Fnv1a; protocol: Protocol; address: IpAddress | undefined; port: number } = {
  hash: new Fnv1a(),
  protocol: "tcp",
  address: undefined,
  port: 0,
};
/** The text of every octet, followed by a dot or a space. */
const octetsBefore = {
  dot: Array.from({ length: 256 }, (_, octet) => `${octet}.`),
  space: Array.from({ length: 256 }, (_, octet) => `${octet} `),
};

export function isSameDigest(one: Digest, other: Digest): boolean {
  return one.flows === other.flows && one.keyXor === other.keyXor;
}
