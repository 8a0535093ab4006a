import { describe, expect, test } from "vitest";
import { parsePrefix } from "../../../../src/core/flow/address.ts";
import type { AgentState } from "../../../../src/core/node/state.ts";
import { carriersOf } from "../../../../src/host/dataplane/agent/carriers.ts";
import { type Routing, renderRouting } from "../../../../src/host/dataplane/agent/routing.ts";
import {
  arrivedMark,
  detourMark,
  keptMark,
  packetMark,
  probingMark,
  reentryMark,
  relayedReplyMark,
  segmentMark,
} from "../../../../src/host/dataplane/nft/mark.ts";
import { agentState, host, ip, states, targetLink } from "./agent-states.ts";
import { multiplied } from "./many-addresses.ts";

describe("the agent's routing", () => {
  test.each(Object.entries(states))("for %s equals its golden file", async (name, state) => {
    await expect(`${JSON.stringify(renderRouting(state, host), null, 2)}\n`).toMatchFileSnapshot(
      `./golden/${name}.routing.json`,
    );
  });

  test("gives baton's rules a lower preference than the host's own, whatever those are (D25)", () => {
    const preferences = (...own: number[]) => {
      const rules = own.map((preference) => ({ preference, table: 100 }));
      return renderRouting(states.targetArmed, { ...host, rules }).rules.map(({ preference }) => preference);
    };
    expect(preferences(0, 100, 32_766)).toEqual([2]);
    expect(preferences(0, 2)).toEqual([1]);
    expect(preferences(0, 1, 2)).toEqual([0]);
  });

  test("sends return traffic by the table that the host uses for the private address", () => {
    const source = (text: string) => parsePrefix(text) ?? expect.fail(text);
    const rules = [
      { preference: 100, table: 100, source: source("10.77.0.12/32") },
      { preference: 100, table: 101, source: source("10.77.0.13/32") },
      { preference: 200, table: 102 },
    ];
    const { mark } =
      renderRouting(states.targetArmed, { ...host, rules }).rules.find(({ table }) => table === 100) ?? {};
    expect(mark).toBe(packetMark(host.marks, "returned", 5));
    expect(renderRouting(states.targetArmed, { ...host, rules }).rules.map(({ table }) => table)).toEqual([100, 8_028]);
    expect(renderRouting(states.sourceSwitched, { ...host, rules }).rules.map(({ table }) => table)).toEqual([7_005]);
  });

  test("computes the same tunnel addresses at both ends, so that neither needs ARP", () => {
    const owner = renderRouting(states.sourceSwitchedByVxlan, host);
    const holder = renderRouting(states.targetArmedByVxlan, host);
    expect(holder.devices).toMatchObject([{ linkAddress: owner.neighbours[0]?.linkAddress }]);
    expect(owner.devices).toMatchObject([{ linkAddress: holder.neighbours[0]?.linkAddress }]);
  });

  test("raises the MTU of a VXLAN device for packets of more than 1,500 bytes", () => {
    for (const state of [states.sourceSwitchedByVxlan, states.targetArmedByVxlan]) {
      const links = state.links.map((link) => ({ ...link, mtu: 8_950 }));
      expect(renderRouting({ ...state, links }, host).devices).toMatchObject([{ kind: "vxlan", mtu: 8_950 }]);
    }
  });

  test("is empty without links", () => {
    expect(renderRouting(states.steady, host)).toEqual({
      devices: [],
      hosted: [],
      neighbours: [],
      routes: [],
      rules: [],
      sysctls: [],
      forwarding: [],
      guardedIpv6: [],
    });
  });
});

/** The route that the kernel would choose among baton's. Of equal preferences, the rule that is listed first is the older one. */
function routeOf({ rules, routes }: Routing, packet: number, destination: string) {
  return rules
    .toSorted((one, other) => one.preference - other.preference)
    .filter(({ mark = 0, mask = 0 }) => (packet & mask) >>> 0 === mark)
    .flatMap(({ table }) => routes.filter((route) => route.table === table))
    .find((route) => ["default", `${destination}/32`].includes(route.destination));
}

describe("the routing of many direct links (D46)", () => {
  const { marks } = host;
  const routingOf = (fixture: AgentState, count: number, isOnLan: boolean) => {
    const many = multiplied(fixture, count, isOnLan);
    return renderRouting(many.state, { ...host, deviceOf: many.host.deviceOf });
  };
  const direct = Object.entries(states).filter(([, { links }]) => links.every(({ kind }) => kind === "direct"));

  test.each(direct)("has as many rules and tables for %s with 200 addresses as with 2", (_, state) => {
    const sizes = ({ rules, routes }: Routing) => [rules.length, new Set(routes.map(({ table }) => table)).size];
    for (const isOnLan of [false, true])
      expect(sizes(routingOf(state, 200, isOnLan))).toEqual(sizes(routingOf(state, 2, isOnLan)));
  });

  test("leads followed packets and probes to the link's peer, and no packet to another destination", () => {
    const { state } = multiplied(states.targetDraining, 3);
    const routing = routingOf(states.targetDraining, 3, false);
    for (const { id, peerPrivate } of state.links)
      for (const mark of [packetMark(marks, "followed", id), probingMark(marks, id)])
        expect(routeOf(routing, mark, peerPrivate)).toMatchObject({ destination: `${peerPrivate}/32`, device: "eth0" });
    for (const mark of [relayedReplyMark(marks), segmentMark(marks, "backend")])
      expect(routeOf(routing, mark, "10.77.0.99")).toBeUndefined();
    for (const mark of [0, keptMark(marks), arrivedMark(marks), detourMark(marks, 4), reentryMark(marks, 0)])
      expect(routeOf(routing, mark, "10.77.0.11")).toBeUndefined();
  });

  test("leaves a tunnel, a smaller path and another device their own routes to the same peer", () => {
    const other = ip("10.78.0.12");
    const links = [
      targetLink,
      { ...targetLink, id: 6, kind: "vxlan" as const },
      { ...targetLink, id: 7, pathMtu: 1_400 },
      { ...targetLink, id: 8, localPrivate: other },
    ];
    const deviceOf = new Map([...host.deviceOf, [other, "eth1"]]);
    const routing = renderRouting(agentState([], links), { ...host, deviceOf });
    const routes = links.map(({ id, peerPrivate }) => routeOf(routing, packetMark(marks, "followed", id), peerPrivate));
    expect(routes.map((route) => `${route?.device} ${route?.mtu ?? "-"}`)).toEqual([
      "eth0 -",
      "baton6 -",
      "eth0 1400",
      "eth1 -",
    ]);
  });

  test.each([[[]], [[1]], [[2]]])(
    "sends an owner's reply to an address that it follows into the channel, beside rules at %j",
    (own) => {
      const held = multiplied(states.targetArmed, 1, true).state;
      const owned = multiplied(states.sourceSwitched, 2, true).state;
      const state = { ...held, links: [...held.links, ...owned.links.slice(1)] };
      const routing = renderRouting(state, { ...host, rules: own.map((preference) => ({ preference, table: 100 })) });
      // The kernel may have had the holder's rules first.
      const reversed = { ...routing, rules: routing.rules.toReversed() };
      expect(routeOf(reversed, packetMark(marks, "egress", 15), "203.0.0.10")?.destination).toBe("default");
      expect(routeOf(reversed, packetMark(marks, "opening", 5), "203.0.0.10")?.kind).toBe("local");
    },
  );

  test("keeps the carrier's mark and table if the kernel has refused the carrier itself", () => {
    const { state, host: many } = multiplied(states.sourceSwitched, 3);
    const others = { ...state, links: state.links.slice(1) };
    const routing = renderRouting(others, { ...host, deviceOf: many.deviceOf }, carriersOf(state.links, many));
    expect(routeOf(routing, packetMark(marks, "egress", 5), "198.51.100.2")?.via).toBe("10.77.1.12");
  });
});
