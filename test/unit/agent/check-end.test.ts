import { expect, it } from "vitest";
import { type CheckedHost, checkEndOf } from "../../../src/host/checks/check-end.ts";
import type { HostListener } from "../../../src/host/connections/listeners.ts";
import { ip } from "../cluster/rpc/remap-samples.ts";

const [address, own, any, container] = [ip("10.0.1.100"), ip("10.0.1.12"), ip("0.0.0.0"), ip("172.17.0.2")];
const at = (bound: typeof own) => ({ protocol: "tcp", port: 53, address: bound }) as const;
const socket = (bound: typeof own): HostListener => ({ ...at(bound), via: "socket", inode: 1 });
const published = (bound: typeof own): HostListener => ({
  ...at(bound),
  via: "dnat",
  target: container,
  targetPort: 8053,
});

function endOf(onHost: boolean | undefined, listeners: HostListener[], more: Partial<CheckedHost> = {}): string {
  const request = { check: "tcp:53", address, private: own, ...(onHost !== undefined && { onHost }) };
  const end = checkEndOf(request, 53, { listeners, natRules: [], ...more });
  return `${end.host}:${end.port}${end.isUnbound ? " defers" : ""}`;
}

const deferred = "10.0.1.12:53 defers";

it.each([
  ["a server at the address", [socket(address), socket(own)], "10.0.1.100:53"],
  ["a server at all addresses", [socket(any)], "10.0.1.12:53"],
  ["a server at the host's own address", [socket(own)], deferred],
  ["that server beside one at all addresses", [socket(own), socket(any)], "10.0.1.100:53"],
  ["a port that is published at all addresses", [published(any), socket(any)], "10.0.1.12:53"],
  ["a port that is published at the address", [published(address), socket(own)], "172.17.0.2:8053"],
  ["a port that is published at the host's own address", [published(own)], deferred],
  ["NAT rules that baton does not read", [], "10.0.1.12:53"],
])("a check on a LAN, with %s (R29)", (_, listeners, expected) => {
  expect(endOf(true, listeners)).toBe(expected);
});

it.each([
  [{}, "10.0.1.12:53"],
  [{ target: own }, "10.0.1.12:53"],
  [{ port: 80 }, deferred],
  [{ target: container }, deferred],
  [{ address: container }, deferred],
])("a server at the host's own address, behind a NAT rule with %j (R29)", (more, expected) => {
  const rule = {
    protocol: "tcp",
    address,
    port: undefined,
    target: undefined,
    targetPort: undefined,
    ...more,
  } as const;
  expect(endOf(true, [socket(own)], { natRules: [rule] })).toBe(expected);
});

it("behind an edge that translates, a check ignores a server at the public address (R29)", () => {
  expect(endOf(false, [socket(address)])).toBe("10.0.1.12:53");
});

it("a coordinator of version 0.5.0 gets the checks of that version", () => {
  expect([address, own].map((bound) => endOf(undefined, [socket(bound)]))).toEqual(["10.0.1.100:53", "10.0.1.12:53"]);
});
