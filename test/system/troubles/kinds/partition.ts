/** A host reaches no other one, and keeps its carrier. */
import { expect } from "vitest";
import { runCommand } from "../../../../services/lab/command.ts";
import { type Cut, cutBetween, cutRuleset } from "../../../../services/lab/cut.ts";
import { hostOf } from "../../../../services/lab/lab.ts";
import { instances, patiently, type Site } from "../site.ts";
import type { Trouble } from "../trouble.ts";
import { absenceOf } from "./absence.ts";

export const partition: Trouble = {
  name: "partition",
  roleInCi: "holder",
  silencesHost: true,
  begin: ({ site, host }) =>
    setCuts(
      site,
      site.cluster.lab.plan.hosts.map(({ name }) => cutBetween(host, name)),
    ),
  cause: (row) =>
    row.role === "standby" ? new RegExp(`check the network between ${row.host} and ${row.holder}`) : absenceOf(row),
  async meanwhile({ site, role, holder }) {
    // A holder that is cut off can't know of its successor.
    await expect.poll(() => site.holders(), patiently).toEqual(role === "holder" ? instances : [holder]);
  },
  end: ({ site }) => setCuts(site, []),
  failsOver: ({ role }) => role === "holder",
};

async function setCuts({ cluster: { lab } }: Site, cuts: readonly Cut[]): Promise<void> {
  const ruleset = cutRuleset(cuts, (name) => hostOf(lab, name));
  await runCommand("ip", ["netns", "exec", lab.plan.fabricNamespace, "nft", ruleset]);
}
