/** What `worker.ts` and `runner.ts` exchange. A trial runs tests of one file, with at most one mutant switched on. */
import { join } from "node:path";

export interface Trial {
  readonly file: string;
  /** Vitest's ids. The default is all tests. */
  readonly tests?: readonly string[] | undefined;
  readonly mutant?: number;
  /** The time in which the worker waits for a processor counts for neither limit. */
  readonly limits: { readonly processorMs: number; readonly idleMs: number };
}

export interface TestRecord {
  readonly id: string;
  readonly reached: readonly number[];
  readonly processorMs: number;
  readonly elapsedMs: number;
}

export interface Outcome {
  readonly result: "passed" | "failed" | "crashed" | "looped" | "hung";
  readonly failedTest?: string | undefined;
  /** The tests that have passed. */
  readonly tests: readonly TestRecord[];
  /** The mutants that the file has reached outside of its tests. */
  readonly shared: readonly number[];
}

export const socketPath = (directory: string): string => join(directory, "socket");

/** The JavaScript that the worker loads in place of a source file. */
export const codePath = (directory: string, source: string): string => join(directory, encodeURIComponent(source));
