import { describe, expect, test } from "vitest";
import type { IpAddress } from "../../../../src/core/flow/address.ts";
import type { GatewayState } from "../../../../src/core/node/state.ts";
import {
  closedTable,
  gatewayTable,
  renderChange,
  renderTable,
} from "../../../../src/host/dataplane/gateway/gateway-ruleset.ts";
import { after, before, devices, ip, prefix, retiring } from "./gateway-states.ts";

const none: ReadonlySet<IpAddress> = new Set();

describe("the gateway's table", () => {
  test("is rendered completely, with exactly these commands", async () => {
    await expect(renderTable(gatewayTable(devices, before, none))).toMatchFileSnapshot("golden/gateway.nft");
  });

  test("forwards nothing between the devices while the gateway has no state", () => {
    const text = renderTable(closedTable(devices, [prefix("203.0.113.0/24")]));
    expect(rulesOf(text, "forward")).toEqual([
      'iifname "eth0" oifname "eth1" meta nfproto ipv4 counter name dropped_closed drop',
      'iifname "eth1" oifname "eth0" meta nfproto ipv4 counter name dropped_closed drop',
    ]);
    expect(rulesOf(text, "from_public")).toContain(
      "ip daddr { 203.0.113.0/24 } fib daddr type != local counter name dropped_unmapped drop",
    );
    expect(text).not.toContain("add element");
  });

  test("forwards only translated packets on devices on which baton has enabled forwarding", () => {
    const text = renderTable(gatewayTable({ ...devices, guardedDevices: ["eth0", "eth1"] }, before, none));
    expect(rulesOf(text, "forward")).toEqual([
      'iifname "eth0" oifname "eth1" ip daddr { 10.77.0.0/24 } accept',
      'iifname "eth0" meta nfproto ipv4 counter name dropped_foreign drop',
      'iifname "eth1" oifname "eth0" ip saddr @translated accept',
      'iifname "eth1" oifname "eth0" icmp type { destination-unreachable, time-exceeded, parameter-problem } ip saddr { 10.77.0.0/24 } accept',
      'iifname "eth1" meta mark & 0x0fff0000 == 0x04000000 accept',
      'iifname "eth1" meta nfproto ipv4 counter name dropped_foreign drop',
    ]);
  });

  test("has rules and collections of its own for IPv6", async () => {
    const mixed: GatewayState = {
      ...before,
      fabric: [...before.fabric, prefix("fd77::/64")],
      publicPrefixes: [...before.publicPrefixes, prefix("2001:db8:f::/64")],
      mappings: [...before.mappings, { address: ip("2001:db8:f::10"), private: ip("fd77::11"), generation: 1n }],
    };
    await expect(renderTable(gatewayTable({ ...devices, guardedIpv6: "all" }, mixed, none))).toMatchFileSnapshot(
      "golden/gatewayDualStack.nft",
    );
  });
});

describe("a change of the gateway's table", () => {
  test("replaces a single element at the flip", () => {
    expect(renderChange(gatewayTable(devices, before, none), gatewayTable(devices, after, none))).toBe(
      [
        "delete element inet baton to_private { 203.0.113.10 }",
        "add element inet baton to_private { 203.0.113.10 : 10.77.0.112 }",
        "",
      ].join("\n"),
    );
  });

  test("counts the packets of a retiring translation, and later removes the translation and its counter", () => {
    const counted = gatewayTable(devices, retiring, none);
    expect(renderChange(gatewayTable(devices, after, none), counted)).toBe(
      "add element inet baton retiring { 10.77.0.11 }\n",
    );
    expect(renderChange(counted, gatewayTable(devices, retiring, new Set([ip("10.77.0.11")])))).toBe(
      [
        "delete element inet baton to_public { 10.77.0.11 }",
        "delete element inet baton translated { 10.77.0.11 }",
        "delete element inet baton retiring { 10.77.0.11 }",
        "",
      ].join("\n"),
    );
  });

  test("restores an accept that was removed and is wanted again", () => {
    const again = gatewayTable(devices, after, new Set([ip("10.77.0.11")]));
    expect(again.toPublic.get(ip("10.77.0.11"))).toBe("203.0.113.10");
  });

  test("is empty for the same state", () => {
    expect(renderChange(gatewayTable(devices, after, none), gatewayTable(devices, { ...after }, none))).toBe("");
  });

  test("rewrites the chains, but no addresses, when prefixes change", () => {
    const wider = { ...before, publicPrefixes: [prefix("203.0.112.0/23")] };
    const text = renderChange(gatewayTable(devices, before, none), gatewayTable(devices, wider, none));
    expect(text).toContain("flush chain inet baton from_public");
    expect(text).not.toMatch(/element|flush map|flush set|add chain/);
  });
});

function rulesOf(text: string, chain: string): string[] {
  const start = `add rule inet baton ${chain} `;
  return text
    .split("\n")
    .filter((line) => line.startsWith(start))
    .map((line) => line.slice(start.length));
}
