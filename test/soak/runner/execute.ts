/** Runs one part of the soak, and counts its tests. */
import { runScript, runVitest } from "../../run/suites.ts";
import type { Tally } from "../../run/tally.ts";
import type { Part } from "./parts.ts";

export async function execute({ work }: Part): Promise<Tally> {
  switch (work.kind) {
    case "projects":
      return await runVitest(work.projects, work.folders, { environment: work.environment });
    case "script":
      return await runScript(work.path);
    default:
      return work satisfies never;
  }
}
