/** `baton users export`: writes the person's identity as the files that other clients read. */
import type { Command } from "commander";
import { ownIdentity } from "../../../src/cluster/authority/own-identity.ts";
import { action, addCommand, type Host } from "../command.ts";
import { type ExitCode, exitCodes } from "../exit-code.ts";
import { CommandFailed } from "../failure.ts";
import { type CommonOptions, refreshOwnIdentity, type Shell } from "../shell.ts";

export function registerExport(group: Command, host: Host): void {
  addCommand(group, {
    usage: "export",
    summary: "write your own certificate and keys as files for other gRPC and NATS clients",
    examples: [
      { command: "baton users export keys", what: "ca.pem, cert.pem, key.pem and nats.nk in the directory keys" },
    ],
  })
    .argument("<directory>", "where the files go")
    .action(
      action(host, (directory: string, options: CommonOptions) => exportIdentity(host.shell, directory, options)),
    );
}

async function exportIdentity(shell: Shell, directory: string, options: CommonOptions): Promise<ExitCode> {
  await refreshOwnIdentity(shell, options);
  const identity = ownIdentity();
  if (identity === undefined)
    throw new CommandFailed(
      exitCodes.wrongUsage,
      "you have no identity in ~/.config/baton/identity.json, and BATON_IDENTITY is not set",
      "ask an administrator for  baton users add NAME",
    );
  const { printSettings, writeKeyFiles } = await import("../members/key-files.ts");
  printSettings(shell.terminal, writeKeyFiles(identity, directory), options.json);
  return exitCodes.done;
}
