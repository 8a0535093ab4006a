/** The rules of a host with many addresses. */
import { describe, expect, test } from "vitest";
import type { AgentState } from "../../../../src/core/node/state.ts";
import type { AgentHost } from "../../../../src/host/dataplane/agent/agent-host.ts";
import { agentTable } from "../../../../src/host/dataplane/agent/agent-ruleset.ts";
import { groupingOf } from "../../../../src/host/dataplane/agent/groups.ts";
import { RuleScope } from "../../../../src/host/dataplane/agent/rule-scope.ts";
import { objectsOf, renderUpdate, type TableContent } from "../../../../src/host/dataplane/nft/table-update.ts";
import { scopeOf } from "../../../support/agent-rules.ts";
import { tablesOf } from "../../../support/busy-hosts.ts";
import { states } from "./agent-states.ts";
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
const isRare = (chain: string): boolean => /^(forget|correct|try)_/.test(chain);

/** The chains of all tables with the number of their rules, and the names of the sets. */
function shapeOf(fixture: AgentState, count: number, isOnLan: boolean, traits: Partial<AgentHost>): string[] {
  const { state, host } = multiplied(fixture, count, isOnLan);
  return [...tablesOf(scopeOf(state, { ...host, ...traits })).values()].flatMap(({ chains, sets }) => [
    ...chains.map(({ name, rules }) => (isRare(name) ? name : `${name}: ${rules.length}`)),
    ...sets.keys(),
  ]);
}

describe.each(Object.entries(hosts))("on a host %s", (_, traits) => {
  test.each(Object.entries({ ...states, ...optionStates }))(
    "%s has the same chains and sets for any number of addresses (D46)",
    (name, state) => {
      expect(shapeOf(state, 9, false, traits)).toEqual(shapeOf(state, 2, false, traits));
      if (!/relay|ports/i.test(name)) expect(shapeOf(state, 9, true, traits)).toEqual(shapeOf(state, 2, true, traits));
    },
  );

  test.each([false, true])(
    "addresses at rest (on a LAN: %s) need no verdict map, so 0.6.0 can replace their rules",
    (isOnLan) => {
      expect(shapeOf(states.steady, 3, isOnLan, traits).filter((name) => name.startsWith("by_"))).toEqual([]);
    },
  );
});

describe("a change of one address (D47)", () => {
  const draining = multiplied(states.targetDraining, 60, true);
  const resetting = multiplied(optionStates.targetThatResets, 60, true).state.addresses[7] ?? expect.fail();
  const more = multiplied(optionStates.targetThatResets, 60, true).state.addresses[8] ?? expect.fail();
  const first = { ...draining.state, addresses: draining.state.addresses.with(7, resetting) };
  const second = { ...first, addresses: first.addresses.with(8, more) };

  function change(before: RuleScope, state: AgentState): [after: RuleScope, commands: string[]] {
    const after = new RuleScope(state, before.host, groupingOf(state, before.host, before.grouping));
    const text = renderUpdate("inet baton", agentTable(after), objectsOf(agentTable(before)));
    return [after, text.trim().split("\n").slice(1)];
  }

  test("writes only the chains of its new group, and no hook", () => {
    const [, commands] = change(scopeOf(draining.state, draining.host), first);
    const written = commands.filter((command) => /^\w+ (chain|rule) /.test(command));
    expect(written).toContain("flush chain inet baton unknown_g2");
    expect(written.filter((command) => !/^\w+ \w+ inet baton \w+_g2(_0)?\b/.test(command))).toEqual([]);
  });

  test("changes only its verdicts if it joins a group", () => {
    const [before] = change(scopeOf(draining.state, draining.host), first);
    const [, commands] = change(before, second);
    expect(commands).toContain("delete element inet baton by_on_host_prerouting_raw_decide { 203.0.8.10 }");
    expect(commands.filter((command) => !/^(add|delete) element inet baton by_\w+ \{ [^,]* \}$/.test(command))).toEqual(
      [],
    );
  });
});

describe("verdict maps", () => {
  const contentOf = (...keys: string[]): TableContent => ({
    chains: keys.map((key) => ({ name: `to_${key}`, rules: ["accept"] })),
    sets: new Map(keys.length === 0 ? [] : [["by_port", "type inet_service : verdict"]]),
    counters: [],
    elements: new Map(keys.length === 0 ? [] : [["by_port", new Map(keys.map((key) => [key, `jump to_${key}`]))]]),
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
