/** The rules of a host with many addresses. */
import { describe, expect, test } from "vitest";
import type { AgentState } from "../../../../src/core/node/state.ts";
import { RulesetMemos, renderAgentRuleset } from "../../../../src/host/dataplane/agent/agent-ruleset.ts";
import { copyTable } from "../../../../src/host/dataplane/agent/copy-table.ts";
import { fastPathTable } from "../../../../src/host/dataplane/agent/fast-path.ts";
import { type AgentHost, RuleScope } from "../../../../src/host/dataplane/agent/rule-scope.ts";
import { noObjects, objectsOf, renderUpdate } from "../../../../src/host/dataplane/nft/table-update.ts";
import { ip, states } from "./agent-states.ts";
import { multiplied } from "./many-addresses.ts";
import { optionStates } from "./option-states.ts";

const hosts: Readonly<Record<string, Partial<AgentHost>>> = {
  plain: {},
  "with containers and a filtering bridge": {
    trackExternalOnly: false,
    filteringBridges: [{ name: "eth0", linkAddress: "02:00:00:00:00:01", families: [4] }],
    loosenedDevices: [{ name: "eth0", usesMarks: false }],
    reentryDevices: ["eth0", "eth1"],
  },
};

/** Only the exceptions of D46 lead to these chains. */
const isRare = (chain: string): boolean =>
  /^(forget|correct)_|_(errors|noted_tcp|noted_udp|opens_known|translated_known)$/.test(chain);

/** The number of rules of each kind of chain, in all tables. */
function lengths(fixture: AgentState, count: number, isOnLan: boolean, traits: Partial<AgentHost>) {
  const { state, host: plain } = multiplied(fixture, count, isOnLan);
  const host = { ...plain, ...traits };
  const scope = new RuleScope(state, host);
  const route = { device: "eth0", gateways: [ip("10.77.0.1")], exceptions: [] };
  const others = [fastPathTable(scope, { use: "on", egressRoutes: new Map([[4, route]]) }), copyTable(scope, 4)];
  const tables = [
    renderAgentRuleset(state, host, noObjects).objects,
    ...others.flatMap((one) => (one ? objectsOf(one) : [])),
  ];
  const chains = tables.flatMap(({ rules }) => [...(rules ?? [])]).filter(([name]) => !isRare(name));
  return [
    ...new Set(chains.map(([name, rules]) => `${name.replaceAll(/0x[0-9a-f]+|ba70_\w+|\d+/g, "N")}: ${rules.length}`)),
  ].sort();
}

describe.each(Object.entries(hosts))("on a host %s", (_, traits) => {
  test.each(Object.entries({ ...states, ...optionStates }))(
    "no chain of %s grows with the addresses (D46)",
    (name, state) => {
      expect(lengths(state, 9, false, traits)).toEqual(lengths(state, 2, false, traits));
      if (!/relay|ports/i.test(name)) expect(lengths(state, 9, true, traits)).toEqual(lengths(state, 2, true, traits));
    },
  );
});

describe("a change of one address (D47)", () => {
  const draining = multiplied(states.targetDraining, 60, true);
  const resetting = multiplied(optionStates.targetThatResets, 60, true).state.addresses[7] ?? expect.fail();
  const changed = { ...draining.state, addresses: draining.state.addresses.with(7, resetting) };

  test("rewrites only chains of that address, and no hook", () => {
    const { objects } = renderAgentRuleset(draining.state, draining.host, noObjects);
    const { text } = renderAgentRuleset(changed, draining.host, objects);
    expect(text.match(/(?<=^flush chain inet baton ).*/gm)).toEqual(["unknown_203_0_7_10"]);
  });

  test("renders only that address again, and gives the same rules as a fresh rendering", () => {
    const memos = new RulesetMemos();
    const before = renderAgentRuleset(draining.state, draining.host, noObjects, memos).objects;
    const { text, objects } = renderAgentRuleset(structuredClone(changed), draining.host, noObjects, memos);
    expect(text).toBe(renderAgentRuleset(changed, draining.host, noObjects).text);
    const isKept = (chain: string) => objects.rules?.get(chain) === before.rules?.get(chain);
    expect([isKept("decide_203_0_6_10"), isKept("decide_203_0_7_10")]).toEqual([true, false]);
  });
});

describe("verdict maps", () => {
  const contentOf = (...keys: string[]) => ({
    chains: keys.map((key) => ({ name: `to_${key}`, rules: ["accept"] })),
    sets: new Map(),
    counters: [],
    maps: new Map(
      keys.length === 0
        ? []
        : [["by_port", { type: "inet_service", verdicts: new Map(keys.map((key) => [key, `jump to_${key}`])) }]],
    ),
  });
  const commands = (text: string) => text.split("\n").filter((line) => /element|map|delete/.test(line));

  test("lose an element before its chain goes, and keep the others", () => {
    expect(commands(renderUpdate("inet t", contentOf("1", "3"), objectsOf(contentOf("1", "2"))))).toEqual([
      "delete element inet t by_port { 2 }",
      "delete chain inet t to_2",
      "add element inet t by_port { 3 : jump to_3 }",
    ]);
  });

  test("are emptied if another process has written them, or if they go", () => {
    const found = { chains: ["to_2"], sets: ["by_port"], counters: [] };
    expect(commands(renderUpdate("inet t", contentOf("1"), found))).toEqual([
      "flush map inet t by_port",
      "delete chain inet t to_2",
      "add map inet t by_port { type inet_service : verdict; }",
      "add element inet t by_port { 1 : jump to_1 }",
    ]);
    expect(commands(renderUpdate("inet t", contentOf(), objectsOf(contentOf("2"))))).toEqual([
      "flush map inet t by_port",
      "delete chain inet t to_2",
      "delete set inet t by_port",
    ]);
  });
});
