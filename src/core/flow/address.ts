/**
 * IP addresses and prefixes as text and as bytes.
 *
 * An {@link IpAddress} is always canonical (RFC 5952 for IPv6), so addresses can be compared as strings. Create one
 * with {@link parseIpAddress}, {@link ipAddressFromBytes} or {@link ipAddressFromWords}.
 */
import { isIPv4, isIPv6 } from "node:net";

declare const ipAddressBrand: unique symbol;
export type IpAddress = string & { readonly [ipAddressBrand]: true };

/** A network prefix. All host bits of `address` are zero. */
export interface Prefix {
  readonly address: IpAddress;
  readonly length: number;
}

export const addressFamilies = [4, 6] as const;
export type AddressFamily = (typeof addressFamilies)[number];

/** IPv6 addresses that are link-local (fe80::/10) or multicast (ff00::/8). Neighbour discovery uses them. */
export const linkScopes: readonly Prefix[] = [
  { address: "fe80::" as IpAddress, length: 10 },
  { address: "ff00::" as IpAddress, length: 8 },
];

/** Addresses are stored and sent as 16 bytes. IPv4 addresses are mapped to IPv6 (RFC 4291, section 2.5.5.2). */
export const mappedBytes = 16;

const mappedPrefix = [0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0xff, 0xff] as const;
/** The third of the four words of an IPv4-mapped address. */
const mappedWord = 0xffff;
const octetTexts = Array.from({ length: 256 }, (_, octet) => String(octet));
const [dot, digitZero, colon, letterA] = [0x2e, 0x30, 0x3a, 0x61];
/** The IPv6 address that is being converted. It is reused, because a target converts a million in a few seconds. */
const groups = new Uint16Array(8);
/** The address whose network is being computed. It is reused, because a list of instances checks every private address. */
const maskedWords = new Uint32Array(4);

export function parseIpAddress(text: string): IpAddress | undefined {
  if (isIPv4(text)) return text as IpAddress;
  if (!isIPv6(text) || text.includes("%")) return undefined;
  return ipAddressFromBytes(ipv6TextToBytes(text));
}

export function parsePrefix(text: string): Prefix | undefined {
  const slash = text.indexOf("/");
  const address = parseIpAddress(slash < 0 ? text : text.slice(0, slash));
  if (address === undefined) return undefined;
  const bits = familyOf(address) === 4 ? 32 : 128;
  const lengthText = slash < 0 ? String(bits) : text.slice(slash + 1);
  const length = Number(lengthText);
  if (!/^\d{1,3}$/.test(lengthText) || length > bits) return undefined;
  return { address: networkOf(address, length), length };
}

export function formatPrefix(prefix: Prefix): string {
  return `${prefix.address}/${prefix.length}`;
}

export function familyOf(address: IpAddress): AddressFamily {
  return address.includes(":") ? 6 : 4;
}

export function isIpv4Prefix(prefix: Prefix): boolean {
  return familyOf(prefix.address) === 4;
}

export function prefixesOf(family: AddressFamily, prefixes: readonly Prefix[]): readonly Prefix[] {
  return prefixes.filter(({ address }) => familyOf(address) === family);
}

export function isLinkScoped(address: IpAddress): boolean {
  return linkScopes.some((prefix) => prefixContains(prefix, address));
}

/** Private networks (RFC 1918, RFC 4193), and the shared one of RFC 6598. */
export const privateNetworks: readonly Prefix[] = [
  // Not parsed, because the first test of an IPv6 address compiles a large expression, which each command would wait for.
  { address: "10.0.0.0" as IpAddress, length: 8 },
  { address: "172.16.0.0" as IpAddress, length: 12 },
  { address: "192.168.0.0" as IpAddress, length: 16 },
  { address: "100.64.0.0" as IpAddress, length: 10 },
  { address: "fc00::" as IpAddress, length: 7 },
];

export function isPrivateAddress(address: IpAddress): boolean {
  return privateNetworks.some((network) => prefixContains(network, address));
}

export function prefixContains(prefix: Prefix, address: IpAddress): boolean {
  if (familyOf(prefix.address) !== familyOf(address)) return false;
  return networkOf(address, prefix.length) === prefix.address;
}

/** Leaves out prefixes that others contain. */
export function outermostPrefixes(prefixes: readonly Prefix[]): readonly Prefix[] {
  const isWithin = (inner: Prefix, outer: Prefix) =>
    outer.length < inner.length && prefixContains(outer, inner.address);
  const unique = [...new Map(prefixes.map((prefix) => [formatPrefix(prefix), prefix])).values()];
  return unique.filter((prefix) => !unique.some((other) => isWithin(prefix, other)));
}

/** Sorts IPv4 before IPv6, then numerically. Parses each address only once, which makes long lists fast. */
export function sortedIpAddresses(addresses: Iterable<IpAddress>): IpAddress[] {
  const read = Array.from(addresses, (address) => {
    const words = new Uint32Array(4);
    writeIpAddressWords(address, words);
    return { address, family: familyOf(address), words };
  });
  read.sort((a, b) => {
    if (a.family !== b.family) return a.family - b.family;
    for (let word = 0; word < 4; word++) {
      const difference = (a.words[word] ?? 0) - (b.words[word] ?? 0);
      if (difference !== 0) return difference;
    }
    return 0;
  });
  return read.map(({ address }) => address);
}

/** Returns the 16 bytes of an address, with IPv4 mapped to IPv6. */
export function ipAddressToBytes(address: IpAddress): Uint8Array {
  if (familyOf(address) === 6) return ipv6TextToBytes(address);
  return new Uint8Array([...mappedPrefix, ...address.split(".").map(Number)]);
}

/** Reads an address from 4 or 16 bytes. An IPv4-mapped address becomes IPv4 again. */
export function ipAddressFromBytes(bytes: Uint8Array): IpAddress {
  if (bytes.length === 4) return ipv4At(bytes, 0);
  if (bytes.length !== mappedBytes) throw new RangeError(`an IP address has 4 or 16 bytes, not ${bytes.length}`);
  if (mappedPrefix.every((byte, index) => bytes[index] === byte)) return ipv4At(bytes, 12);
  for (let i = 0; i < 8; i++) groups[i] = ((bytes[2 * i] ?? 0) << 8) | (bytes[2 * i + 1] ?? 0);
  return groupsText();
}

export function ipv4At(bytes: Uint8Array, at: number): IpAddress {
  return `${bytes[at]}.${bytes[at + 1]}.${bytes[at + 2]}.${bytes[at + 3]}` as IpAddress;
}

/** Writes the bytes of {@link ipAddressToBytes} as four big-endian words, for tables of many addresses. */
export function writeIpAddressWords(address: IpAddress, words: Uint32Array, at = 0): void {
  let octets = 0;
  let octet = 0;
  for (let index = 0; index < address.length; index++) {
    const code = address.charCodeAt(index);
    if (code === colon) {
      writeIpv6Words(address, words, at);
      return;
    }
    if (code !== dot) octet = 10 * octet + code - digitZero;
    else {
      octets = (octets << 8) | octet;
      octet = 0;
    }
  }
  words[at] = 0;
  words[at + 1] = 0;
  words[at + 2] = mappedWord;
  words[at + 3] = (octets << 8) | octet;
}

/** Reads an address written by {@link writeIpAddressWords}. */
export function ipAddressFromWords(words: Uint32Array, at = 0): IpAddress {
  const ipv4 = ipv4WordOf(words, at);
  if (ipv4 !== undefined) return ipv4Text(ipv4);
  for (let i = 0; i < 8; i++) groups[i] = (words[at + (i >> 1)] ?? 0) >>> (i % 2 === 0 ? 16 : 0);
  return groupsText();
}

/**
 * Returns the four octets of an IPv4 address written by {@link writeIpAddressWords}; undefined for an IPv6 address.
 */
export function ipv4WordOf(words: Uint32Array, at = 0): number | undefined {
  const isMapped = words[at] === 0 && words[at + 1] === 0 && words[at + 2] === mappedWord;
  return isMapped ? words[at + 3] : undefined;
}

/** Canonical text has only lower-case groups, and at most one "::". */
function writeIpv6Words(address: IpAddress, words: Uint32Array, at: number): void {
  groups.fill(0);
  let last = 0;
  let gap = -1;
  for (let index = 0; index < address.length; index++) {
    const code = address.charCodeAt(index);
    if (code !== colon) groups[last] = 16 * (groups[last] ?? 0) + code - (code < letterA ? digitZero : letterA - 10);
    else if (address.charCodeAt(index - 1) === colon) gap = last;
    else last++;
  }
  if (gap >= 0) groups.copyWithin(gap + 7 - last, gap, last + 1).fill(0, gap, gap + 7 - last);
  for (let word = 0; word < 4; word++) words[at + word] = ((groups[2 * word] ?? 0) << 16) | (groups[2 * word + 1] ?? 0);
}

function ipv4Text(word: number): IpAddress {
  const head = `${octetTexts[word >>> 24]}.${octetTexts[(word >>> 16) & 0xff]}.`;
  return `${head}${octetTexts[(word >>> 8) & 0xff]}.${octetTexts[word & 0xff]}` as IpAddress;
}

export function networkOf(address: IpAddress, length: number): IpAddress {
  writeIpAddressWords(address, maskedWords);
  const kept = length + (familyOf(address) === 4 ? 96 : 0);
  for (let index = 0; index < 4; index++) {
    const bits = Math.min(32, kept - 32 * index);
    maskedWords[index] = bits <= 0 ? 0 : (maskedWords[index] ?? 0) & (-1 << (32 - bits));
  }
  return ipAddressFromWords(maskedWords);
}

/** The text of {@link groups}. Abbreviates the longest run of two or more zero groups as "::" (RFC 5952, section 4.2). */
function groupsText(): IpAddress {
  let gap = -1;
  let gapLength = 1;
  for (let index = 0, zeros = 0; index < 8; index++) {
    zeros = groups[index] === 0 ? zeros + 1 : 0;
    if (zeros > gapLength) {
      gap = index + 1 - zeros;
      gapLength = zeros;
    }
  }
  const parts: string[] = gap === 0 ? [""] : [];
  for (let index = 0; index < 8; index += index === gap ? gapLength : 1)
    parts.push(index === gap ? "" : (groups[index] ?? 0).toString(16));
  if (gap + gapLength === 8) parts.push("");
  return parts.join(":") as IpAddress;
}

function ipv6TextToBytes(text: string): Uint8Array {
  const dotted = /^(.*:)(\d+\.\d+\.\d+\.\d+)$/.exec(text);
  const plain = dotted === null ? text : `${dotted[1]}${dottedToGroups(dotted[2] ?? "")}`;
  const [head = "", tail] = plain.split("::");
  const left = head === "" ? [] : head.split(":");
  const right = tail === undefined || tail === "" ? [] : tail.split(":");
  const zeros = tail === undefined ? 0 : 8 - left.length - right.length;
  const numbers = [...left, ...Array<string>(zeros).fill("0"), ...right].map((group) => Number.parseInt(group, 16));
  return Uint8Array.from(numbers.flatMap((group) => [group >> 8, group & 0xff]));
}

function dottedToGroups(dotted: string): string {
  const [a = 0, b = 0, c = 0, d = 0] = dotted.split(".").map(Number);
  return `${((a << 8) | b).toString(16)}:${((c << 8) | d).toString(16)}`;
}
