/**
 * A set of prefixes that can be queried for every connection event.
 *
 * It compares an IPv4 address as one number, and an IPv6 address as four.
 */
import { familyOf, type IpAddress, type Prefix, writeIpAddressWords } from "./address.ts";

interface WordRange {
  readonly network: number;
  readonly mask: number;
}

/** Sharing it is safe because its use is synchronous. */
const words = new Uint32Array(4);

export class PrefixSet {
  readonly #ipv4: readonly WordRange[];
  readonly #ipv6: readonly (readonly WordRange[])[];

  constructor(prefixes: readonly Prefix[]) {
    this.#ipv4 = prefixes.filter((prefix) => familyOf(prefix.address) === 4).map(toIpv4Range);
    this.#ipv6 = prefixes.filter((prefix) => familyOf(prefix.address) === 6).map(toIpv6Ranges);
  }

  contains(address: IpAddress): boolean {
    if (familyOf(address) === 6) {
      writeIpAddressWords(address, words);
      return this.#ipv6.some((ranges) =>
        ranges.every(({ network, mask }, at) => ((words[at] ?? 0) & mask) === network),
      );
    }
    const number = ipv4ToNumber(address);
    for (const range of this.#ipv4) if ((number & range.mask) === range.network) return true;
    return false;
  }
}

function toIpv4Range({ address, length }: Prefix): WordRange {
  return rangeOf(ipv4ToNumber(address), length);
}

/** Each address of a host has sets of its own, with mostly the same prefixes. */
const ipv6Ranges = new WeakMap<Prefix, readonly WordRange[]>();

function toIpv6Ranges(prefix: Prefix): readonly WordRange[] {
  const known = ipv6Ranges.get(prefix);
  if (known !== undefined) return known;
  writeIpAddressWords(prefix.address, words);
  const ranges = Array.from(words, (word, at) => rangeOf(word, Math.min(32, prefix.length - 32 * at)));
  ipv6Ranges.set(prefix, ranges);
  return ranges;
}

function rangeOf(word: number, bits: number): WordRange {
  // A shift by 32 is a shift by 0 in JavaScript, so the empty mask needs its own case.
  const mask = bits <= 0 ? 0 : -1 << (32 - bits);
  return { network: word & mask, mask };
}

/** Returns a signed 32-bit number, like the bitwise operators. */
function ipv4ToNumber(address: IpAddress): number {
  let number = 0;
  let part = 0;
  for (let index = 0; index < address.length; index++) {
    const code = address.charCodeAt(index);
    if (code === dot) {
      number = (number << 8) | part;
      part = 0;
    } else {
      part = part * 10 + (code - zero);
    }
  }
  return (number << 8) | part;
}

const dot = ".".charCodeAt(0);
const zero = "0".charCodeAt(0);
