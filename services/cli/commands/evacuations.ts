/** `baton evacuations`: lists, shows, watches and stops evacuations. */

import type { Command } from "commander";
import type { BatonClient } from "../../../src/cluster/rpc/client/baton-client.ts";
import { type Evacuation, evacuationToJson } from "../../../src/core/api/evacuation.ts";
import { catalogue } from "../catalogue.ts";
import { action, addCommand, addGroup, type CommandText, type Host } from "../command.ts";
import { printListing } from "../empty-listing.ts";
import { withEvacuations } from "../evacuation/calls.ts";
import { watchEvacuation } from "../evacuation/watch.ts";
import { type ExitCode, exitCodes } from "../exit-code.ts";
import { evacuationDetails, evacuationTable } from "../render/evacuation.ts";
import type { CommonOptions, Shell } from "../shell.ts";

/** A command about one evacuation. */
interface OneCommand extends Omit<CommandText, "examples"> {
  readonly what: string;
  run(shell: Shell, coordinators: BatonClient, id: string, json: boolean): Promise<ExitCode>;
}

/** An id of the form that coordinators generate. */
const exampleId = "emwtn347e-2c28e18215";

const commands: readonly OneCommand[] = [
  {
    usage: "show",
    summary: "show an evacuation and the state of each of its addresses",
    what: "see which addresses still wait",
    run: async (shell, coordinators, id, json) => show(shell, await coordinators.getEvacuation(id), json),
  },
  {
    usage: "watch",
    summary: "show the progress of an evacuation until all its remaps have ended",
    exitCodes:
      "0 every remap is completed and the instance is free, 1 otherwise, 130 stopped by Ctrl-C (the evacuation continues)",
    what: "wait until the instance is free",
    async run(shell, coordinators, id, json) {
      const { source, undo = false } = await coordinators.getEvacuation(id);
      return await watchEvacuation(shell, coordinators, { id, source, undo, goal: "completed", json });
    },
  },
  {
    usage: "stop",
    summary: "start no further remaps of an evacuation",
    details:
      "Remaps that have started continue. To move the remaining addresses later, repeat the command that began the evacuation, such as `baton drain`.",
    what: "leave the remaining addresses where they are",
    run: async (shell, coordinators, id, json) => show(shell, await coordinators.stopEvacuation(id), json),
  },
];

export function registerEvacuations(program: Command, host: Host): void {
  const { shell } = host;
  const group = addGroup(program, {
    usage: "evacuations",
    summary: catalogue.evacuations.summary,
    examples: [
      { command: "baton evacuations", what: "list evacuations, newest first" },
      { command: `baton evacuations stop ${exampleId}`, what: "start no further remaps" },
    ],
  });
  const examples = [{ command: "baton evacuations list --open", what: "list the evacuations in progress" }];
  addCommand(group, { usage: "list", summary: "list evacuations, newest first", examples }, { isDefault: true })
    .option("--open", "only evacuations in progress")
    .action(
      action(host, (options: CommonOptions & { readonly open?: true }) =>
        withEvacuations(shell, options, async (coordinators) => {
          const found = await coordinators.listEvacuations({ openOnly: options.open === true });
          await printListing(shell, coordinators, options, {
            isEmpty: found.length === 0,
            json: () => found.map(evacuationToJson),
            lines: () => evacuationTable(found),
          });
          return exitCodes.done;
        }),
      ),
    );
  for (const { what, run, ...text } of commands)
    addCommand(group, { ...text, examples: [{ command: `baton evacuations ${text.usage} ${exampleId}`, what }] })
      .argument("<id>", "id of the evacuation")
      .action(
        action(host, (id: string, options: CommonOptions) =>
          withEvacuations(shell, options, (coordinators) => run(shell, coordinators, id, options.json === true)),
        ),
      );
}

function show({ terminal }: Shell, evacuation: Evacuation, json: boolean): ExitCode {
  if (json) terminal.json(evacuationToJson(evacuation));
  else terminal.lines(evacuationDetails(evacuation));
  return exitCodes.done;
}
