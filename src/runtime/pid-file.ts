/** Reads the file in which another program has written its process id. */
import { readFileSync } from "node:fs";

/** Throws unless the id is positive: a signal to 0 or a negative number would reach whole groups of processes. */
export function readPid(file: string): number {
  const text = readFileSync(file, "utf8").trim();
  if (!/^[1-9]\d*$/.test(text)) throw new Error(`${file} contains no process id`);
  return Number(text);
}
