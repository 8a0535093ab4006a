import type { Command } from "commander";
import type { NodeRole } from "../../../src/cluster/authority/role.ts";
import { nameFault } from "../../../src/core/api/name.ts";
import { type Prefix, parsePrefix } from "../../../src/core/flow/address.ts";
import { catalogue } from "../catalogue.ts";
import { action, type Host } from "../command.ts";
import { withExamples } from "../examples.ts";
import { type ExitCode, exitCodes } from "../exit-code.ts";
import { CommandFailed } from "../failure.ts";
import { directoryText, filesOf, startedJson, startedLines, tokenLifetimeMs } from "../setup/command-parts.ts";
import type { Shell } from "../shell.ts";

interface InitOptions {
  readonly json?: true;
  readonly directory?: string;
  readonly address?: string;
  readonly gateway?: true;
  readonly agent?: true;
  readonly agents?: string;
  readonly gateways?: string;
}

export function registerInit(program: Command, host: Host): void {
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
