/** The options of `baton drain` and `baton resume`. */
import { type Command, InvalidArgumentError, Option } from "commander";
import type { Check } from "../../../src/core/api/check.ts";
import { type IgnoreWord, ignoreWordForms, type Overrides, parseIgnoreWord } from "../../../src/core/api/overrides.ts";
import type { DrainOptions } from "../floating/drain-options.ts";
import type { FloatingOptions } from "../floating/host-config.ts";
import { listOf } from "../repeated-options.ts";
import { portRangesOption } from "../shared-options.ts";
import type { CommonOptions } from "../shell.ts";

export interface HostOptions extends CommonOptions, FloatingOptions, DrainOptions, Overrides {
  readonly to?: readonly string[];
  readonly check?: readonly Check[];
  readonly dryRun?: true;
}

/** Adds `--ignore`, and hides the older options that it replaces. The command passes its options through `withOverrides`. */
export function addOverrideOptions(command: Command): Command {
  const what = `go on in spite of these causes, separated by commas: ${ignoreWordForms}`;
  command.addOption(new Option("--ignore <causes>", what).argParser(listOf(ignoreArgument)));
  for (const older of [
    portRangesOption("--ignore-ports <ports>", "the older form of --ignore with ports"),
    new Option("--ignore-checks", "the older form of --ignore peer-priority"),
    new Option("--skip-checks", "the older form of --ignore address-checks"),
    new Option("--skip-segment-proof", "the older form of --ignore segment-proof"),
  ])
    command.addOption(older.hideHelp());
  return command;
}

function ignoreArgument(text: string): IgnoreWord {
  const word = parseIgnoreWord(text);
  if (word === undefined) throw new InvalidArgumentError(`Expected ${ignoreWordForms}.`);
  return word;
}
