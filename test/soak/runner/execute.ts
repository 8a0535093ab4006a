/** Runs one part of the soak, and counts its tests. */
import { runScript, runVitest } from "../../run/suites.ts";
import { sum, type Tally } from "../../run/tally.ts";
import { filesOf, type Part, type ProjectFiles } from "./parts.ts";

export async function execute(part: Part, all: ProjectFiles): Promise<Tally> {
  const { work } = part;
  switch (work.kind) {
    case "files": {
      const paths = filesOf(part, all);
      // Without a filter, vitest would run the whole project.
      return paths.length === 0 ? sum([]) : await runVitest([work.project], paths);
    }
    case "projects":
      return await runVitest(work.projects, work.filters, { environment: work.environment });
    case "script":
      return await runScript(work.path);
    default:
      return work satisfies never;
  }
}
