/** A program that runs beside a test, with all that it has printed. */
import { type ChildProcessWithoutNullStreams, type SpawnOptionsWithoutStdio, spawn } from "node:child_process";
import { killed } from "./killed.ts";

export class RunningProgram implements AsyncDisposable {
  readonly child: ChildProcessWithoutNullStreams;
  /** Resolves with the exit code when the output is complete. */
  readonly ended: Promise<number | null>;
  /** Standard output and standard error. */
  output = "";

  constructor([program = "", ...args]: readonly string[], options: SpawnOptionsWithoutStdio = {}) {
    this.child = spawn(program, args, options);
    for (const stream of [this.child.stdout, this.child.stderr])
      stream.setEncoding("utf8").on("data", (chunk: string) => {
        this.output += chunk;
      });
    this.ended = new Promise((resolve) => this.child.once("close", resolve));
  }

  [Symbol.asyncDispose](): Promise<void> {
    return killed(this.child);
  }
}
