/** Runs one job of the soak, and counts its tests. */
import { runScript, runVitest } from "../../run/suites.ts";
import { oneFailure, type Tally } from "../../run/tally.ts";
import type { Job } from "./jobs.ts";

/** As much processor time as nine services of other labs get. */
const priorityNice = -10;

export async function execute(
  { part, path }: Job,
  isFull: boolean,
  write: (output: Buffer | string) => void,
  variables: NodeJS.ProcessEnv = {},
): Promise<Tally> {
  const environment = { ...part.environment, ...variables, SOAK_FULL: String(isFull) };
  const options = {
    environment,
    write,
    isOneOfMany: true,
    nice: part.processors === undefined ? 0 : priorityNice,
    limitMinutes: isFull ? 300 : 90,
  };
  try {
    return await (part.project === undefined ? runScript(path, options) : runVitest([part.project], [path], options));
  } catch (error) {
    write(`FAILED ${path}\n${String(error)}\n`);
    return oneFailure;
  }
}
