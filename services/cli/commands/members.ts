/** `baton init`, `baton join`, `baton nodes`, `baton users` and `baton gossip`: who belongs to the cluster. */

import { readFileSync } from "node:fs";
import { type Command, Option } from "commander";
import { controlRole, parseControlToken } from "../../../src/cluster/authority/control-token.ts";
import { type NodeRole, nodeRoles, type UserRole, userRoles } from "../../../src/cluster/authority/role.ts";
import type { AuthorityClient, CreatedToken, Credential } from "../../../src/cluster/rpc/client/authority-client.ts";
import { nameFault } from "../../../src/core/api/name.ts";
import { ports } from "../../../src/core/api/ports.ts";
import { type Prefix, parsePrefix } from "../../../src/core/flow/address.ts";
import { bareHost, formatEndpoint, parseEndpoint } from "../../../src/runtime/endpoint.ts";
import { catalogue } from "../catalogue.ts";
import { action, addCommand, addGroup, durationArgument, type Host } from "../command.ts";
import { withExamples } from "../examples.ts";
import { type ExitCode, exitCodes } from "../exit-code.ts";
import { CommandFailed } from "../failure.ts";
import { warnOfOutdatedNats, warnOfSameName } from "../member-warnings.ts";
import { table } from "../render/table.ts";
import type { Line } from "../render/text.ts";
import type { HostFiles, Started } from "../setup/host-files.ts";
import { type CommonOptions, type Shell, withAuthority } from "../shell.ts";
import { awaitStore, inviteControlHost, registerRemove } from "./control-hosts.ts";
import { registerExport } from "./export-identity.ts";
import { registerRotateAuthority } from "./rotate-authority.ts";

const hourMs = 3_600_000;
const tokenLifetimeMs = 24 * hourMs;
const directoryText = "write everything below this directory (default: /etc/baton, /var/lib/baton and /run/baton)";

interface InitOptions {
  readonly json?: true;
  readonly directory?: string;
  readonly address?: string;
  readonly gateway?: true;
  readonly agent?: true;
  readonly agents?: string;
  readonly gateways?: string;
}

interface JoinOptions {
  readonly json?: true;
  readonly directory?: string;
  readonly nats?: true;
}

interface AddOptions extends CommonOptions {
  readonly role: NodeRole | typeof controlRole;
  readonly valid?: number;
}

export function registerMembers(program: Command, host: Host): void {
  registerInit(program, host);
  registerJoin(program, host);
  registerNodes(program, host);
  registerUsers(program, host);
  registerGossip(program, host);
}

function registerInit(program: Command, host: Host): void {
  const command = program
    .command("init")
    .description(catalogue.init.summary)
    .argument("[public-prefixes]", "prefixes of the public addresses, separated by commas; only gateways need them")
    .option("--agents <names>", "print a `baton join` line for each of these instances")
    .option("--gateways <names>", "print a `baton join` line for each of these gateways")
    .option("--agent", "this host is an instance too")
    .option("--gateway", "this host is a gateway too")
    .option("--address <address>", "this host's address in the fabric (default: detected)")
    .option("--directory <path>", directoryText)
    .option("--json", "print JSON");
  withExamples(command, [
    { command: "baton init --agent --agents vm-b", what: "a cluster of two machines, without gateways" },
    { command: "baton init 203.0.113.0/24 --gateway --agents vm-a,vm-b", what: "a gateway and two instances" },
  ]).action(
    action(host, (prefixes: string | undefined, options: InitOptions) => init(host.shell, prefixes ?? "", options)),
  );
}

async function init({ terminal, clock }: Shell, prefixes: string, options: InitOptions): Promise<ExitCode> {
  const [{ initialize }, files] = await Promise.all([import("../setup/init.ts"), filesOf(options.directory)]);
  const done = await initialize({
    files,
    publicPrefixes: listOf(prefixes).map(prefixOf),
    address: options.address,
    gateway: options.gateway ?? false,
    agent: options.agent ?? false,
    invited: [...invited("agent", options.agents), ...invited("gateway", options.gateways)],
    tokenLifetimeMs,
    nowMs: clock.nowMs(),
  });
  const { cluster, joins, plainAccepted, started } = done;
  if (options.json) {
    terminal.json({ cluster, plainAccepted, joins: joins.map((join) => ({ ...join })), ...startedJson(started) });
    return exitCodes.done;
  }
  terminal.lines([
    [`The cluster ${cluster} has an authority, whose key is on this host only.`],
    ...startedLines(started),
  ]);
  for (const { name, command } of joins) terminal.write(`\nOn ${name}, within 24 hours:\n${command}\n`);
  if (plainAccepted) terminal.write("\nHosts without a certificate are still accepted. `baton doctor` lists them.\n");
  return exitCodes.done;
}

function registerJoin(program: Command, host: Host): void {
  const { shell } = host;
  const command = program
    .command("join")
    .description(catalogue.join.summary)
    .argument("<coordinator>", "address of a coordinator")
    .argument("<token>", "token from `baton init` or `baton nodes add`; - reads it from standard input")
    .option("--nats", "for a coordinator: keep the list of members current for the NATS server of this host")
    .option("--directory <path>", directoryText)
    .option("--json", "print JSON");
  withExamples(command, [
    { command: "baton join 10.77.0.41:7400 baton1.…", what: "the line that the coordinator's host has printed" },
  ]).action(
    action(host, async (address: string, text: string, options: JoinOptions) => {
      const [{ joinHost }, files] = await Promise.all([import("../setup/join.ts"), filesOf(options.directory)]);
      const token = text === "-" ? readFileSync(0, "utf8") : text;
      const endpoint = parseEndpoint(address)?.text ?? formatEndpoint(bareHost(address), ports.coordinator);
      const request = {
        files,
        endpoint,
        token,
        hasNats: options.nats ?? false,
        nowMs: shell.clock.nowMs(),
        signal: shell.signal,
      };
      const control = parseControlToken(token);
      const { role, name, cluster, started } = await (control === undefined
        ? joinHost(request)
        : (await import("../setup/join-control.ts")).joinControlHost(request, control));
      const isRunning = control !== undefined && started.commands.length === 0;
      const store = isRunning ? [[await awaitStore(shell, `unix:${files.run}/coordinator.sock`)]] : [];
      if (options.json) shell.terminal.json({ role, name, cluster, ...startedJson(started) });
      else
        shell.terminal.lines([
          [`This host is the ${control === undefined ? role : "control host"} ${name} of the cluster ${cluster}.`],
          ...startedLines(started),
          ...store,
        ]);
      return exitCodes.done;
    }),
  );
}

function registerNodes(program: Command, host: Host): void {
  const { shell } = host;
  const { terminal } = shell;
  const group = addGroup(program, {
    usage: "nodes",
    summary: catalogue.nodes.summary,
    examples: [
      { command: "baton nodes", what: "list them" },
      { command: "baton nodes add vm-c --role agent", what: "print the command with which vm-c joins" },
      { command: "baton nodes add c2 --role control", what: "the same for a host with coordinator, tracker and NATS" },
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
  registerRemove(group, host);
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

function registerUsers(program: Command, host: Host): void {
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

function registerGossip(program: Command, host: Host): void {
  const { shell } = host;
  const group = addGroup(program, {
    usage: "gossip",
    summary: catalogue.gossip.summary,
    examples: [{ command: "baton gossip rotate-key", what: "replace it" }],
  });
  addCommand(group, {
    usage: "rotate-key",
    summary: "replace the key while all members run",
    examples: [{ command: "baton gossip rotate-key", what: "the rotation ends within three minutes" }],
  }).action(
    action(host, (options: CommonOptions) =>
      withAuthority(shell, options, async (authority) => {
        const atMs = await authority.rotateGossipKey();
        if (options.json) shell.terminal.json({ completeAtMs: atMs });
        else shell.terminal.lines([[`All members use only the new key from ${new Date(atMs).toISOString()} on.`]]);
        return exitCodes.done;
      }),
    ),
  );
}

function listCommand(group: Command, host: Host, noun: string, roles: readonly string[]): void {
  const { shell } = host;
  addCommand(
    group,
    {
      usage: "list",
      summary: `list the ${noun} with their certificates`,
      examples: [{ command: `baton ${noun} list --json`, what: "for a script" }],
    },
    { isDefault: true },
  ).action(
    action(host, (options: CommonOptions) =>
      withAuthority(shell, options, async (authority) => {
        const { credentials } = await authority.credentials();
        const found = credentials.filter(({ role }) => roles.includes(role));
        if (options.json) shell.terminal.json(found.map((one) => ({ ...one })));
        else shell.terminal.lines(credentialTable(found));
        return exitCodes.done;
      }),
    ),
  );
}

function revokeCommand(group: Command, host: Host, kind: "node" | "user"): void {
  const { shell } = host;
  addCommand(group, {
    usage: "revoke",
    summary: `refuse all certificates of a ${kind}, within a minute`,
    examples: [{ command: `baton ${kind}s revoke ${kind === "node" ? "vm-c" : "alice"}`, what: "everywhere" }],
  })
    .argument("<name>", `name of the ${kind}`)
    .action(
      action(host, (name: string, options: CommonOptions) =>
        withAuthority(shell, options, async (authority) => {
          const certificates = await authority.revoke(name, kind === "user");
          if (options.json) shell.terminal.json({ revoked: name, certificates });
          else shell.terminal.lines([[`${name} is refused everywhere within a minute.`]]);
          await warnOfOutdatedNats(shell, authority);
          return exitCodes.done;
        }),
      ),
    );
}

function credentialTable(found: readonly Credential[]): Line[] {
  // A renewal leaves the earlier certificate in the list until it expires.
  const keyOf = ({ role, name, revoked }: Credential): string => `${role} ${name} ${revoked}`;
  const latest = new Map(found.toSorted((a, b) => a.expiresAtMs - b.expiresAtMs).map((one) => [keyOf(one), one]));
  const rows = found
    .filter((one) => one === latest.get(keyOf(one)))
    .map(({ role, name, expiresAtMs, revoked }) => {
      return [name, role, revoked ? "revoked" : `valid until ${new Date(expiresAtMs).toISOString().slice(0, 10)}`];
    });
  return table(["NAME", "ROLE", "CERTIFICATE"], rows);
}

export async function filesOf(directory: string | undefined): Promise<HostFiles> {
  const { hostFiles } = await import("../setup/host-files.ts");
  return hostFiles(directory);
}

function invited(role: NodeRole, names: string | undefined) {
  return listOf(names ?? "").map((name) => {
    const expected = nameFault(name, "node");
    if (expected === undefined) return { role, name };
    throw new CommandFailed(exitCodes.wrongUsage, `${name}: expected ${expected}`);
  });
}

function listOf(text: string): string[] {
  return text
    .split(",")
    .map((part) => part.trim())
    .filter((part) => part !== "");
}

function prefixOf(text: string): Prefix {
  const prefix = parsePrefix(text);
  if (prefix !== undefined) return prefix;
  throw new CommandFailed(exitCodes.wrongUsage, `${text}: expected a network prefix like 203.0.113.0/24`);
}

export function startedJson({ units, commands }: Started) {
  return { started: [...units], toStart: [...commands] };
}

export function startedLines({ units, commands }: Started): Line[] {
  return [
    ...(units.length > 0 ? [[`Started ${units.join(", ")}.`]] : []),
    ...(commands.length > 0 ? [["Start its services:"], ...commands.map((command): Line => [`  ${command}`])] : []),
  ];
}
