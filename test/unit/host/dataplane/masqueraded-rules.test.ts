import { describe, expect, it } from "vitest";
import { MasqueradedTables } from "../../../../src/agent/kernel/masqueraded-tables.ts";
import type { AgentState } from "../../../../src/core/node/state.ts";
import { RuleScope } from "../../../../src/host/dataplane/agent/rule-scope.ts";
import { noObjects } from "../../../../src/host/dataplane/nft/table-update.ts";
import { host, states } from "./agent-states.ts";

function write(tables: MasqueradedTables, state: AgentState): string {
  const update = tables.update(new RuleScope(state, host));
  update.written();
  return update.text;
}

describe("the tables for masqueraded packets", () => {
  it("equal their golden file at the owner's end of a tunnel (D33)", async () => {
    const text = write(new MasqueradedTables(), states.sourceSwitchedByVxlan);
    await expect(text).toMatchFileSnapshot("./golden/masqueraded.nft");
  });

  it.each(["steady", "sourceSwitched", "targetArmedByVxlan"] as const)("do not exist for %s", (name) => {
    expect(write(new MasqueradedTables(), states[name])).toBe("");
  });

  it("are removed once after the drain, also if an earlier agent has written them", () => {
    const tables = new MasqueradedTables();
    tables.reread((table) => (table.startsWith("ip6 ") ? noObjects : undefined));
    expect(write(tables, states.sourceSwitchedByVxlan)).toContain("delete table ip6 baton_masqueraded");
    expect(write(tables, states.steady)).toBe("add table ip baton_masqueraded\ndelete table ip baton_masqueraded\n");
    expect(write(tables, states.steady)).toBe("");
  });
});
