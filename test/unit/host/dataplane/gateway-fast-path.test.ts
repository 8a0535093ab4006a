import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import type { IpAddress } from "../../../../src/core/flow/address.ts";
import type { Port } from "../../../../src/core/flow/port.ts";
import type { GatewayState } from "../../../../src/core/node/state.ts";
import { formatRanges } from "../../../../src/host/dataplane/gateway/address-ranges.ts";
import { planFastPath } from "../../../../src/host/dataplane/gateway/fast-path.ts";
import {
  type FastTable,
  fastChange,
  renderElements,
  renderFastTable,
} from "../../../../src/host/dataplane/gateway/fast-table.ts";
import { gatewayTable } from "../../../../src/host/dataplane/gateway/gateway-ruleset.ts";
import { type HostRouting, nextHopsOf } from "../../../../src/host/dataplane/gateway/next-hops.ts";
import { fabricSide, fastHost, ipv4Routing, ipv6Routing, publicSide, route } from "./gateway-fast-hosts.ts";
import { after, before, devices, ip, prefix, retiring } from "./gateway-states.ts";

function tableOf(state: GatewayState, host = fastHost, removed: readonly IpAddress[] = []): FastTable {
  return { plan: planFastPath(host, state), main: gatewayTable(devices, state, new Set(removed)) };
}

function renderFastChange(previous: FastTable, next: FastTable): string {
  const { deleted, added } = fastChange(previous, next);
  return renderElements("delete", deleted) + renderElements("add", added);
}

describe("the table of a gateway's fast path", () => {
  test("is rendered completely, with exactly these commands", async () => {
    const state: GatewayState = {
      ...before,
      fabric: [...before.fabric, prefix("fd77::/64")],
      publicPrefixes: [...before.publicPrefixes, prefix("2001:db8:f::/64")],
      mappings: [...before.mappings, { address: ip("2001:db8:f::10"), private: ip("fd77::11"), generation: 1n }],
      accepts: [
        { address: ip("2001:db8:f::10"), private: ip("fd77::12"), retiring: false, ports: ["tcp/443" as Port] },
      ],
    };
    // The hosts that load golden files have only the devices eth0 and lo.
    const fabric = { ...fabricSide, name: "lo" };
    const host = { 4: { ...ipv4Routing, fabric }, 6: { ...ipv6Routing, fabric } };
    await expect(renderFastTable(tableOf(state, host))).toMatchFileSnapshot("golden/gatewayFastPath.nft");
  });

  test("changes a single element at the flip", () => {
    expect(renderFastChange(tableOf(before), tableOf(after)).split("\n")).toEqual([
      "delete element netdev baton_gateway to_private { 203.0.113.10 }",
      "add element netdev baton_gateway to_private { 203.0.113.10 : 10.77.0.112 }",
      "",
    ]);
  });

  test("leaves a retiring address to the main table, which counts its packets (O4)", () => {
    expect(renderFastChange(tableOf(after), tableOf(retiring))).toBe(
      "delete element netdev baton_gateway to_public { 10.77.0.11 }\n",
    );
  });

  test("has the same elements after any change as if it had been written whole (G4)", async () => {
    const own = ["10.77.0.11", "10.77.0.12", "10.77.0.13", "10.77.0.1", "172.16.0.1"].map(ip);
    const use = fc.record({
      address: fc.constantFrom(ip("203.0.113.10"), ip("203.0.113.11")),
      role: fc.constantFrom("none", "mapped", "accepted", "retiring", "removed"),
      isSilent: fc.boolean(),
    });
    const tables = fc.array(use, { minLength: own.length, maxLength: own.length }).map((uses) => {
      const entries = uses.map((each, index) => ({ ...each, private: own[index] as IpAddress }));
      const having = (...roles: string[]) => entries.filter(({ role }) => roles.includes(role));
      const mappings = [
        ...new Map(having("mapped").map((each) => [each.address, { ...each, generation: 1n }])).values(),
      ];
      const accepts = having("accepted", "retiring", "removed").map((each) => ({
        ...each,
        retiring: each.role !== "accepted",
      }));
      const silent = entries.flatMap((each) => (each.isSilent ? each.private : []));
      const host = { ...fastHost, 4: { ...ipv4Routing, fabric: { ...fabricSide, silent } } };
      const removed = having("removed").map((each) => each.private);
      return tableOf({ ...before, mappings, accepts }, host, removed);
    });
    await fc.assert(
      fc.property(tables, tables, (previous, next) => {
        const changed = elementsAfter(renderFastTable(previous) + renderFastChange(previous, next));
        expect(changed).toEqual(elementsAfter(renderFastTable(next)));
      }),
      { numRuns: 500 },
    );
  });
});

describe("the ways of a gateway's fast path", () => {
  const waysWith = (change: Partial<HostRouting>) => nextHopsOf(4, { ...ipv4Routing, ...change }, before);
  const clients = (change: Partial<HostRouting>) =>
    waysWith(change).toClients.map(({ destinations }) => formatRanges(destinations));

  test("lead to no address of the host, the fabric, the public prefixes or the probes, and to none that is unroutable", () => {
    expect(clients({})).toEqual([
      "{ 1.0.0.0-10.76.255.255, 10.77.1.0-126.255.255.255, 128.0.0.0-192.0.2.0, 192.0.2.2-198.51.99.255, " +
        "198.51.101.0-203.0.112.255, 203.0.114.0-223.255.255.255 }",
      "{ 198.51.100.0, 198.51.100.2-198.51.100.255 }",
    ]);
  });

  test("leave out a router that does not answer, and all that lies behind it", () => {
    expect(clients({ public: { ...publicSide, silent: [ip("198.51.100.254")] } })).toEqual([
      "{ 198.51.100.0, 198.51.100.2-198.51.100.253, 198.51.100.255 }",
    ]);
  });

  test("lead only to instances in the fabric", () => {
    const { toInstances } = waysWith({ routes: [route("10.0.0.0/8", fabricSide, ["10.0.0.1"])] });
    expect(toInstances.map(({ destinations }) => formatRanges(destinations))).toEqual(["{ 10.77.0.0-10.77.0.255 }"]);
  });

  test("don't exist if a third device leads to the clients", () => {
    const routes = [route("10.77.0.0/24", fabricSide), route("0.0.0.0/0", { ...publicSide, index: 9 }, ["192.0.2.9"])];
    const plan = planFastPath({ ...fastHost, 4: { ...ipv4Routing, routes } }, before);
    expect(plan).toMatchObject({ chains: [], obstacles: new Map([[4, { kind: "no_route" }]]) });
  });
});

/** Executes the commands for elements as the kernel does, which refuses to delete a missing key or to change a value. */
function elementsAfter(commands: string): ReadonlyMap<string, string> {
  const elements = new Map<string, string>();
  for (const [, verb, map, list = ""] of commands.matchAll(/^(add|delete) element \S+ \S+ (\S+) \{ (.*) \}$/gm))
    for (const [address, value = ""] of list.split(", ").map((element) => element.split(" : "))) {
      const key = `${map} ${address}`;
      if (verb === "delete") expect(elements.delete(key)).toBe(true);
      else {
        expect(elements.get(key) ?? value).toBe(value);
        elements.set(key, value);
      }
    }
  return elements;
}
