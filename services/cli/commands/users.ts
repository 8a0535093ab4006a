/** `baton users`: lists, adds and revokes the people who may use a secure cluster. */

import { type Command, Option } from "commander";
import { type UserRole, userRoles } from "../../../src/cluster/authority/role.ts";
import type { AuthorityClient } from "../../../src/cluster/rpc/client/authority-client.ts";
import { catalogue } from "../catalogue.ts";
import { action, addCommand, addGroup, type Host } from "../command.ts";
import { type ExitCode, exitCodes } from "../exit-code.ts";
import { listCommand, revokeCommand } from "../members/credentials.ts";
import { type CommonOptions, type Shell, withAuthority } from "../shell.ts";
import { registerExport } from "./users-export.ts";

export function registerUsers(program: Command, host: Host): void {
  const { shell } = host;
  const group = addGroup(program, {
    usage: "users",
    summary: catalogue.users.summary,
    examples: [
      { command: "baton users add alice --role operate", what: "print what alice runs on her machine" },
      { command: "baton users revoke alice", what: "revoke the certificates of alice" },
    ],
  });
  listCommand(group, host, "users", userRoles);
  addCommand(group, {
    usage: "add",
    summary: "print what a person runs on their machine to use this cluster",
    examples: [{ command: "baton users add bob --role view", what: "bob can read everything and change nothing" }],
  })
    .argument("<name>", "name of the person, as the audit shows it")
    .addOption(new Option("--role <role>", "what the person may do").choices(userRoles).default("view"))
    .action(
      action(host, (name: string, options: CommonOptions & { readonly role: UserRole }) =>
        withAuthority(shell, options, (authority) => addUser(shell, authority, name, options)),
      ),
    );
  revokeCommand(group, host, "user");
  registerExport(group, host);
}

/** The private key is created here and is not sent to the coordinator. */
async function addUser(
  { terminal }: Shell,
  authority: AuthorityClient,
  name: string,
  { role, json }: CommonOptions & { readonly role: UserRole },
): Promise<ExitCode> {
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
  if (json) terminal.json(identity);
  else {
    const lines =
      Buffer.from(JSON.stringify(identity))
        .toString("base64")
        .match(/.{1,100}/g) ?? [];
    terminal.note(`Give this to ${name} over a private channel. It contains a secret key:`);
    const command = "mkdir -p ~/.config/baton && (umask 077; base64 -d > ~/.config/baton/identity.json) <<end";
    terminal.write(`${[command, ...lines, "end"].join("\n")}\n`);
  }
  return exitCodes.done;
}
