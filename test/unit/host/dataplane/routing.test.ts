import { describe, expect, test } from "vitest";
import { parsePrefix } from "../../../../src/core/flow/address.ts";
import { renderRouting } from "../../../../src/host/dataplane/agent/routing.ts";
import { packetMark } from "../../../../src/host/dataplane/nft/mark.ts";
import { host, states } from "./agent-states.ts";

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
    expect(preferences(0, 100, 32_766)).toEqual([1, 1]);
    expect(preferences(0, 1, 2)).toEqual([0, 0]);
  });

  test("sends return traffic by the table that the host uses for the private address", () => {
    const source = (text: string) => parsePrefix(text) ?? expect.fail(text);
    const rules = [
      { preference: 100, table: 100, source: source("10.77.0.12/32") },
      { preference: 100, table: 101, source: source("10.77.0.13/32") },
      { preference: 200, table: 102 },
    ];
    const { mark } = renderRouting(states.targetArmed, { ...host, rules }).rules.at(-1) ?? {};
    expect(mark).toBe(packetMark(host.marks, "returned", 5));
    expect(renderRouting(states.targetArmed, { ...host, rules }).rules.map(({ table }) => table)).toEqual([
      7_005, 7_005, 100,
    ]);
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
