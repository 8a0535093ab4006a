/** `baton drain-at-shutdown` */
import { type Command, Option } from "commander";
import { catalogue } from "../catalogue.ts";
import { action, addGroup, type Host } from "../command.ts";
import { type ExitCode, exitCodes } from "../exit-code.ts";
import { CommandFailed } from "../failure.ts";
import type { Shell } from "../shell.ts";
import { limitArgument, type ShutdownLimit } from "../shutdown/limit.ts";
import {
  describeShutdown,
  expectShutdownUnits,
  powerOffLimitMs,
  readShutdownLimit,
  setShutdownLimit,
} from "../shutdown/units.ts";

interface Options {
  readonly json?: true;
  readonly powerOff?: ShutdownLimit;
  readonly now?: true;
  readonly afterBoot?: true;
  readonly directory?: string;
}

export function registerDrainAtShutdown(program: Command, host: Host): void {
  addGroup(program, {
    usage: "drain-at-shutdown",
    summary: catalogue["drain-at-shutdown"].summary,
    details:
      "At a shutdown, the host first moves its floating addresses and its cluster's addresses to other hosts. " +
      "systemd stops your servers only after that drain.",
    examples: [
      { command: "baton drain-at-shutdown 5m", what: "delay each shutdown by at most five minutes" },
      { command: "baton drain-at-shutdown", what: "show the setting" },
    ],
  })
    .argument("[duration]", "the longest delay, or off", limitArgument)
    .addOption(
      new Option("--power-off <duration>", "the longest delay of a power-off (default: 30s)")
        .argParser(limitArgument)
        .conflicts(["now", "afterBoot"]),
    )
    .option("--now", "drain now, as systemd does at shutdown, and change no setting")
    .addOption(
      new Option("--after-boot", "undo the drain of the floating addresses, as systemd does at boot").conflicts("now"),
    )
    .addOption(
      new Option("--directory <directory>", "use the configuration below this directory").env("BATON_DIRECTORY"),
    )
    .addOption(new Option("--json", "print the setting as JSON").conflicts(["now", "afterBoot"]))
    .action(action(host, (limit: ShutdownLimit | undefined, options: Options) => run(host.shell, limit, options)));
}

async function run(shell: Shell, limit: ShutdownLimit | undefined, options: Options): Promise<ExitCode> {
  if (options.afterBoot) return (await import("../shutdown/run.ts")).resumeAfterBoot(shell, options);
  if (options.now) {
    if (typeof limit !== "number") throw new CommandFailed(exitCodes.wrongUsage, "--now needs a duration");
    return (await import("../shutdown/run.ts")).drainForShutdown(shell, limit, options);
  }
  const { powerOff } = options;
  if (powerOff === "off" || (powerOff !== undefined && (typeof limit !== "number" || powerOff > limit)))
    throw new CommandFailed(
      exitCodes.wrongUsage,
      "--power-off needs a duration, and one for reboots that is at least as long",
      "for example: baton drain-at-shutdown 5m --power-off 2m",
    );
  if (limit !== undefined) {
    expectShutdownUnits(options.directory);
    const { addHint, readFloating } = await import("../floating/host-config.ts");
    if (limit !== "off" && (await readFloating(options)) === undefined)
      throw new CommandFailed(exitCodes.refused, "this host has no agent", `run  ${addHint}  or  baton join`);
    setShutdownLimit(limit, powerOff);
    if (limit !== "off") await (await import("../shutdown/obstacle.ts")).warnOfObstacles(shell);
  }
  const present = readShutdownLimit();
  if (options.json)
    shell.terminal.json({
      limitMs: present === "off" ? null : present,
      ...(present !== "off" && { powerOffLimitMs: powerOffLimitMs(present) }),
    });
  else shell.terminal.lines([[describeShutdown(present)]]);
  return exitCodes.done;
}
