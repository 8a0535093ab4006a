/** The jobs of a soak. */
import { globSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { repositoryRoot } from "../../check/files.ts";
import type { Job as ScheduledJob } from "../../run/schedule.ts";
import type { Part } from "./parts.ts";

export type Job = ScheduledJob<Part>;

export function jobsOf(part: Part, isFull: boolean): Job[] {
  const patterns = [...part.paths, ...(isFull ? (part.fullPaths ?? []) : [])];
  const isWanted = (path: string): boolean =>
    part.containing === undefined || readFileSync(join(repositoryRoot, path), "utf8").includes(part.containing);
  return [...new Set(globSync(patterns, { cwd: repositoryRoot }))]
    .filter(isWanted)
    .sort()
    .map((path) => ({ part, path }));
}
