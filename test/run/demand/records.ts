/** The recorded demands in the repository, and the measurements that runs leave in the checkout. Both have the same lines. */
import { appendFileSync, mkdirSync, readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { repositoryRoot } from "../../check/files.ts";
import type { Demand, Job } from "../schedule.ts";

export const recordsFile: string = join(import.meta.dirname, "recorded.txt");
export const measurementsFile: string = join(repositoryRoot, "node_modules/.cache/measured-demands.txt");

export interface Measurement extends Demand {
  readonly part: string;
  readonly path: string;
  readonly hasPassed: boolean;
}

const heading = "# Written by `npm run demands`. Columns: part, path, processor time in ms, duration in ms, result.\n";

function lineOf({ part, path, processorMs, durationMs, hasPassed }: Measurement): string {
  return `${part} ${path} ${processorMs} ${durationMs} ${hasPassed ? "passed" : "failed"}\n`;
}

export function readMeasurements(file: string): Measurement[] {
  return (readFileSync(file, "utf8").match(/^[^#\n].*/gm) ?? []).map((line) => {
    const [, part, path, used, duration, result] = /^(\S+) (\S+) (\d+) ([1-9]\d*) (passed|failed)$/.exec(line) ?? [];
    if (part === undefined || path === undefined) throw new Error(`${file}: this line is no measurement: ${line}`);
    return { part, path, processorMs: Number(used), durationMs: Number(duration), hasPassed: result === "passed" };
  });
}

export function saveMeasurement(
  { part, path }: Job,
  demand: Demand,
  hasPassed: boolean,
  file = measurementsFile,
): void {
  mkdirSync(dirname(file), { recursive: true });
  appendFileSync(file, lineOf({ part: part.name, path, ...demand, hasPassed }));
}

/** Keeps each file's last measurement. A failure may end a file early or late, so it never replaces a run that passed. */
export function recordsText(measurements: readonly Measurement[]): string {
  const byFile = Map.groupBy(measurements, ({ part, path }) => `${part} ${path}`);
  const kept = [...byFile.values()].flatMap((all) => all.findLast(({ hasPassed }) => hasPassed) ?? all.slice(-1));
  return heading + kept.map(lineOf).sort().join("");
}

export function withDemands<J extends Job>(jobs: readonly J[], file = recordsFile): J[] {
  const records = readMeasurements(file);
  return jobs.map((job) => ({
    ...job,
    demand: records.find(({ part, path }) => part === job.part.name && path === job.path),
  }));
}
