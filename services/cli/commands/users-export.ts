/** `baton users export`: writes the person's identity as the files that other clients read. */
import { join, resolve } from "node:path";
import type { Command } from "commander";
import { ownIdentity } from "../../../src/cluster/authority/own-identity.ts";
import { action, addCommand, type Host } from "../command.ts";
import { type ExitCode, exitCodes } from "../exit-code.ts";
import { CommandFailed } from "../failure.ts";
import { table } from "../render/table.ts";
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
  const [{ writeSecretFile }, { inboxOf }] = await Promise.all([
    import("../../../src/cluster/authority/identity.ts"),
    import("../../../src/cluster/authority/nats-permissions.ts"),
  ]);
  const write = (name: string, text: string): string => {
    const file = join(resolve(directory), name);
    writeSecretFile(file, `${text.trim()}\n`);
    return file;
  };
  const { certificate, key, natsSeed } = identity.content;
  const written = {
    ca: write("ca.pem", identity.pem.ca),
    certificate: write("cert.pem", certificate),
    key: write("key.pem", key),
    ...(natsSeed !== undefined && { natsSeed: write("nats.nk", natsSeed), natsInboxPrefix: inboxOf(identity.subject) }),
  };
  const labels = {
    ca: "authority",
    certificate: "certificate",
    key: "key",
    natsSeed: "NATS nkey",
    natsInboxPrefix: "NATS inbox prefix",
  };
  const rows = Object.entries(written).map(([what, value]) => [labels[what as keyof typeof labels], value]);
  if (options.json) shell.terminal.json(written);
  else shell.terminal.lines(table(["SETTING", "VALUE"], rows));
  return exitCodes.done;
}
