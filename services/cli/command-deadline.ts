/** `--on-deadline fail` for the commands that start remaps. The command ends at the deadline, and the remaps continue. */
import type { RemapGoal } from "../../src/core/api/goal.ts";
import { exitCodes } from "./exit-code.ts";
import { CommandFailed } from "./failure.ts";
import type { PolicyOptions } from "./policy-options.ts";
import type { Shell } from "./shell.ts";

type DeadlineOptions = Pick<PolicyOptions, "deadline" | "onDeadline"> & { readonly wait?: RemapGoal };

/** One timer can't wait for the longest deadline. */
const lookMs = 100;
const listAndCut = "baton remaps --open  lists what is left, and  baton remaps cut ADDRESS  resets its connections";

export class CommandDeadline implements Disposable {
  /** For the client, whose calls then throw CommandFailed at the deadline. */
  readonly shell: Shell;
  /** The phase for which the command waits. */
  readonly goal: RemapGoal | undefined;
  readonly #afterMs: number | undefined;
  readonly #passed = new AbortController();
  #timer: Disposable | undefined;

  /** @throws CommandFailed if the options contradict each other */
  constructor(shell: Shell, { deadline, onDeadline, wait }: DeadlineOptions) {
    const fails = onDeadline === "fail";
    if (fails && deadline === undefined)
      throw new CommandFailed(exitCodes.wrongUsage, "--on-deadline needs a --deadline");
    if (fails && wait === "draining")
      throw new CommandFailed(
        exitCodes.wrongUsage,
        "--on-deadline fail waits for the end of the drain",
        "leave out --wait draining",
      );
    this.goal = fails ? "completed" : wait;
    this.#afterMs = fails ? deadline : undefined;
    this.shell = { ...shell, signal: AbortSignal.any([shell.signal, this.#passed.signal]) };
  }

  /** Call it when the coordinator has accepted the request. */
  start(next: string = listAndCut, message: string = "the deadline has passed, and the drain continues"): void {
    if (this.#afterMs === undefined) return;
    const { clock } = this.shell;
    const endMs = clock.monotonicMs() + this.#afterMs;
    const late = new CommandFailed(exitCodes.failed, message, next);
    this.#timer = clock.every(lookMs, () => {
      if (clock.monotonicMs() >= endMs) this.#passed.abort(late);
    });
  }

  [Symbol.dispose](): void {
    this.#timer?.[Symbol.dispose]();
  }
}
