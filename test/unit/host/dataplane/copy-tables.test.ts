import { describe, expect, it } from "vitest";
import { CopyTables } from "../../../../src/agent/kernel/copy-tables.ts";
import type { AgentState } from "../../../../src/core/node/state.ts";
import type { AgentHost } from "../../../../src/host/dataplane/agent/agent-host.ts";
import { noObjects } from "../../../../src/host/dataplane/nft/table-update.ts";
import { agentRuleset, scopeOf } from "../../../support/agent-rules.ts";
import { host, states } from "./agent-states.ts";

function write(tables: CopyTables, state: AgentState, more: Partial<AgentHost> = {}): string {
  const updates = tables.update(scopeOf(state, { ...host, ...more }));
  tables.written(updates);
  return updates.map(({ preparation, change, removal }) => preparation + change + removal).join("");
}

describe("the tables that copy packets", () => {
  it("equal their golden file at the owner's end of a tunnel (D33, D43)", async () => {
    const text = write(new CopyTables(), states.sourceSwitchedByVxlan, { reentryDevices: ["eth0"] });
    await expect(text).toMatchFileSnapshot("./golden/masqueraded.nft");
  });

  it("equal their golden file at a holder with NAT and a loosened filter, beside its main table (D43, D45)", async () => {
    const more = { trackExternalOnly: false, loosenedDevices: [{ name: "eth0", usesMarks: true }] };
    const main = agentRuleset(states.targetDraining, { ...host, ...more });
    const copies = write(new CopyTables(), states.targetDraining, more);
    await expect(main + copies).toMatchFileSnapshot("./golden/targetWithFirewall.nft");
  });

  it.each(["steady", "sourceSwitched", "targetPreparing"] as const)("do not exist for %s", (name) => {
    expect(write(new CopyTables(), states[name])).toBe("");
  });

  it("are removed once after the drain, also if an earlier agent has written them", () => {
    const tables = new CopyTables();
    tables.reread((table) => (table.startsWith("ip6 ") ? noObjects : undefined));
    expect(write(tables, states.sourceSwitchedByVxlan)).toContain("delete table ip6 baton_masqueraded");
    expect(write(tables, states.steady)).toBe("add table ip baton_masqueraded\ndelete table ip baton_masqueraded\n");
    expect(write(tables, states.steady)).toBe("");
  });
});
