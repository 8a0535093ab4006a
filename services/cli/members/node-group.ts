/** The subcommands `list` and `rm`, which `baton instances` and `baton gateways` share. */

import type { Command } from "commander";
import type { BatonClient } from "../../../src/cluster/rpc/client/baton-client.ts";
import type { Json } from "../../../src/core/api/json.ts";
import { catalogue } from "../catalogue.ts";
import { action, addCommand, addGroup, type Host, removeAliases } from "../command.ts";
import { printListing } from "../empty-listing.ts";
import { exitCodes } from "../exit-code.ts";
import type { Line } from "../render/text.ts";
import { type CommonOptions, withCoordinators } from "../shell.ts";

interface ListOptions extends CommonOptions {
  readonly name?: string;
  readonly disconnected?: true;
}

/** What differs between the two commands. */
interface NodeGroup<View> {
  readonly name: "instances" | "gateways";
  readonly noun: string;
  readonly example: string;
  /** When a coordinator refuses to remove the node. */
  readonly refusal: string;
  list(coordinators: BatonClient): Promise<View[]>;
  remove(coordinators: BatonClient, name: string): Promise<void>;
  json(view: View): Json;
  table(views: readonly View[], nowMs: number): Line[];
}

export function registerGroup<View extends { readonly name: string; readonly connected: boolean }>(
  program: Command,
  host: Host,
  nodes: NodeGroup<View>,
): Command {
  const { shell } = host;
  const { terminal } = shell;
  const { name, noun, example, refusal } = nodes;
  const group = addGroup(program, {
    usage: name,
    summary: catalogue[name].summary,
    examples: [
      { command: `baton ${name}`, what: `list all ${noun}s` },
      { command: `baton ${name} rm ${example}`, what: `remove a dead ${noun}` },
    ],
  });

  addCommand(
    group,
    {
      usage: "list",
      summary: `list the ${noun}s and whether they are connected`,
      examples: [{ command: `baton ${name} list --json`, what: "print the list as JSON" }],
    },
    { isDefault: true },
  )
    .option("--name <text>", `only ${noun}s whose names contain this text`)
    .option("--disconnected", `only ${noun}s that are not connected`)
    .action(
      action(host, (options: ListOptions) =>
        withCoordinators(shell, options, async (coordinators) => {
          const all = await nodes.list(coordinators);
          const part = options.name?.toLowerCase() ?? "";
          const views = all.filter(
            (view) => view.name.toLowerCase().includes(part) && !(options.disconnected && view.connected),
          );
          const isFiltered = views.length === 0 && all.length > 0;
          await printListing(shell, coordinators, options, {
            isEmpty: all.length === 0,
            json: () => views.map(nodes.json),
            lines: () => (isFiltered ? [[`no ${noun} matches`]] : nodes.table(views, shell.clock.nowMs())),
          });
          return exitCodes.done;
        }),
      ),
    );

  addCommand(group, {
    usage: "rm",
    summary: `remove a dead ${noun}, so that remaps no longer wait for it`,
    details: `The coordinator refuses this while ${refusal}. The host keeps its certificate. To remove a host for good, use \`baton nodes remove\`.`,
    examples: [{ command: `baton ${name} rm ${example}`, what: `remove ${example}` }],
  })
    .aliases(removeAliases)
    .argument("<name>", `name of the ${noun}`)
    .action(
      action(host, (node: string, options: CommonOptions) =>
        withCoordinators(shell, options, async (coordinators) => {
          await nodes.remove(coordinators, node);
          if (options.json) terminal.json({ removed: node });
          else terminal.lines([[`${noun} ${node} is removed`]]);
          return exitCodes.done;
        }),
      ),
    );
  return group;
}
