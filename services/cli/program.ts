/** Builds the command tree and runs one command. */
import { Command, CommanderError } from "commander";
import { version } from "../../src/runtime/version.ts";
import { type Host, withExamples } from "./command.ts";
import { registerAddresses } from "./commands/addresses.ts";
import { registerCluster } from "./commands/cluster.ts";
import { registerCompletion } from "./commands/completion.ts";
import { registerConfig } from "./commands/config.ts";
import { registerDoctor } from "./commands/doctor.ts";
import { registerEvacuate } from "./commands/evacuate.ts";
import { registerEvacuations } from "./commands/evacuations.ts";
import { registerFloating } from "./commands/floating.ts";
import { registerFlows } from "./commands/flows.ts";
import { registerLab } from "./commands/lab.ts";
import { registerMembers } from "./commands/members.ts";
import { registerGateways, registerInstances } from "./commands/nodes.ts";
import { registerRemap } from "./commands/remap.ts";
import { registerRemaps } from "./commands/remaps.ts";
import { registerServices } from "./commands/services.ts";
import { type ExitCode, exitCodes } from "./exit-code.ts";
import { explainFailure } from "./failure.ts";
import type { Shell } from "./shell.ts";

const helpCodes = new Set(["commander.helpDisplayed", "commander.version"]);

export async function runProgram(shell: Shell, args: readonly string[], handOver: () => void): Promise<ExitCode> {
  let code: ExitCode = exitCodes.done;
  const finish = (ended: ExitCode): void => {
    code = ended;
  };
  try {
    await buildProgram({ shell, finish, handOver }).parseAsync(args, { from: "user" });
    return code;
  } catch (error) {
    if (error instanceof CommanderError) return helpCodes.has(error.code) ? exitCodes.done : exitCodes.wrongUsage;
    if (shell.signal.aborted) return exitCodes.interrupted;
    const failure = explainFailure(error);
    for (const line of failure.lines) shell.terminal.note(line);
    return failure.exitCode;
  }
}

export function buildProgram(host: Host): Command {
  const program = new Command("baton")
    .description("Moves a public IP address from one machine to another while every open connection keeps working.")
    .version(version)
    .exitOverride()
    .showHelpAfterError("next: run the command with --help for its usage and examples");
  withExamples(program, [
    { command: "baton addresses", what: "list public addresses and their instances" },
    {
      command: "baton remap 203.0.113.10 --to vm-b --wait completed",
      what: "move an address, and wait until the old instance is free",
    },
    { command: "baton remaps", what: "list remaps" },
  ]);
  registerAddresses(program, host);
  registerInstances(program, host);
  registerGateways(program, host);
  registerRemap(program, host);
  registerEvacuate(program, host);
  registerRemaps(program, host);
  registerEvacuations(program, host);
  registerFloating(program, host);
  registerFlows(program, host);
  registerCluster(program, host);
  registerMembers(program, host);
  registerDoctor(program, host);
  registerConfig(program, host);
  registerCompletion(program, host);
  registerServices(program, host);
  registerLab(program);
  program.addHelpText(
    "after",
    "\nExit codes: 0 success, 1 failure, 2 wrong usage, 3 refused because of the cluster's state, 4 no leading coordinator reachable, 130 stopped by Ctrl-C.",
  );
  return program;
}
