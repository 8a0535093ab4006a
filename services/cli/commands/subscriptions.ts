/** `baton subscriptions`: the durable subscriptions to events, their failed events, and the consumers of log collectors. */
import { type Command, Option } from "commander";
import { isConsumerName } from "../../../src/core/api/name.ts";
import { catalogue } from "../catalogue.ts";
import { action, addCommand, addGroup, addressArgument, type Host } from "../command.ts";
import { type ExitCode, exitCodes } from "../exit-code.ts";
import { CommandFailed } from "../failure.ts";
import { durableArgument, natsOption, oneOf, sinceArgument } from "../flows/arguments.ts";
import type * as actions from "../subscriptions/actions.ts";

type Options = actions.SubscriptionsOptions;

export function registerSubscriptions(program: Command, host: Host): void {
  const group = addGroup(program, {
    usage: "subscriptions",
    summary: catalogue.subscriptions.summary,
    examples: [{ command: "baton subscriptions", what: "see how far behind your subscriptions are" }],
  });
  addCommand(
    group,
    {
      usage: "list",
      summary: "list your durable subscriptions, how far behind each is, and their failed events",
      examples: [{ command: "baton subscriptions list --all --json", what: "for a script that monitors them" }],
    },
    { isDefault: true },
  )
    .option("--all", "also list those of other users and NATS clients; only for administrators")
    .addOption(natsOption())
    .action(action(host, (options: Options) => run(host, "list", options)));
  registerFailedEvents(group, host);
  registerAdd(group, host);
  const remove = addCommand(group, {
    usage: "remove",
    summary: "remove a durable subscription, or a collector's consumer, whose processes have stopped",
    examples: [{ command: "baton subscriptions remove audit", what: "let audit begin anew" }],
  }).argument("<name>", "name of the subscription or consumer", consumerArgument);
  withOwner(remove, "remove").action(
    action(host, (name: string, options: Options) => run(host, "remove", options, name)),
  );
}

/** The commands for events that are set aside: name, summary, and the purpose of the example. */
const asideCommands = [
  ["redeliver", "let a subscription get events again that are set aside", "after you have mended the subscriber"],
  ["discard", "forget events that are set aside", "after you have dealt with them"],
] as const;

function registerFailedEvents(group: Command, host: Host): void {
  const named = (description: Parameters<typeof addCommand>[1]): Command =>
    addCommand(group, description).argument("<name>", "name of the subscription", durableArgument);
  const show = named({
    usage: "show",
    summary: "show the events of a subscription that have failed or are set aside",
    examples: [{ command: "baton subscriptions show audit --json", what: "get them for a script" }],
  });
  withOwner(show, "show").action(action(host, (name: string, options: Options) => run(host, "show", options, name)));
  const setAside = named({
    usage: "set-aside",
    summary: "let a subscription pass an event at which it fails",
    examples: [{ command: "baton subscriptions set-aside audit connections-41-7", what: "let audit go on" }],
  })
    .argument("<event>", "the event's key in the list of subscriptions", keyArgument)
    .option("--reason <text>", "a note for the list (default: the cause of the last failure)");
  withOwner(setAside, "change").action(
    action(host, (name: string, key: string, options: Options) => run(host, "setAside", options, name, [key])),
  );
  for (const [verb, summary, what] of asideCommands) {
    const command = named({
      usage: verb,
      summary,
      examples: [{ command: `baton subscriptions ${verb} audit --all`, what }],
    })
      .argument("[events...]", "the events' keys in the list of subscriptions")
      .option("--all", "all events that the subscription has set aside");
    withOwner(command, "change").action(
      action(host, (name: string, keys: readonly string[], options: Options) => {
        if (keys.length > 0 === (options.all ?? false))
          throw new CommandFailed(exitCodes.wrongUsage, "name the events, or give --all, but not both");
        return run(host, verb, options, name, keys.map(keyArgument));
      }),
    );
  }
}

const eventKinds = ["connections", "remaps", "audit", "cluster"] as const;

function registerAdd(group: Command, host: Host): void {
  addCommand(group, {
    usage: "add",
    summary: "create a durable consumer for a log collector that reads from NATS",
    examples: [
      { command: "baton subscriptions add vector --user logs", what: "for Vector, which pulls" },
      { command: "baton subscriptions add telegraf --user logs --push", what: "for Telegraf" },
    ],
  })
    .argument("<name>", "name of the consumer", durableArgument)
    .option("--push", "NATS pushes the messages to a queue group of that name; the collector needs the role collect")
    .addOption(
      new Option("--events <kind>", "which events it gets (default: connections)")
        .choices(eventKinds)
        .argParser((text) => oneOf(eventKinds, text)),
    )
    .option("--address <address>", "only the connections of this address", addressArgument)
    .option("--since <time>", "begin then, and not at the oldest event: 1h, or 2026-01-31T12:00", (text) =>
      sinceArgument(text, host.shell.clock.nowMs()),
    )
    .option("--user <name>", "the consumer belongs to this user; only for administrators")
    .addOption(natsOption())
    .action(action(host, (name: string, options: Options) => run(host, "add", options, name)));
}

function withOwner(command: Command, verb: string): Command {
  const unowned = new Option("--unowned", `${verb} the subscription that belongs to no user; only for administrators`);
  return command
    .option("--user <name>", `${verb} the subscription of this user; only for administrators`)
    .addOption(unowned.conflicts("user"))
    .addOption(natsOption());
}

function keyArgument(text: string): string {
  return text.trim().toLowerCase();
}

/** Other NATS clients may choose more names than baton does. */
function consumerArgument(text: string): string {
  return isConsumerName(text) ? text : durableArgument(text);
}

async function run(
  { shell }: Host,
  verb: keyof typeof actions,
  options: Options,
  name = "",
  keys: readonly string[] = [],
): Promise<ExitCode> {
  const { connectEvents } = await import("../flows/connection.ts");
  const act = (await import("../subscriptions/actions.ts"))[verb];
  await using events = await connectEvents(shell, options, "baton subscriptions");
  const { json, lines } = await act({ events, options, name, keys, nowMs: shell.clock.nowMs() });
  if (options.json) shell.terminal.json(json);
  else shell.terminal.lines(lines);
  return exitCodes.done;
}
