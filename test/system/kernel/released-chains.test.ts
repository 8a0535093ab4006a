/**
 * A cluster's agent inherits the chains of another version, and the kernel refuses to change a chain's hook or priority. A test of an
 * upgrade meets only the chains of its states, so this test compares the source. It finds the chains whose name and hook are literals.
 */
import { execFileSync } from "node:child_process";
import { expect, it } from "vitest";
import { repositoryRoot } from "../../check/files.ts";
import { releases } from "../../support/checkout.ts";

/** The files with the agent's rules. Versions 0.1.0 and 0.2.0 have them at the second path. */
const agentRules = [":(glob)src/**/dataplane/agent/*.ts", ":(glob)src/dataplane/*.ts"];

/** The base chains of the commit, or of the checkout if no commit is given. */
function baseChains(...commit: string[]): { name: string; hook: string }[] {
  const args = ["grep", "-h", "-B1", "hook: ", ...commit, "--", ...agentRules];
  const source = execFileSync("git", args, { cwd: repositoryRoot, encoding: "utf8" });
  const matches = source.matchAll(/name: "(\w+)",\s+hook: "([^"]+)"/g);
  return Array.from(matches, ([, name = "", hook = ""]) => ({ name, hook }));
}

it.each(Object.entries(releases))("the base chains of version %s keep their hooks", (_version, commit) => {
  // Chains of different tables may have one name.
  const present = Map.groupBy(baseChains(), ({ name }) => name);
  const inherited = baseChains(commit).filter(({ name }) => present.has(name));
  expect(inherited.length).toBeGreaterThan(0);
  for (const chain of inherited) expect(present.get(chain.name)).toContainEqual(chain);
});
