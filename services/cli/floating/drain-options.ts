/** The options of the commands that wait for a host's drain. */
import { Option } from "commander";
import { policyRefusals } from "../../../src/core/api/policy.ts";
import { type UnusedOption, unusedOptions } from "../../../src/core/api/unused-options.ts";
import { durationArgument } from "../command.ts";
import { exitCodes } from "../exit-code.ts";
import { CommandFailed } from "../failure.ts";
import { cutOptions } from "../policy-options.ts";
import { type DeadlineAction, onDeadlineOption } from "../shared-options.ts";

/** Durations in milliseconds. */
export interface DrainOptions {
  readonly deadline?: number;
  readonly onDeadline?: DeadlineAction;
  /** The time over which the resets are spread. It begins at the deadline. */
  readonly cutOver?: number;
  readonly closeIdle?: number;
}

export function drainOptions(): Option[] {
  return [
    new Option("--deadline <duration>", "stop waiting after this time (default: no limit)").argParser(durationArgument),
    onDeadlineOption("fail"),
    ...cutOptions(),
  ];
}

/** The command only warns at the deadline. */
export function waitsPastDeadline({ onDeadline }: DrainOptions): boolean {
  return onDeadline === "wait" || onDeadline === "keep";
}

export function resetsConnections({ onDeadline, closeIdle }: DrainOptions): boolean {
  return onDeadline === "cut" || closeIdle !== undefined;
}

const needs: Readonly<Record<UnusedOption, string>> = {
  onDeadline: "--on-deadline needs a --deadline",
  cutOverMs: "--cut-over needs a --deadline and --on-deadline cut",
};

export function checkDrainOptions({ deadline, onDeadline, cutOver, closeIdle }: DrainOptions): void {
  const [unused] = unusedOptions({ deadlineMs: deadline, onDeadline, cutOverMs: cutOver });
  if (unused !== undefined) throw new CommandFailed(exitCodes.wrongUsage, needs[unused]);
  const [refusal] = policyRefusals({
    ...(cutOver !== undefined && { cutOverMs: cutOver }),
    ...(closeIdle !== undefined && { closeIdleMs: closeIdle }),
  });
  if (refusal !== undefined) throw new CommandFailed(exitCodes.wrongUsage, refusal.message);
}
