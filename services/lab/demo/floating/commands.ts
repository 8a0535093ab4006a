/** Runs the demo's commands on a host of a pair. */
import { spawn } from "node:child_process";
import { createInterface } from "node:readline";
import type { OpenLab } from "../../directory.ts";
import { hostOf } from "../../lab.ts";
import { LabError } from "../../lab-error.ts";
import { batonAt } from "../../pair/programs.ts";
import { ports } from "../../traffic/protocol.ts";

/** The measured server is none of the programs that baton knows, so the command names its ports. */
export const initArguments: readonly string[] = [
  "floating",
  "init",
  "--include",
  `${ports.echo}-${ports.datagrams},${ports.http}`,
  "--yes",
];
export const drainArguments = ["floating", "drain", "--deadline", "2m"] as const;

/** @throws LabError if the command fails, or the abort reason */
export async function runBaton(
  lab: OpenLab,
  host: string,
  args: readonly string[],
  onLine: (line: string) => void,
  signal: AbortSignal,
): Promise<void> {
  const child = spawn("ip", batonAt(lab, hostOf(lab, host), args), {
    stdio: ["ignore", "pipe", "pipe"],
    detached: true,
    signal,
  });
  for (const input of [child.stdout, child.stderr]) createInterface({ input }).on("line", onLine);
  const exitCode = await new Promise<number>((resolve) => {
    child.once("error", () => resolve(1));
    child.once("close", (code) => resolve(code ?? 1));
  });
  signal.throwIfAborted();
  if (exitCode !== 0) throw new LabError(`baton ${args.join(" ")} failed with exit code ${exitCode}`);
}
