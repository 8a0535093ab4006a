/** Reading keepalived's configuration. The system test floating-import.test.ts compares it with keepalived itself. */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, it } from "vitest";
import { choosePeers } from "../../../services/cli/floating/peer-list.ts";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import { readKeepalived } from "../../../src/floating/keepalived/host-source.ts";

const directory = mkdtempSync(join(tmpdir(), "baton-keepalived-"));
const file = join(directory, "main.conf");
afterAll(() => rmSync(directory, { recursive: true }));

const instance = (addresses: string, more = "") =>
  `vrrp_instance a {\nvirtual_ipaddress {\n${addresses}\n}\n${more}\n}\n`;
const one = instance("10.0.1.1");

function read(text: string | Buffer) {
  writeFileSync(file, text);
  return readKeepalived([{ file, configId: "lb1" }]);
}

it.each([
  ["Windows' encoding", Buffer.from(`\ufeff${one.replaceAll("\n", "\r\n")}`, "utf16le"), [1]],
  ["braces anywhere", "vrrp_instance a\n{ virtual_ipaddress{10.0.1.1}}", [1]],
  ["comments and quotes", instance('10.0.1.1#x\n! 10.0.1.9 }\n"10.0.1.2"', 'notify "a } # b"'), [1, 2]],
  ["options", instance("brd 10.0.1.255 10.0.1.1/24 dev eth0 label eth0:1"), [1]],
  ["other blocks", `static_ipaddress {\n10.0.1.9\n}\n${one}virtual_server 10.0.1.8 80 {\n}`, [1]],
  ["an address twice", one + one, [1]],
  ["a parameter that changes", instance(`$A=10.0.1.\${B}\n$B=1\n$A\n@lb1 $B=2\n@^lb1 $B=3\n\${A}/32`), [1, 2]],
  ["sequences", instance("~SEQ(A, 2) 10.0.1.$A\n~SEQx(B, 0x12, -2, 020) 10.0.1.$B"), [1, 2, 12, 10]],
  ["lists", instance(`~LST({A, B}, {1, 2}, {1, 3}) ~LST(C, 4, 5) 10.0.\${A}.\${B}$C`), [24, 25, 34, 35]],
])("reads %s", (_, text, hosts) => {
  expect(read(text)).toMatchObject({
    addresses: hosts.map((host) => ({ address: `10.0.1.${host}` })),
    faults: [],
    warnings: [],
  });
});

it.each([
  ["faults", instance("$VIP"), 3, '"$VIP"'],
  ["faults", instance("{{ vip }}"), 3, '"{{ vip }}"'],
  ["faults", instance("10.0.1.1 10.0.1.2"), 3, "one IP address"],
  ["faults", instance("10.0.1.1", "unicast_peer { lb2 }"), 5, '"lb2"'],
  ["faults", `global_defs {\n${one}`, 2, "wrong block"],
  ["faults", "include *.conf\ninclude *.conf", 1, "nested"],
  ["faults", "$A=$A $A\n$A", 2, "characters"],
  ["faults", "~SEQ(A, 1, 0, 2) x", 1, "~SEQ"],
  ["faults", "~SEQ(A, 99999999999)", 1, "characters"],
  ["warnings", "include other.conf", 1, "no file"],
  ["warnings", instance("fe80::1"), 3, "link-local"],
  ["warnings", one.slice(0, -2), 1, "no closing"],
] as const)("names the line among the %s of %j", (kind, text, line, words) => {
  expect(read(text)[kind]).toEqual([{ place: `${file}:${line}`, text: expect.stringContaining(words) }]);
});

it.each([
  ["a long parameter in many lines", `$A=${"x ".repeat(30_000)}\n~SEQ(i,1,400000) $A $i`],
  ["a long parameter many times in a line", `$A=${"x".repeat(500_000)}\n${"$A ".repeat(10_000)}`],
  ["a line of 20 MB", "x".repeat(20_000_000)],
  ["a line just within the limit", "x".repeat(3_999_000)],
])("stops at one limit with %s", (_, text) => {
  expect(read(text).faults).toMatchObject([{ text: expect.stringContaining("more than 4000000 characters") }]);
});

it("reads 2,550 addresses", () => {
  expect(read(instance(`~SEQ(A, 10) ~SEQ(B, 255) 10.0.\${A}.$B`)).addresses).toHaveLength(2_550);
});

it("refuses a peer's name that has two addresses, or lacks the family that other names have", () => {
  const host = (name: string, ...addresses: string[]) => ({ name, addresses: addresses as IpAddress[] });
  const hosts = [host("lb2", "10.0.1.12", "2001:db8::12"), host("lb3", "10.0.1.13", "10.0.2.13")];
  expect(() => choosePeers(hosts, 4, [])).toThrow("lb3 needs one IPv4 address, but has 10.0.1.13 and 10.0.2.13");
  expect(() => choosePeers(hosts, 6, [])).toThrow("lb3 needs one IPv6 address, but has none");
});
