import { expect, it } from "vitest";
import { areSamePorts, isSelected, parsePort, sortedPorts } from "../../../../src/core/flow/port.ts";
import {
  complementOf,
  formatInterval,
  intervalsOf,
  type PortRange,
  parsePortRange,
  portsOutside,
} from "../../../../src/core/flow/port-range.ts";

it("a port has a protocol, and a number from 1 to 65535", () => {
  expect([" TCP/1 ", "65535/udp"].map(parsePort)).toEqual(["tcp/1", "udp/65535"]);
  for (const text of ["tcp/0", "tcp/65536", "80", "xtcp/80", "tcp/80x"]) expect(parsePort(text)).toBeUndefined();
});

it("a range ascends, and may lack the protocol", () => {
  expect([" 80 ", "80-80", "5-10/udp", "tcp/5-10"].map(parsePortRange)).toEqual(["80", "80", "udp/5-10", "tcp/5-10"]);
  for (const text of ["", "6-5", "0-5", "5-65536", "1-2-3", "sctp/5"]) expect(parsePortRange(text)).toBeUndefined();
});

it("lists of ports are sorted by protocol and number, and compared whole", () => {
  expect(sortedPorts(["tcp/443", "udp/53", "tcp/80", "udp/7", "tcp/80"])).toEqual([
    "tcp/80",
    "tcp/443",
    "udp/7",
    "udp/53",
  ]);
  expect([areSamePorts(undefined, []), areSamePorts(["tcp/80"], ["udp/80"])]).toEqual([true, false]);
});

it.each([
  ["only", [80]],
  ["except", [81]],
] as const)("a selection of the kind %s with port 80 has %j", (kind, expected) => {
  expect([80, 81].filter((port) => isSelected({ kind, ports: ["tcp/80"] }, "tcp", port))).toEqual(expected);
});

it("a range includes both its ends, in its protocol", () => {
  const outside = portsOutside(["tcp/5-6", "9"], ["tcp/4", "tcp/5", "tcp/6", "tcp/7", "udp/5", "udp/9"]);
  expect(outside).toEqual(["tcp/4", "tcp/7", "udp/5"]);
});

it.each<[PortRange[], string[]]>([
  [["udp/5"], ["0-65535"]],
  [["1-65535"], ["0"]],
  [
    ["23-65534", "10-20", "12", "21"],
    ["0-9", "22", "65535"],
  ],
])("the TCP ports outside %j are %j", (ranges, expected) => {
  expect(complementOf(intervalsOf(ranges, "tcp")).map(formatInterval)).toEqual(expected);
});
