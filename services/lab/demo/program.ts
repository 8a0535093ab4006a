/** `baton demo [NAME]`: chooses a demo, and ends it in order after an error or Ctrl-C. */

import { join } from "node:path";
import { installationDirectory } from "../../../src/runtime/installation.ts";
import { type MissingRight, missingRight } from "../rights.ts";
import { runConsoleDemo } from "./console.ts";
import { runRemapDemo } from "./demo.ts";
import { runFloatingDemo } from "./floating/demo.ts";
import { Screen } from "./screen.ts";

const wrongUsage = 2;
const interrupted = 130;

const demos = [
  { name: "remap", run: runRemapDemo, summary: "a cluster moves an address under open connections (default)" },
  { name: "floating", run: runFloatingDemo, summary: "keepalived moves an address, without baton and with it" },
  { name: "console", run: runConsoleDemo, summary: "you move an address in a browser; also as --console" },
] as const;

const usage = [
  "Usage: baton demo [NAME]",
  "",
  ...demos.map(({ name, summary }) => `  ${name.padEnd(10)}${summary}`),
  "",
].join("\n");

/** Returns the exit code. */
export async function runDemo(args: readonly string[]): Promise<number> {
  const wanted = args.join(" ").replace(/^--console$/, "console") || demos[0].name;
  const demo = demos.find(({ name }) => name === wanted);
  if (demo === undefined) return explainUsage(wanted);
  const missing = missingRight();
  if (missing !== undefined) return explainRight(missing);
  const controller = new AbortController();
  // A terminal sends Ctrl-C to npm and to this process, and npm passes it on. The second signal must not end the clean-up.
  for (const name of ["SIGINT", "SIGTERM"] as const) process.on(name, () => controller.abort());
  const { signal } = controller;
  using screen = new Screen(process.stdout);
  try {
    return await demo.run(screen, signal);
  } catch (error) {
    if (signal.aborted) return interrupted;
    process.stderr.write(`demo: ${error instanceof Error ? error.message : String(error)}\n`);
    return 1;
  }
}

function explainRight({ cause, next }: MissingRight): number {
  const picture = join(installationDirectory, "docs", "remap.svg");
  process.stderr.write(`demo: ${cause}\nnext: ${next}\nThis picture shows a move: ${picture}\n`);
  return 1;
}

function explainUsage(wanted: string): number {
  const isHelp = /(?:^| )(?:-h|--help)$/.test(wanted);
  if (isHelp) process.stdout.write(usage);
  else process.stderr.write(`demo: there is no demo ${wanted}\n${usage}`);
  return isHelp ? 0 : wrongUsage;
}
