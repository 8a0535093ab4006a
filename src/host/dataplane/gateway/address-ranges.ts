/** Divides the addresses of a family into ranges, as a routing table does. */
import {
  type AddressFamily,
  familyOf,
  type IpAddress,
  ipAddressFromBytes,
  ipAddressToBytes,
  mappedBytes,
  type Prefix,
} from "../../../core/flow/address.ts";

/** Addresses as numbers of 128 bits. Both ends belong to the range. */
export interface AddressRange {
  readonly first: bigint;
  readonly last: bigint;
}

const bitsOf: Readonly<Record<AddressFamily, number>> = { 4: 32, 6: 128 };

export function rangeOf({ address, length }: Prefix): AddressRange {
  const hostMask = (1n << BigInt(bitsOf[familyOf(address)] - length)) - 1n;
  const number = numberOf(address);
  return { first: number & ~hostMask, last: number | hostMask };
}

/**
 * Gives each address the value of the first claim that contains it. Returns the sorted ranges of each value. Addresses
 * whose value is undefined are left out.
 */
export function divide<T>(claims: readonly (readonly [AddressRange, T | undefined])[]): Map<T, AddressRange[]> {
  const borders = [...new Set(claims.flatMap(([{ first, last }]) => [first, last + 1n]))].sort((a, b) => Number(a - b));
  const divided = new Map<T, AddressRange[]>();
  for (const [index, first] of borders.entries()) {
    const value = claims.find(([range]) => range.first <= first && first <= range.last)?.[1];
    if (value === undefined) continue;
    const ranges = divided.get(value) ?? [];
    const joined = ranges.at(-1)?.last === first - 1n ? ranges.pop() : undefined;
    ranges.push({ first: joined?.first ?? first, last: (borders[index + 1] ?? 0n) - 1n });
    divided.set(value, ranges);
  }
  return divided;
}

/** The same addresses in sorted ranges that do not touch each other. */
export function united(ranges: readonly AddressRange[]): readonly AddressRange[] {
  return divide(ranges.map((range) => [range, true] as const)).get(true) ?? [];
}

export function overlap(left: AddressRange, right: AddressRange): AddressRange[] {
  const first = left.first > right.first ? left.first : right.first;
  const last = left.last < right.last ? left.last : right.last;
  return first <= last ? [{ first, last }] : [];
}

export function rangesContain(ranges: readonly AddressRange[], address: IpAddress): boolean {
  const number = numberOf(address);
  return ranges.some(({ first, last }) => first <= number && number <= last);
}

export function addressCount(ranges: readonly AddressRange[]): bigint {
  return ranges.reduce((sum, { first, last }) => sum + last - first + 1n, 0n);
}

/** As a set of nftables. */
export function formatRanges(ranges: readonly AddressRange[]): string {
  const texts = ranges.map(({ first, last }) => [...new Set([first, last])].map(addressOf).join("-"));
  return `{ ${texts.join(", ")} }`;
}

function numberOf(address: IpAddress): bigint {
  const bytes = ipAddressToBytes(address);
  const view = new DataView(bytes.buffer, bytes.byteOffset);
  return (view.getBigUint64(0) << 64n) | view.getBigUint64(8);
}

function addressOf(number: bigint): IpAddress {
  const view = new DataView(new ArrayBuffer(mappedBytes));
  view.setBigUint64(0, number >> 64n);
  view.setBigUint64(8, BigInt.asUintN(64, number));
  return ipAddressFromBytes(new Uint8Array(view.buffer));
}
