/** Who ended a drain's connections, as rows of a list of facts. Pure. */
import { type Closed, endedParts } from "../../../src/core/api/report.ts";
import { formatCount } from "../../../src/core/api/units.ts";

export function endedFacts(closed: Closed): Record<string, string> {
  return Object.fromEntries(
    endedParts(closed).map(([count, words]) => [
      words.replace(/^./, (first) => first.toUpperCase()),
      formatCount(count),
    ]),
  );
}
