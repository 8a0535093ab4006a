/** Runs `baton rehearse`, and moves the address whenever it asks for that. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";
import { text } from "node:stream/consumers";
import { batonProgram } from "../../../services/lab/program-kind.ts";
import type { KindResult } from "../../../src/host/rehearsal/waiting.ts";

export interface Rehearsed {
  readonly code: number;
  readonly kept: boolean;
  readonly kinds: readonly KindResult[];
}

/** `inside`: the words that run a program on the client's host. */
export async function rehearsed(
  inside: readonly string[],
  options: readonly string[],
  ...moves: (() => unknown)[]
): Promise<Rehearsed> {
  const [program = "", ...args] = [...inside, batonProgram, "rehearse", ...options, "--json"];
  const child = spawn(program, args);
  const ended = Promise.all([once(child, "exit"), text(child.stdout)]);
  const notes: string[] = [];
  try {
    for await (const line of createInterface({ input: child.stderr })) {
      notes.push(line);
      if (line.includes("Now run:")) await moves.shift()?.();
    }
    const [[code], output] = await ended;
    if (!output.includes('"kinds"')) throw new Error(`baton rehearse: ${notes.join("\n")}${output}`);
    return { code, ...JSON.parse(output) };
  } finally {
    child.kill();
  }
}
