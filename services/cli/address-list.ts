/** The argument of commands that take several addresses, and ranges such as 10.0.1.100-10.0.1.150. */
import { InvalidArgumentError } from "commander";
import { formatCount } from "../../src/core/api/units.ts";
import {
  familyOf,
  type IpAddress,
  ipAddressFromBytes,
  ipAddressToBytes,
  parseIpAddress,
  sortedIpAddresses,
} from "../../src/core/flow/address.ts";
import { addressArgument, withoutPrefixLength } from "./command.ts";

/** A typing error in a range must not add millions of addresses. */
const addressesMax = 4_096;

/** Keeps the order, and takes a repeated address once. */
export function addressListArgument(text: string, earlier: readonly IpAddress[] = []): readonly IpAddress[] {
  const words = wordsOf(text);
  const all = new Set(earlier);
  for (const word of words.length === 0 ? [text] : words) {
    for (const address of word.includes("-") ? rangeOf(word) : [addressArgument(word)]) all.add(address);
    expectWithinLimit(all.size);
  }
  return [...all];
}

/** The addresses that these arguments give by ranges, and not one by one. */
export function addressesInRanges(texts: readonly string[]): IpAddress[] {
  return [...new Set(texts.flatMap(wordsOf).flatMap((word) => (word.includes("-") ? rangeOf(word) : [])))];
}

/** The fewest arguments that give exactly these addresses. */
export function asRanges(addresses: Iterable<IpAddress>): string[] {
  const ranges: { readonly first: IpAddress; last: IpAddress }[] = [];
  for (const address of sortedIpAddresses(addresses)) {
    const range = ranges.at(-1);
    if (range !== undefined && numberOf(range.last) + 1n === numberOf(address)) range.last = address;
    else ranges.push({ first: address, last: address });
  }
  return ranges.map(({ first, last }) => (first === last ? first : `${first}-${last}`));
}

function wordsOf(text: string): string[] {
  return text.split(/[\s,]+/).filter((word) => word !== "");
}

function rangeOf(text: string): IpAddress[] {
  const [first, last, ...more] = text.split("-").map(endOf);
  if (first === undefined || last === undefined || more.length > 0 || familyOf(first) !== familyOf(last))
    throw new InvalidArgumentError(
      "Expected a range of two whole addresses of one family, like 10.0.1.100-10.0.1.150.",
    );
  const count = numberOf(last) - numberOf(first) + 1n;
  if (count < 1n) throw new InvalidArgumentError(`Expected the lower address first, as in ${last}-${first}.`);
  expectWithinLimit(count);
  const digits = 2 * ipAddressToBytes(first).length;
  const start = numberOf(first);
  return Array.from({ length: Number(count) }, (_, index) =>
    ipAddressFromBytes(Buffer.from((start + BigInt(index)).toString(16).padStart(digits, "0"), "hex")),
  );
}

function endOf(text: string): IpAddress | undefined {
  return parseIpAddress(withoutPrefixLength(text));
}

function numberOf(address: IpAddress): bigint {
  return BigInt(`0x${Buffer.from(ipAddressToBytes(address)).toString("hex")}`);
}

function expectWithinLimit(count: number | bigint): void {
  if (count > addressesMax)
    throw new InvalidArgumentError(
      `Expected at most ${formatCount(addressesMax)} addresses in one command, not ${formatCount(count)}.`,
    );
}
