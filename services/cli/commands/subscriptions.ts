/** `baton subscriptions`: lists and removes the durable subscriptions to events. */
import { type Command, Option } from "commander";
import { catalogue } from "../catalogue.ts";
import { action, addCommand, addGroup, type Host } from "../command.ts";
import type { NatsOptions } from "../event-access.ts";
import { type ExitCode, exitCodes } from "../exit-code.ts";
import { CommandFailed } from "../failure.ts";
import { durableArgument, natsOption } from "../flows/arguments.ts";
import { subscriptionLines } from "../render/subscriptions.ts";
import type { Shell } from "../shell.ts";

interface ListOptions extends NatsOptions {
  readonly all?: true;
}

interface RemoveOptions extends NatsOptions {
  readonly user?: string;
  readonly unowned?: true;
}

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
      summary: "list your durable subscriptions, and how far behind each is",
      examples: [{ command: "baton subscriptions list --all --json", what: "for a script that monitors them" }],
    },
    { isDefault: true },
  )
    .option("--all", "also list those of other users and NATS clients; only for administrators")
    .addOption(natsOption())
    .action(action(host, (options: ListOptions) => list(host.shell, options)));
  addCommand(group, {
    usage: "remove",
    summary: "remove the position of a durable subscription whose processes have stopped",
    examples: [{ command: "baton subscriptions remove audit", what: "let audit begin anew" }],
  })
    .argument("<name>", "name of the subscription", durableArgument)
    .option("--user <name>", "remove the subscription of this user; only for administrators")
    .addOption(
      new Option("--unowned", "remove the subscription that belongs to no user; only for administrators").conflicts(
        "user",
      ),
    )
    .addOption(natsOption())
    .action(action(host, (name: string, options: RemoveOptions) => remove(host.shell, name, options)));
}

async function list(shell: Shell, options: ListOptions): Promise<ExitCode> {
  const { connectEvents } = await import("../flows/connection.ts");
  await using events = await connectEvents(shell, options, "baton subscriptions");
  const found = await events.subscriptions(options);
  if (options.json) shell.terminal.json(found.map((one) => ({ ...one })));
  else shell.terminal.lines(subscriptionLines(found, options.all ?? false, shell.clock.nowMs()));
  return exitCodes.done;
}

async function remove(shell: Shell, name: string, options: RemoveOptions): Promise<ExitCode> {
  const { connectEvents } = await import("../flows/connection.ts");
  await using events = await connectEvents(shell, options, "baton subscriptions");
  if (!(await events.forget(name, { user: options.unowned ? null : options.user })))
    throw new CommandFailed(
      exitCodes.refused,
      `there is no durable subscription ${name} ${options.unowned ? "without a user" : `of ${options.user ?? "yours"}`}`,
      "see the names and users with  baton subscriptions",
    );
  if (options.json) shell.terminal.json({ removed: name });
  else shell.terminal.lines([[`Removed the subscription ${name}.`]]);
  return exitCodes.done;
}
