/** `baton backup`, `baton restore` and `baton reconnect`: recovery from the loss of all control hosts. */

import type { Command } from "commander";
import { personIdentityFile } from "../../../src/runtime/discovery.ts";
import { catalogue } from "../catalogue.ts";
import { action, addGroup, type CommandText, type Host, hostArgument } from "../command.ts";
import { type ExitCode, exitCodes } from "../exit-code.ts";
import { filesOf, startedJson, startedLines } from "../setup/command-parts.ts";
import type { Shell } from "../shell.ts";

interface Options {
  readonly json?: true;
  readonly directory?: string;
  readonly address?: string;
  readonly nats?: true;
}

export function registerBackup(program: Command, host: Host): void {
  const add = (text: CommandText, run: (shell: Shell, argument: string, options: Options) => Promise<ExitCode>) =>
    addGroup(program, text)
      .option("--directory <path>", "this host's files are below this directory, if `baton init` had this option")
      .option("--json", "print JSON")
      .action(action(host, (argument: string, options: Options) => run(host.shell, argument, options)));
  add(
    {
      usage: "backup",
      summary: catalogue.backup.summary,
      details: "Run it as root on a coordinator's host. The file contains the key of the cluster's CA.",
      examples: [{ command: "baton backup /var/backups/baton.backup", what: "replace the earlier backup" }],
    },
    backup,
  ).argument("<file>", "the file to write");
  add(
    {
      usage: "restore",
      summary: catalogue.restore.summary,
      details:
        "Run it on a new host, in place of `baton init`. The cluster's other hosts need not join again. The command refuses while the old control host still runs.",
      examples: [{ command: "baton restore baton.backup", what: "best on a host with the address of the lost one" }],
    },
    restore,
  )
    .argument("<file>", "a file that `baton backup` has written")
    .option(
      "--address <address>",
      "this host's address in the fabric (default: the saved one, or else detected)",
      hostArgument,
    )
    .option("--nats", "run NATS on this host, also if the saved host used a server on another one");
  add(
    {
      usage: "reconnect",
      summary: catalogue.reconnect.summary,
      examples: [{ command: "baton reconnect 10.77.0.42", what: "the line that `baton restore` has printed" }],
    },
    reconnect,
  ).argument("<address>", "address of the restored host", hostArgument);
}

async function backup({ terminal, clock, signal }: Shell, file: string, options: Options): Promise<ExitCode> {
  const [{ saveBackup }, files] = await Promise.all([import("../backup/save.ts"), filesOf(options.directory)]);
  const saved = await saveBackup({ files, file, nowMs: clock.nowMs(), signal });
  if (options.json) terminal.json({ ...saved, streams: saved.streams.map((stream) => ({ ...stream })) });
  else {
    terminal.write(`Saved the cluster in ${saved.file} (${Math.ceil(saved.bytes / 1_024)} KiB).\n`);
    const secret = "The file contains the key of the cluster's CA. Keep it secret, and copy it to another host.";
    terminal.write(`${saved.hasAuthority ? secret : "Copy the file to another host."}\n`);
  }
  return exitCodes.done;
}

async function restore({ terminal, clock, signal }: Shell, file: string, options: Options): Promise<ExitCode> {
  const [{ restoreBackup }, files] = await Promise.all([import("../backup/restore.ts"), filesOf(options.directory)]);
  const restored = await restoreBackup({
    files,
    file,
    address: options.address,
    hasNats: options.nats ?? false,
    nowMs: clock.nowMs(),
    signal,
  });
  const { createdAtMs, address, notes, started } = restored;
  const command = restored.reconnect && `baton reconnect ${restored.reconnect}`;
  if (options.json) {
    terminal.json({ createdAtMs, address, notes: [...notes], reconnect: command ?? null, ...startedJson(started) });
    return exitCodes.done;
  }
  terminal.write(`Restored the backup of ${new Date(createdAtMs).toISOString()} at ${address}.\n`);
  for (const note of notes) terminal.write(`${note}\n`);
  terminal.lines(startedLines(started));
  terminal.write(
    command === undefined
      ? "Members connect by themselves.\n"
      : `\nMembers don't know this address. On every other host, and for every user:\n${command}\n`,
  );
  return exitCodes.done;
}

async function reconnect({ terminal, env, signal }: Shell, address: string, options: Options): Promise<ExitCode> {
  const [command, files] = await Promise.all([import("../backup/reconnect.ts"), filesOf(options.directory)]);
  const done = await command.reconnect({ files, address, personFile: personIdentityFile(env), signal });
  const { endpoint, members, restarted, toRestart } = done;
  if (options.json) {
    terminal.json({ endpoint, members: [...members], restarted: [...restarted], toRestart: [...toRestart] });
    return exitCodes.done;
  }
  for (const member of members) terminal.write(`The ${member} now uses the coordinator at ${endpoint}.\n`);
  for (const role of restarted) terminal.write(`Restarted baton-${role}.\n`);
  for (const role of toRestart) terminal.write(`Restart the ${role}.\n`);
  return exitCodes.done;
}
