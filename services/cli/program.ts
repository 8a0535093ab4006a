/** The tree of all commands. */

import type { Command } from "commander";
import { type Host, withExamples } from "./command.ts";
import { registerAddresses } from "./commands/addresses.ts";
import { registerBackup } from "./commands/backup.ts";
import { registerCluster } from "./commands/cluster.ts";
import { registerCompletion } from "./commands/completion.ts";
import { registerConfig } from "./commands/config.ts";
import { registerConsole } from "./commands/console.ts";
import { registerDoctor } from "./commands/doctor.ts";
import { registerEdges } from "./commands/edges.ts";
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
import { registerStatus } from "./commands/status.ts";
import { rootCommand } from "./root-command.ts";

export function buildProgram(host: Host): Command {
  const program = rootCommand();
  withExamples(program, [
    { command: "baton addresses", what: "list public addresses and their instances" },
    {
      command: "baton remap 203.0.113.10 --to vm-b --wait completed",
      what: "move an address, and wait until the old instance is free",
    },
    { command: "baton remaps", what: "list remaps" },
  ]);
  registerStatus(program, host);
  registerConsole(program, host);
  registerAddresses(program, host);
  registerInstances(program, host);
  registerGateways(program, host);
  registerRemap(program, host);
  registerEvacuate(program, host);
  registerRemaps(program, host);
  registerEvacuations(program, host);
  registerEdges(program, host);
  registerFloating(program, host);
  registerFlows(program, host);
  registerCluster(program, host);
  registerMembers(program, host);
  registerBackup(program, host);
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
