import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import {
  formatPrefix,
  type IpAddress,
  ipAddressFromBytes,
  ipAddressFromWords,
  ipAddressToBytes,
  isIpv4Prefix,
  isLinkScoped,
  isPrivateAddress,
  outermostPrefixes,
  parseIpAddress,
  parsePrefix,
  prefixContains,
  prefixesOf,
  sortedIpAddresses,
  writeIpAddressWords,
} from "../../../../src/core/flow/address.ts";

function ip(text: string): IpAddress {
  const address = parseIpAddress(text);
  if (address === undefined) throw new RangeError(`not an address: ${text}`);
  return address;
}

describe("IP addresses", () => {
  test.each([
    ["203.0.113.10", "203.0.113.10"],
    ["2001:DB8:0:0:0:0:0:1", "2001:db8::1"],
    ["2001:db8:0:1:1:1:1:1", "2001:db8:0:1:1:1:1:1"],
    ["2001:0:0:1:0:0:0:1", "2001:0:0:1::1"],
    ["::", "::"],
    ["::ffff:203.0.113.10", "203.0.113.10"],
    ["64:ff9b::203.0.113.10", "64:ff9b::cb00:710a"],
  ])("%s is normalized to %s (RFC 5952)", (text, canonical) => {
    expect(parseIpAddress(text)).toBe(canonical);
  });

  test.each(["", "203.0.113", "203.0.113.256", "fe80::1%eth0", "2001:db8:::1", "localhost", "203.0.113.10/32"])(
    "%s is rejected",
    (text) => {
      expect(parseIpAddress(text)).toBeUndefined();
    },
  );

  test("are unchanged after conversion to bytes and back", async () => {
    await fc.assert(
      fc.property(fc.oneof(fc.ipV4(), fc.ipV6()), (text) => {
        const address = ip(text);
        expect(ipAddressFromBytes(ipAddressToBytes(address))).toBe(address);
        expect(parseIpAddress(address)).toBe(address);
      }),
    );
  });

  test("can only be read from 4 or 16 bytes", () => {
    expect(() => ipAddressFromBytes(new Uint8Array(5))).toThrow(/4 or 16 bytes, not 5/);
  });

  test("sort numerically, IPv4 before IPv6", () => {
    const sorted = sortedIpAddresses(["2001:db8::1", "203.0.113.10", "203.0.113.9", "::1"].map(ip));
    expect(sorted).toEqual(["203.0.113.9", "203.0.113.10", "::1", "2001:db8::1"]);
  });
});

describe("prefixes", () => {
  test.each([
    ["10.77.0.5/24", "10.77.0.0/24"],
    ["0.0.0.0/0", "0.0.0.0/0"],
    ["10.77.0.5", "10.77.0.5/32"],
    ["fd77::1:5/64", "fd77::/64"],
    ["10.255.255.255/9", "10.128.0.0/9"],
  ])("%s is normalized to %s", (text, canonical) => {
    const prefix = parsePrefix(text);
    expect(prefix === undefined ? undefined : formatPrefix(prefix)).toBe(canonical);
  });

  test.each(["10.0.0.0/33", "fd77::/129", "10.0.0.0/", "10.0.0.0/x", "10.0.0.0/-1", "/24"])(
    "%s is rejected",
    (text) => {
      expect(parsePrefix(text)).toBeUndefined();
    },
  );

  test.each([
    ["10.77.0.0/24", "10.77.0.255", true],
    ["10.77.0.0/24", "10.77.1.0", false],
    ["0.0.0.0/0", "203.0.113.10", true],
    ["0.0.0.0/0", "2001:db8::1", false],
    ["fd77::/64", "fd77::ffff", true],
  ])("%s contains %s: %s", (text, address, contained) => {
    const prefix = parsePrefix(text);
    expect(prefix !== undefined && prefixContains(prefix, ip(address))).toBe(contained);
  });
});

test("IPv6 addresses with zeros in any groups have the text that URLs give them, and are read back", () => {
  const values = [0x2001, 0xdb8, 0xa, 0xf0, 0x9, 0xfffe, 0x100, 0xabcd];
  for (let zeros = 0; zeros < 256; zeros++) {
    const groups = values.map((value, index) => ((zeros >> index) & 1 ? 0 : value));
    const words = Uint32Array.from([0, 2, 4, 6], (at) => (groups[at] ?? 0) * 0x10000 + (groups[at + 1] ?? 0));
    const address = ipAddressFromWords(words);
    expect(`[${address}]`).toBe(new URL(`http://[${groups.map((group) => group.toString(16)).join(":")}]`).hostname);
    const read = new Uint32Array(4);
    writeIpAddressWords(address, read);
    expect(read).toEqual(words);
  }
});

test("an address is private or link-scoped if one such network has it", () => {
  const addresses = ["172.31.0.1", "172.32.0.1", "fd00::1", "fe80::1", "ff02::1"].map(ip);
  expect(addresses.filter(isPrivateAddress)).toEqual(["172.31.0.1", "fd00::1"]);
  expect(addresses.filter(isLinkScoped)).toEqual(["fe80::1", "ff02::1"]);
});

test("the outermost prefixes are those that no other of their family contains", () => {
  const texts = ["10.0.0.0/16", "10.0.0.0/8", "10.0.0.0/8", "192.0.2.0/24", "::/0"];
  const outermost = outermostPrefixes(texts.flatMap((text) => parsePrefix(text) ?? []));
  expect(outermost.filter(isIpv4Prefix).map(formatPrefix)).toEqual(["10.0.0.0/8", "192.0.2.0/24"]);
  expect(prefixesOf(6, outermost).map(formatPrefix)).toEqual(["::/0"]);
});

test.each(["1::ffff:102:304", "::1:0:ffff:102:304"])("%s only ends like a mapped IPv4 address", (text) => {
  const words = new Uint32Array(4);
  writeIpAddressWords(ip(text), words);
  expect(ipAddressFromWords(words)).toBe(text);
});
