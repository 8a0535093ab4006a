/** The jobs of a soak, and which of them may run at the same time. */
import { globSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { repositoryRoot } from "../../check/files.ts";
import type { Part } from "./parts.ts";

export interface Job {
  readonly part: Part;
  readonly path: string;
}

export function jobsOf(part: Part, isFull: boolean): Job[] {
  const patterns = [...part.paths, ...(isFull ? (part.fullPaths ?? []) : [])];
  const isWanted = (path: string): boolean =>
    part.containing === undefined || readFileSync(join(repositoryRoot, path), "utf8").includes(part.containing);
  return [...new Set(globSync(patterns, { cwd: repositoryRoot }))]
    .filter(isWanted)
    .sort()
    .map((path) => ({ part, path }));
}

/** Most jobs wait for most of their time. */
export const jobsPerProcessor = 3;

const placesOf = ({ part }: Job): number => (part.processors === undefined ? 1 : part.processors * jobsPerProcessor);

const isAlone = ({ path }: Job): boolean => path.includes("/alone/");

/** Two runs of one file would give their labs the same name. */
function conflicts(one: Job, other: Job): boolean {
  const sharesLock = one.part.lock !== undefined && one.part.lock === other.part.lock;
  return sharesLock || one.path === other.path || isAlone(one) || isAlone(other);
}

/** The first waiting job that can run beside the running ones. Jobs that run alone come last. */
export function nextJob(waiting: readonly Job[], running: readonly Job[], processors = Infinity): Job | undefined {
  const possible = waiting.filter((job) => !running.some((other) => conflicts(job, other)));
  const next = possible.find((job) => !isAlone(job)) ?? possible[0];
  if (next === undefined || running.length === 0) return next;
  const places = [next, ...running].reduce((sum, job) => sum + placesOf(job), 0);
  return places <= processors * jobsPerProcessor ? next : undefined;
}
