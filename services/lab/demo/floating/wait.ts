/** Runs `baton floating wait` on a host of a pair. */
import { spawn } from "node:child_process";
import { createInterface } from "node:readline";
import type { OpenLab } from "../../directory.ts";
import { hostOf } from "../../lab.ts";
import { batonAt } from "../../pair/programs.ts";

export const waitArguments = ["floating", "wait", "--deadline", "1m"] as const;

/** Resolves with the exit code, which is 1 after `signal` has aborted. */
export function runWait(
  lab: OpenLab,
  host: string,
  onLine: (line: string) => void,
  signal: AbortSignal,
): Promise<number> {
  const child = spawn("ip", batonAt(lab, hostOf(lab, host), waitArguments), {
    stdio: ["ignore", "pipe", "pipe"],
    detached: true,
    signal,
  });
  for (const input of [child.stdout, child.stderr]) createInterface({ input }).on("line", onLine);
  return new Promise((resolve) => {
    child.once("error", () => resolve(1));
    child.once("close", (code) => resolve(code ?? 1));
  });
}
