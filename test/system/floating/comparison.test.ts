/** The comparison run, for the known kinds of harm and a few seeds. A failure prints the options that repeat it. */
import { describe, test } from "vitest";
import { compare, thisBaton } from "../../comparison/compare.ts";
import { kinds } from "../../comparison/kinds.ts";
import { reportOf } from "../../comparison/report.ts";
import { draw } from "../../comparison/scenario.ts";
import { hasVariants, inSoak } from "../../support/variants.ts";

/** CI runs one kind in which the hosts are not the servers. */
const inCi: Record<string, (4 | 6)[]> = { "the hosts are NAT routers": [4] };
const familiesOf = (kind: string): (4 | 6)[] => (hasVariants ? [4, 6] : (inCi[kind] ?? []));

const cases = [
  {
    name: "nor better off with --keep planned and no drain (Z11)",
    scenario: { family: 4, traits: [], events: ["move", "reboot-standby", "crash-holder"], keep: "planned" } as const,
  },
  {
    name: "in a drain and on the way back after baton floating init",
    scenario: {
      family: 6,
      traits: ["logging-firewall", "streams", "broker"],
      events: ["drain", "resume"],
      keep: "planned",
      init: true,
    } as const,
  },
  {
    name: "when a drained host connects from the address, and the holder's check fails during the upgrade (Z20, Z21)",
    scenario: {
      family: 4,
      traits: ["weighted-check"],
      events: ["drain", "drained-connects", "check-fails-in-upgrade"],
      keep: "planned",
      init: true,
    } as const,
  },
  ...inSoak({
    name: "with a queue, a logging firewall, and a gateway that answers only the floating address (Z18)",
    scenario: { family: 4, traits: ["queue", "logging-firewall", "other-network"], events: ["move"] } as const,
  }),
  ...inSoak(1, 2, 3).map((seed) => ({ name: `with seed ${seed}`, scenario: draw(seed) })),
  ...Object.entries(kinds)
    .flatMap(([kind, rest]) =>
      familiesOf(kind).map((family) => ({ name: `in IPv${family} when ${kind}`, scenario: { family, ...rest } })),
    )
    // Long scenarios begin first.
    .toSorted((one, two) => two.scenario.events.length - one.scenario.events.length),
];

describe.concurrent("no client is worse off with baton (Z10)", () => {
  for (const { name, scenario } of cases)
    test(name, async ({ expect, signal }) => {
      const outcome = await compare(scenario, thisBaton, signal);
      expect(outcome.verdict, reportOf(outcome)).toBe("ok");
    });
});
