/** The stages of `npm run test:further`, and their jobs. */
import { execFileSync } from "node:child_process";
import { statSync } from "node:fs";
import { join, relative } from "node:path";
import { repositoryRoot } from "../check/files.ts";
import { withDemands } from "./demand/records.ts";
import { smallAndLong } from "./long-first.ts";
import { durationMsOf, type Group, type Job } from "./schedule.ts";
import type { Need } from "./stages.ts";

/** A project of vitest. Each of its files is a job, unless the files of `folder` run together as one. */
interface Project extends Group {
  readonly folder?: string;
  /** Its files without a record run one after another. */
  readonly isWaiting?: true;
}

/** Projects whose jobs share the processors by their demands. */
export interface Pool {
  readonly needs: readonly Need[];
  readonly projects: readonly Project[];
}

const system = (...projects: readonly Project[]): Pool => ({ needs: ["system"], projects });

/** The pools of a stage run at the same time. Without records, three files of a pool fill two processors. */
export const stages: Readonly<Record<string, readonly Pool[]>> = {
  "simulations and basic system tests with traffic": [
    // No simulation waits for real time, so a lab that takes the processors changes no result.
    { needs: [], projects: [{ name: "unit", folder: "test/simulation/", assumedProcessors: 2 }] },
    system({ name: "system-traffic" }),
  ],
  // Both pools wait for most of their time.
  "container tests and basic system tests": [
    { needs: ["engine"], projects: [{ name: "containers", folder: "test/containers/", processors: 2 }] },
    system({ name: "system", assumedProcessors: 2 / 3 }),
  ],
  "further system tests with traffic": [system({ name: "system-further-traffic" })],
  "further system tests": [
    system(
      { name: "system-further", assumedProcessors: 0.8 },
      { name: "system-further-waiting", assumedProcessors: 0.4, isWaiting: true },
      { name: "system-further-packages", lock: "dist" },
    ),
  ],
};

function listFiles(projects: readonly Project[]): { readonly file: string; readonly projectName: string }[] {
  const names = projects.map(({ name }) => `--project=${name}`);
  const args = ["node_modules/vitest/vitest.mjs", "list", "--filesOnly", "--json", ...names];
  return JSON.parse(execFileSync(process.execPath, args, { cwd: repositoryRoot, encoding: "utf8" }));
}

/** Orders files without a record. A folder's size would differ between machines. */
function guessedLength({ part, path }: Job<Project>): number {
  const isLong = part.folder !== undefined || smallAndLong.includes(path);
  return isLong ? Number.MAX_SAFE_INTEGER : statSync(join(repositoryRoot, path)).size;
}

/** The longest come first, so that none runs alone at the end. The order is the same on every machine. */
export function furtherJobs(): Job[] {
  const projects = Object.values(stages).flatMap((pools) => pools.flatMap((pool) => pool.projects));
  const files = listFiles(projects);
  const jobs = projects.flatMap((part): Job<Project>[] => {
    if (part.folder !== undefined) return [{ part, path: part.folder }];
    const own = files.filter(({ projectName }) => projectName === part.name).map(({ file }) => file);
    if (own.length === 0) throw new Error(`vitest lists no file of the project ${part.name}`);
    return own.sort().map((file) => ({ part, path: relative(repositoryRoot, file) }));
  });
  return withDemands(jobs)
    .map((job) => (job.part.isWaiting && !job.demand ? { ...job, part: { ...job.part, lock: "waiting" } } : job))
    .sort((one, other) => durationMsOf(other) - durationMsOf(one) || guessedLength(other) - guessedLength(one));
}
