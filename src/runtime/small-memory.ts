/** For a process that mostly waits, and that runs on every node of a cluster. */
import { setFlagsFromString } from "node:v8";

/** V8's optimising compilers take about 12 MB from their first use. Call this before loading the process's code. */
export function preferSmallMemory(): void {
  for (const flag of ["--no-opt", "--no-maglev", "--optimize-for-size"]) setFlagsFromString(flag);
}
