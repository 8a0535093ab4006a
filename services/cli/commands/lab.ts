/** `baton lab` and `baton demo`: a whole cluster in network namespaces of this machine. They parse their own arguments. */
import type { Command } from "commander";
import { withExamples } from "../examples.ts";

interface LabProgram {
  readonly name: string;
  readonly summary: string;
  readonly examples: readonly { readonly command: string; readonly what: string }[];
  /** Returns the exit code. It gets its arguments unparsed, because they may contain `--`. */
  run(args: readonly string[]): Promise<number>;
}

export const labPrograms: readonly LabProgram[] = [
  {
    name: "demo",
    summary: "move an address in a lab on this host, and show every connection",
    examples: [
      { command: "baton demo", what: "takes about 40 s; needs root" },
      { command: "baton demo floating", what: "keepalived without baton and with it" },
      { command: "baton demo --console", what: "move an address yourself, in a browser" },
    ],
    run: async (args) => await (await import("../../lab/demo/program.ts")).runDemo(args),
  },
  {
    name: "lab",
    summary: "run a baton cluster with clients in network namespaces of this host",
    examples: [
      { command: "baton lab up", what: "start it; needs root" },
      { command: "baton lab --help", what: "all its commands" },
    ],
    run: async (args) => await (await import("../../lab/program.ts")).runLab(args),
  },
];

/** Lists them in the help texts and in the completion scripts. */
export function registerLab(program: Command): void {
  for (const { name, summary, examples } of labPrograms)
    withExamples(program.command(name).description(summary), examples).allowExcessArguments().allowUnknownOption();
}
