/** `baton remaps`: lists, watches and changes remaps. */

import { type Command, InvalidArgumentError, Option } from "commander";
import type { BatonClient } from "../../../src/cluster/rpc/client/baton-client.ts";
import type { Remap } from "../../../src/core/api/remap.ts";
import { remapToJson } from "../../../src/core/api/remap-json.ts";
import { formatPrefix, type IpAddress, type Prefix } from "../../../src/core/flow/address.ts";
import type { Port } from "../../../src/core/flow/port.ts";
import { catalogue } from "../catalogue.ts";
import {
  action,
  addCommand,
  addGroup,
  addressArgument,
  durationArgument,
  type Host,
  integerArgument,
} from "../command.ts";
import { printListing } from "../empty-listing.ts";
import { type ExitCode, exitCodes } from "../exit-code.ts";
import { percentArgument } from "../policy-options.ts";
import { findRemap, type Purpose, remapLabel } from "../remap-name.ts";
import { remapDetails, remapTable } from "../render/remap.ts";
import { clientOption, singlePortsOption, yesOption } from "../shared-options.ts";
import { type CommonOptions, type Shell, withCoordinators } from "../shell.ts";
import { watchRemap } from "../watch.ts";

interface ListOptions extends CommonOptions {
  readonly address?: IpAddress;
  readonly open?: true;
  readonly limit?: number;
}

interface OrderOptions extends CommonOptions {
  readonly yes?: true;
  readonly cut?: true;
  readonly client?: readonly Prefix[];
  readonly port?: readonly Port[];
}

/** A command that changes one remap. The coordinator answers with a remap. */
interface Order {
  readonly name: "abort" | "cut" | "release";
  readonly summary: string;
  readonly details: string;
  readonly what: string;
  /** Asked on a terminal. Without one, the command acts at once, because scripts rely on that. */
  question(options: OrderOptions): string;
  options?(): readonly Option[];
  give(coordinators: BatonClient, id: string, options: OrderOptions): Promise<Remap>;
}

const limitMax = 1_000_000;

const remapNames = "the remap's address, its id, or the beginning of its id";
const example = "203.0.113.10";

const orders: readonly Order[] = [
  {
    name: "abort",
    summary: "abort a remap",
    details:
      "If the address has not moved yet, baton undoes its preparations. " +
      "If the address has moved, baton starts a new remap back to the source, and prints the new remap.",
    what: "undo the remap",
    question: ({ cut }) => (cut ? "Abort this remap, and reset the target's connections?" : "Abort this remap?"),
    options: () => [new Option("--cut", "reset the target's connections, because the target is broken")],
    give: (coordinators, id, { cut }) => coordinators.abortRemap(id, { cut: cut === true }),
  },
  {
    name: "cut",
    summary: "reset the remaining connections of a draining remap, and finish it",
    details:
      "Use it if you cannot wait until all connections have ended.\n\n" +
      "With --client or --port, baton resets only the matching connections, and goes on waiting for the others. " +
      "If you started the remap with --cut-over, baton spreads the resets over that time.",
    what: "reset the remaining connections",
    question: ({ client, port }) =>
      (client ?? port) ? "Reset the matching connections?" : "Reset all remaining connections?",
    options: () => [clientOption(), singlePortsOption("only connections to these ports")],
    give: cut,
  },
  {
    name: "release",
    summary: "finish a remap that drains past its deadline because of --on-deadline keep",
    details: "The source resets the remaining connections.",
    what: "reset the remaining connections and finish",
    question: () => "Reset all remaining connections?",
    give: (coordinators, id) => coordinators.releaseRemap(id),
  },
];

/** The coordinator takes one network in a call. */
async function cut(coordinators: BatonClient, id: string, { client = [], port: ports }: OrderOptions): Promise<Remap> {
  const networks = [...new Set(client.map(formatPrefix))];
  const last = networks.at(-1);
  if ((last ?? ports) === undefined) return await coordinators.cutRemap(id);
  for (const each of networks.slice(0, -1))
    await coordinators.cutConnections(id, { client: each, ...(ports && { ports }) });
  return await coordinators.cutConnections(id, { ...(last && { client: last }), ...(ports && { ports }) });
}

export function registerRemaps(program: Command, host: Host): void {
  const group = addGroup(program, {
    usage: "remaps",
    summary: catalogue.remaps.summary,
    examples: [
      { command: "baton remaps", what: "list all remaps, newest first" },
      { command: `baton remaps watch ${example}`, what: "show the progress until the remap ends" },
      { command: `baton remaps deadline ${example} 1h`, what: "end the drain in one hour" },
    ],
  });
  addList(group, host);
  addShow(group, host);
  addWatch(group, host);
  for (const order of orders) addOrder(group, host, order);
  addDeadline(group, host);
  addShare(group, host);
}

function addList(group: Command, host: Host): void {
  const { shell } = host;
  addCommand(
    group,
    {
      usage: "list",
      summary: "list remaps, newest first",
      examples: [{ command: "baton remaps list --open --json", what: "print the remaps in progress as JSON" }],
    },
    { isDefault: true },
  )
    .option("--address <address>", "only remaps of this public address", addressArgument)
    .option("--open", "only remaps in progress")
    .option(
      "--limit <number>",
      "maximum number of remaps (default: 1000); more than that includes old ones from the cluster's history",
      integerArgument(limitMax),
    )
    .action(
      action(host, (options: ListOptions) =>
        withCoordinators(shell, options, async (coordinators) => {
          const filter = {
            openOnly: options.open === true,
            ...(options.address && { address: options.address }),
            ...(options.limit !== undefined && { limit: options.limit }),
          };
          const remaps = await coordinators.listRemaps(filter);
          await printListing(shell, coordinators, options, {
            isEmpty: remaps.length === 0,
            json: () => remaps.map(remapToJson),
            lines: () => remapTable(remaps, shell.clock.nowMs()),
          });
          return exitCodes.done;
        }),
      ),
    );
}

function addShow(group: Command, host: Host): void {
  addCommand(group, {
    usage: "show",
    summary: "show the phase and the measurements of a remap, and what it waits for",
    examples: [
      { command: `baton remaps show ${example}`, what: "show its open remap, or else its newest" },
      { command: "baton remaps show rmwtn3", what: "show the remap whose id begins like this" },
    ],
  })
    .argument("<id>", remapNames)
    .action(
      action(host, (name: string, options: CommonOptions) =>
        withRemap(host.shell, options, name, "read", async (coordinators, id) =>
          showRemap(host.shell, await coordinators.getRemap(id), options),
        ),
      ),
    );
}

function addWatch(group: Command, host: Host): void {
  addCommand(group, {
    usage: "watch",
    summary: "show the progress of a remap until it ends",
    details: "Ctrl-C stops the command but not the remap.",
    exitCodes:
      "0 completed and the source is free of this address, 1 failed or aborted or the address is back at the source, " +
      "130 stopped by Ctrl-C",
    examples: [
      { command: `baton remaps watch ${example}`, what: "show the progress" },
      { command: `baton remaps watch ${example} --json`, what: "print one JSON object for each change" },
    ],
  })
    .argument("<id>", remapNames)
    .action(
      action(host, (name: string, options: CommonOptions) =>
        withRemap(host.shell, options, name, "read", (coordinators, id) =>
          watchRemap(host.shell, coordinators, { id, goal: "completed", json: options.json === true }),
        ),
      ),
    );
}

function addOrder(group: Command, host: Host, order: Order): void {
  const { terminal, signal } = host.shell;
  const command = addCommand(group, {
    usage: order.name,
    summary: order.summary,
    details: `${order.details}\n\nOn a terminal, baton first asks. Without a terminal, it acts at once, also without --yes.`,
    exitCodes: "1 failed or not confirmed",
    examples: [{ command: `baton remaps ${order.name} ${example}`, what: order.what }],
  });
  for (const option of order.options?.() ?? []) command.addOption(option);
  command
    .argument("<id>", remapNames)
    .addOption(yesOption())
    .action(
      action(host, (name: string, options: OrderOptions) =>
        withRemap(host.shell, options, name, order.name === "abort" ? "abort" : "change", async (coordinators, id) => {
          const asks = terminal.interactive && !options.yes && !options.json;
          if (asks && !(await terminal.confirm(order.question(options), signal))) {
            terminal.note("The remap was not changed.");
            return exitCodes.failed;
          }
          return showRemap(host.shell, await order.give(coordinators, id, options), options);
        }),
      ),
    );
}

function addDeadline(group: Command, host: Host): void {
  addCommand(group, {
    usage: "deadline",
    summary: "set or remove the deadline of a draining remap",
    examples: [
      { command: `baton remaps deadline ${example} 1h`, what: "set the deadline to one hour from now" },
      { command: `baton remaps deadline ${example} none`, what: "remove the deadline" },
    ],
  })
    .argument("<id>", remapNames)
    .argument("<duration>", "time from now until the deadline, or none", deadlineArgument)
    .action(
      action(host, (name: string, deadline: number | "none", options: CommonOptions) =>
        withRemap(host.shell, options, name, "change", async (coordinators, id) => {
          const remap = await coordinators.setDeadline(id, deadline === "none" ? undefined : deadline);
          return showRemap(host.shell, remap, options);
        }),
      ),
    );
}

function addShare(group: Command, host: Host): void {
  addCommand(group, {
    usage: "share",
    summary: "change the target's share of new connections in a draining remap",
    details:
      "Open connections stay where they are. " +
      "If an earlier --ramp is still changing the share, this command stops it. " +
      "The drain can end only at 100%, because the source gets new connections until then.",
    examples: [
      { command: `baton remaps share ${example} 50%`, what: "give the target half of the new connections" },
      { command: `baton remaps share ${example} 100% --ramp 10m`, what: "give it all of them within ten minutes" },
    ],
  })
    .argument("<id>", remapNames)
    .argument("<percent>", "from 0% to 100%", percentArgument)
    .option("--ramp <duration>", "reach the share step by step over this time", durationArgument)
    .action(
      action(host, (name: string, percent: number, options: CommonOptions & { readonly ramp?: number }) =>
        withRemap(host.shell, options, name, "change", async (coordinators, id) =>
          showRemap(host.shell, await coordinators.setShare(id, percent, { rampMs: options.ramp ?? 0 }), options),
        ),
      ),
    );
}

function withRemap(
  shell: Shell,
  options: CommonOptions,
  name: string,
  purpose: Purpose,
  body: (coordinators: BatonClient, id: string) => Promise<ExitCode>,
): Promise<ExitCode> {
  return withCoordinators(shell, options, async (coordinators) => {
    const found = await findRemap(coordinators, name, purpose);
    // A question may follow, and the user must know which remap it is about.
    if (found !== undefined && purpose !== "read" && !options.json) shell.terminal.note(`Remap ${remapLabel(found)}`);
    return await body(coordinators, found?.id ?? name);
  });
}

function deadlineArgument(text: string): number | "none" {
  if (text === "none") return text;
  try {
    return durationArgument(text);
  } catch (error) {
    throw error instanceof InvalidArgumentError
      ? new InvalidArgumentError(`${error.message} To remove the deadline, use none.`)
      : error;
  }
}

function showRemap({ terminal, clock }: Shell, remap: Remap, options: CommonOptions): ExitCode {
  if (options.json) terminal.json(remapToJson(remap));
  else terminal.lines(remapDetails(remap, clock.nowMs()));
  return exitCodes.done;
}
