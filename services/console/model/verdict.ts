/** One sentence about how a remap has ended. Pure. */
import type { RemapOutcome } from "../../../src/core/api/remap.ts";
import { lostText } from "../../../src/core/api/report.ts";
import { counted } from "../../../src/core/api/units.ts";
import type { RemapRow } from "./tables.ts";

type Verdict = readonly [tone: "good" | "warn" | "bad" | "plain", text: string];

const verdicts: Readonly<Record<RemapOutcome, (remap: RemapRow) => Verdict>> = {
  completed(remap) {
    const moved = `The address has moved to ${remap.target}`;
    if (!remap.policy.follow) return ["warn", `${moved} at once, without its connections.`];
    if (remap.flows.lost > 0 || remap.flowsUnknown)
      return ["warn", `${moved}, and ${remap.source} has lost ${lostText(remap)}.`];
    return ["good", `${moved}, and ${remap.source} has finished its connections.`];
  },
  cut: ({ target, flows }) => [
    "warn",
    `The address has moved to ${target}. The cut has reset ${counted(flows.cut, "connection")}.`,
  ],
  "source-lost": (remap) => [
    "bad",
    `${remap.source} failed${remap.failover === undefined ? " during the drain" : ""}, and lost ${lostText(remap)}.`,
  ],
  "target-lost": ({ target }) => ["bad", `${target} failed during the remap.`],
  aborted: ({ source }) => ["plain", `The remap was aborted, and the address has stayed at ${source}.`],
};

export function verdictOf(remap: RemapRow): Verdict {
  const { source, returned, outcome = "completed" } = remap;
  if (returned === undefined || outcome === "source-lost") return verdicts[outcome](remap);
  return ["warn", `The address has returned to ${source}, because ${returned}.`];
}
