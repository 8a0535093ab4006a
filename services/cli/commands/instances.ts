/** `baton instances`: lists and cordons instances, and removes dead ones. */

import type { Command } from "commander";
import { action, addCommand, type Host } from "../command.ts";
import { exitCodes } from "../exit-code.ts";
import { registerGroup } from "../members/node-group.ts";
import { instanceJson, instanceTable } from "../render/inventory.ts";
import { type CommonOptions, withCoordinators } from "../shell.ts";

export function registerInstances(program: Command, host: Host): void {
  const group = registerGroup(program, host, {
    name: "instances",
    noun: "instance",
    example: "vm-a",
    refusal: "the agent is connected, an address is mapped to the instance, or a new remap moves one there",
    list: (coordinators) => coordinators.listInstances(),
    remove: (coordinators, name) => coordinators.removeInstance(name),
    json: instanceJson,
    table: instanceTable,
  });
  addCordon(group, host, "cordon", "keep evacuations and failovers from choosing an instance");
  addCordon(group, host, "uncordon", "let evacuations and failovers choose an instance again");
}

function addCordon(group: Command, host: Host, usage: "cordon" | "uncordon", summary: string): void {
  const { shell } = host;
  addCommand(group, {
    usage,
    summary,
    details:
      "When baton itself picks the new host for an address, it never picks a cordoned instance. " +
      (usage === "cordon"
        ? "The instance keeps the addresses that it has. To move them away too, use `baton drain`."
        : "This command ends the cordon, but moves no address. `baton resume` also brings the instance's addresses back."),
    examples: [{ command: `baton instances ${usage} vm-a`, what: `${usage} vm-a` }],
  })
    .argument("<name>", "name of the instance")
    .action(
      action(host, (name: string, options: CommonOptions) =>
        withCoordinators(shell, options, async (coordinators) => {
          const view = await coordinators.cordonInstance(name, usage === "cordon");
          if (options.json) shell.terminal.json(instanceJson(view));
          else shell.terminal.lines([[`instance ${name} is ${usage}ed`]]);
          return exitCodes.done;
        }),
      ),
    );
}
