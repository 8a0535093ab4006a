/** `baton nodes`: lists, invites, removes and revokes the hosts of a secure cluster. */

import { type Command, Option } from "commander";
import { controlRole } from "../../../src/cluster/authority/control-token.ts";
import { type NodeRole, nodeRoles } from "../../../src/cluster/authority/role.ts";
import type { CreatedToken } from "../../../src/cluster/rpc/client/authority-client.ts";
import { catalogue } from "../catalogue.ts";
import { action, addCommand, addGroup, durationArgument, type Host } from "../command.ts";
import { type ExitCode, exitCodes } from "../exit-code.ts";
import { inviteControlHost, registerRetry } from "../members/control-hosts.ts";
import { listCommand, revokeCommand } from "../members/credentials.ts";
import { warnOfSameName } from "../members/warnings.ts";
import { tokenLifetimeMs } from "../setup/command-parts.ts";
import { type CommonOptions, type Shell, withAuthority } from "../shell.ts";
import { registerRemove } from "./nodes-remove.ts";
import { registerRotateAuthority } from "./nodes-rotate-authority.ts";
import { registerTokens } from "./nodes-tokens.ts";

interface AddOptions extends CommonOptions {
  readonly role: NodeRole | typeof controlRole;
  readonly valid?: number;
}

export function registerNodes(program: Command, host: Host): void {
  const { shell } = host;
  const { terminal } = shell;
  const group = addGroup(program, {
    usage: "nodes",
    summary: catalogue.nodes.summary,
    examples: [
      { command: "baton nodes", what: "list them" },
      { command: "baton nodes add vm-c --role agent", what: "print the command with which vm-c joins" },
      { command: "baton nodes add c2 --role control", what: "the same for a host with coordinator, tracker and NATS" },
      { command: "baton nodes remove vm-c", what: "retire vm-c, if it has no connections" },
      { command: "baton nodes revoke vm-c", what: "revoke the certificates of vm-c" },
    ],
  });
  listCommand(group, host, "nodes", nodeRoles);
  addCommand(group, {
    usage: "add",
    summary: "print the command with which a new host joins",
    examples: [{ command: "baton nodes add gw2 --role gateway", what: "valid once, for 24 hours" }],
  })
    .argument("<name>", "name of the node")
    .addOption(new Option("--role <role>", "role of the node").choices([...nodeRoles, controlRole]).default("agent"))
    .option("--valid <duration>", "how long the token is valid (default: 24h)", durationArgument)
    .action(action(host, (name: string, options: AddOptions) => addNode(shell, name, options)));
  registerTokens(group, host);
  registerRemove(group, host);
  registerRetry(group, host);
  revokeCommand(group, host, "node");
  registerRotateAuthority(group, host);
  addCommand(group, {
    usage: "require-certificates",
    summary: "refuse connections without a certificate, at the end of a change to a secure cluster",
    examples: [
      {
        command: "baton nodes require-certificates",
        what: "run it when `baton doctor` lists no member without a certificate",
      },
    ],
  }).action(
    action(host, (options: CommonOptions) =>
      withAuthority(shell, options, async (authority) => {
        await authority.requireCertificates();
        if (options.json) terminal.json({ plainAccepted: false });
        else terminal.lines([["Connections without a certificate are refused within a minute."]]);
        return exitCodes.done;
      }),
    ),
  );
}

async function addNode(shell: Shell, name: string, options: AddOptions): Promise<ExitCode> {
  const { role, valid = tokenLifetimeMs } = options;
  const print = ({ endpoint, token, expiresAtMs }: CreatedToken): ExitCode => {
    const command = `baton join ${endpoint} ${token}`;
    if (options.json) shell.terminal.json({ name, role, command, expiresAtMs });
    else shell.terminal.write(`${command}\n`);
    return exitCodes.done;
  };
  if (role === controlRole) return print(await inviteControlHost(shell, options, name, valid));
  return await withAuthority(shell, options, async (authority) => {
    const code = print(await authority.createToken(role, name, valid));
    await warnOfSameName(shell, authority, { role, name });
    return code;
  });
}
