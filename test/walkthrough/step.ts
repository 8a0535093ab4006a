/** A walkthrough is a list of commands, as a reader of the documents types them, each with its expected result. */
import type { OutputPlace } from "../unit/docs/documented-commands.ts";

export interface Step {
  readonly command: string;
  /** Where a walkthrough has several hosts: the one that runs the command. */
  readonly host?: string;
  /** Matches standard output and standard error together. */
  readonly prints?: RegExp;
  /** The blocks of the pages that show this output. */
  readonly shownAt?: readonly OutputPlace[];
  /** A file on the host that gets the output, for later steps. */
  readonly savedAs?: string;
  /** Default: 0. */
  readonly exitCode?: number;
  /** `repeated`: until the result is the expected one. `background`: a service, which later steps check. */
  readonly mode: "once" | "repeated" | "background";
}

export const run = (command: string, prints?: RegExp): Step => ({ command, mode: "once", ...(prints && { prints }) });
export const retry = (command: string, prints?: RegExp): Step => ({ ...run(command, prints), mode: "repeated" });
export const start = (command: string): Step => ({ command, mode: "background" });
export const exits = (exitCode: number, step: Step): Step => ({ ...step, exitCode });
export const on = (host: string, ...steps: readonly Step[]): Step[] => steps.map((step) => ({ ...step, host }));
export const write = (file: string, text: string): Step => run(`cat >${file} <<'END'\n${text}END`);

/** The page shows the step's output. `place` names the page's command if the step types it differently. */
export const shown = (page: string, step: Step, place: Partial<OutputPlace> = {}): Step => ({
  ...step,
  shownAt: [...(step.shownAt ?? []), { page, command: step.command, ...place }],
});

export const empty = /^$/;
