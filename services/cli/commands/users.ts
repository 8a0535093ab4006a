/** `baton users`: lists, adds and revokes the people who may use a secure cluster. */

import { accessSync, constants, existsSync, mkdirSync } from "node:fs";
import { join } from "node:path";
import { type Command, Option } from "commander";
import type { IdentityContent } from "../../../src/cluster/authority/identity.ts";
import { type UserRole, userRoles } from "../../../src/cluster/authority/role.ts";
import type { AuthorityClient } from "../../../src/cluster/rpc/client/authority-client.ts";
import { abortable } from "../../../src/runtime/abortable.ts";
import { catalogue } from "../catalogue.ts";
import { action, addCommand, addGroup, type Host } from "../command.ts";
import { type ExitCode, exitCodes } from "../exit-code.ts";
import { CommandFailed } from "../failure.ts";
import { listCommand, revokeCommand } from "../members/credentials.ts";
import { warnOfOutdatedNats, warnOfSharedAccount } from "../members/warnings.ts";
import { type CommonOptions, type Shell, withAuthority } from "../shell.ts";
import { registerExport } from "./users-export.ts";

interface AddOptions extends CommonOptions {
  readonly role: UserRole;
  readonly export?: string;
}

/** The output lacks the NATS servers if no coordinator names them in this time. */
const serversWaitMs = 5_000;
const identityName = "identity.json";

export function registerUsers(program: Command, host: Host): void {
  const { shell } = host;
  const group = addGroup(program, {
    usage: "users",
    summary: catalogue.users.summary,
    examples: [
      { command: "baton users add alice --role operate", what: "print what alice runs on her computer" },
      { command: "baton users revoke alice", what: "revoke the certificates of alice" },
    ],
  });
  listCommand(group, host, "users", userRoles);
  addCommand(group, {
    usage: "add",
    summary: "print what a user runs on their computer to use this cluster",
    examples: [
      { command: "baton users add bob --role view", what: "bob can read everything and change nothing" },
      { command: "baton users add logs --role collect --export keys", what: "files for a log collector" },
    ],
  })
    .argument("<name>", "name of the user, as the audit shows it")
    .addOption(new Option("--role <role>", "what the user may do").choices(userRoles).default("view"))
    .option("--export <directory>", "write the identity and its keys as files, instead of printing it")
    .action(
      action(host, (name: string, options: AddOptions) =>
        withAuthority(shell, options, (authority) => addUser(shell, authority, name, options)),
      ),
    );
  revokeCommand(group, host, "user");
  registerExport(group, host);
}

/** The private key is created here and is not sent to the coordinator. */
async function addUser(
  shell: Shell,
  authority: AuthorityClient,
  name: string,
  { role, json, export: directory }: AddOptions,
): Promise<ExitCode> {
  const { terminal } = shell;
  if (directory !== undefined) prepareDirectory(directory);
  const [{ createKeyPair }, { createNatsKey }, { clusterOf }] = await Promise.all([
    import("../../../src/cluster/authority/key-pair.ts"),
    import("../../../src/cluster/authority/nats-key.ts"),
    import("../../../src/cluster/authority/subject.ts"),
  ]);
  const { key, publicKey } = createKeyPair();
  const nats = createNatsKey();
  const added = await authority.addUser(role, name, publicKey, nats.publicKey);
  const identity = {
    ...{ cluster: clusterOf(added.certificate), role, name, key, trust: { plainAccepted: false, revoked: [] } },
    natsSeed: nats.seed,
    ...added,
  };
  if (directory !== undefined) await exportUser(shell, identity, directory, json);
  else if (json) terminal.json(identity);
  else {
    const lines =
      Buffer.from(JSON.stringify(identity))
        .toString("base64")
        .match(/.{1,100}/g) ?? [];
    terminal.note(`Give this to ${name} over a private channel. It contains a secret key:`);
    const command = "mkdir -p ~/.config/baton && (umask 077; base64 -d > ~/.config/baton/identity.json) <<end";
    terminal.write(`${[command, ...lines, "end"].join("\n")}\n`);
  }
  if (role === "collect")
    await Promise.all([warnOfOutdatedNats(shell, authority), warnOfSharedAccount(shell, authority, { role, name })]);
  return exitCodes.done;
}

/** Fails before the cluster has a user whose key nobody has. */
function prepareDirectory(directory: string): void {
  if ([identityName, "key.pem", "nats.nk"].some((name) => existsSync(join(directory, name))))
    throw new CommandFailed(
      exitCodes.wrongUsage,
      `${directory} has keys already`,
      "remove them, or name another directory",
    );
  mkdirSync(directory, { recursive: true, mode: 0o700 });
  accessSync(directory, constants.W_OK);
}

async function exportUser(shell: Shell, content: IdentityContent, directory: string, isJson?: boolean): Promise<void> {
  const [{ Identity }, { PersonEndpoints }, { knownEndpoints }, files] = await Promise.all([
    import("../../../src/cluster/authority/identity.ts"),
    import("../../../src/cluster/rpc/client/person-endpoints.ts"),
    import("../../../src/cluster/rpc/known-endpoints.ts"),
    import("../members/key-files.ts"),
  ]);
  const identity = new Identity(content);
  const file = files.writeKeyFile(directory, identityName, `${JSON.stringify(content)}\n`);
  const written = files.writeKeyFiles(identity, directory);
  using learning = new PersonEndpoints(identity);
  await abortable(learning.begin(), shell.clock.timeout(serversWaitMs, shell.signal)).catch(() => undefined);
  const natsServers = knownEndpoints(identity).all("nats").join(",");
  files.printSettings(shell.terminal, { identity: file, ...written, ...(natsServers && { natsServers }) }, isJson);
}
