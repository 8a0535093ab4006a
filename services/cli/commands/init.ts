import { existsSync } from "node:fs";
import type { Command } from "commander";
import type { NodeRole } from "../../../src/cluster/authority/role.ts";
import { nameFault } from "../../../src/core/api/name.ts";
import { formatPrefix, type Prefix } from "../../../src/core/flow/address.ts";
import { catalogue } from "../catalogue.ts";
import { action, type Host, hostArgument } from "../command.ts";
import { isEc2Device, noSecondaryText } from "../config/secondaries.ts";
import { withExamples } from "../examples.ts";
import { type ExitCode, exitCodes } from "../exit-code.ts";
import { CommandFailed } from "../failure.ts";
import { type OptionGroups, withOptionGroups } from "../option-groups.ts";
import { commaList } from "../repeated-options.ts";
import {
  directoryText,
  fabricOf,
  filesOf,
  listOf,
  prefixOf,
  startedJson,
  startedLines,
  tokenLifetimeMs,
} from "../setup/command-parts.ts";
import type { HostFiles } from "../setup/host-files.ts";
import type { InstanceAddresses } from "../setup/init.ts";
import type { Shell } from "../shell.ts";

interface InitOptions {
  readonly json?: true;
  readonly directory?: string;
  readonly address?: string;
  readonly fabric?: string;
  readonly gateway?: true;
  readonly agent?: true;
  readonly hosting?: true;
  readonly agents?: string;
  readonly gateways?: string;
}

const optionGroups: OptionGroups = {
  "Common options": ["--agent", "--agents", "--hosting"],
  "A cluster with gateways": ["--gateway", "--gateways"],
  "The network between the hosts": ["--address", "--fabric"],
};

export function registerInit(program: Command, host: Host): void {
  const command = program
    .command("init")
    .description(catalogue.init.summary)
    .argument("[public-prefixes]", "prefixes of the public addresses, separated by commas; only gateways need them")
    .option("--agents <names>", "print a `baton join` line for each of these instances", commaList)
    .option("--gateways <names>", "print a `baton join` line for each of these gateways", commaList)
    .option("--agent", "this host is an instance too")
    .option("--gateway", "this host is a gateway too")
    .option("--hosting", "the instances host the shards of the flow table, as their load allows")
    .option("--address <address>", "this host's address in the fabric (default: detected)", hostArgument)
    .option(
      "--fabric <prefixes>",
      "networks of all hosts and pods (default: detected); alone, it changes them later",
      commaList,
    )
    .option("--directory <path>", directoryText)
    .option("--json", "print JSON");
  withOptionGroups(command, optionGroups);
  withExamples(command, [
    { command: "baton init --agent --agents vm-b", what: "a cluster of two hosts, without gateways" },
    { command: "baton init --hosting --agents vm-a,vm-b,vm-c", what: "three instances that host the shards" },
    { command: "baton init 203.0.113.0/24 --gateway --agents vm-a,vm-b", what: "a gateway and two instances" },
  ]).action(
    action(host, (prefixes: string | undefined, options: InitOptions) => init(host.shell, prefixes ?? "", options)),
  );
}

async function init(shell: Shell, prefixes: string, options: InitOptions): Promise<ExitCode> {
  const { terminal, clock } = shell;
  const [{ initialize }, files] = await Promise.all([import("../setup/init.ts"), filesOf(options.directory)]);
  const named = fabricOf(options.fabric);
  const isAlone = prefixes === "" && Object.keys(options).every((key) => ["fabric", "directory", "json"].includes(key));
  const { authorityFileOf } = await import("../setup/host-files.ts");
  if (named !== undefined && isAlone && existsSync(authorityFileOf(files)))
    return await change(shell, files, named, options);
  const done = await initialize({
    files,
    fabric: named,
    publicPrefixes: listOf(prefixes).map(prefixOf),
    address: options.address,
    gateway: options.gateway ?? false,
    agent: options.agent ?? false,
    hosting: options.hosting ?? false,
    invited: [...invited("agent", options.agents), ...invited("gateway", options.gateways)],
    tokenLifetimeMs,
    nowMs: clock.nowMs(),
  });
  const { cluster, joins, plainAccepted, started } = done;
  const fabric = done.fabric?.map(formatPrefix);
  if (options.json) {
    terminal.json({
      cluster,
      ...(fabric && { fabric }),
      ...(done.instance && { secondaryAddresses: [...done.instance.secondaries] }),
      plainAccepted,
      joins: joins.map((join) => ({ ...join })),
      ...startedJson(started),
    });
    return exitCodes.done;
  }
  terminal.lines([
    [`The cluster ${cluster} has a CA, whose key is on this host only.`],
    ...(fabric === undefined ? [] : [[`Its fabric is ${fabric.join(", ")}.`]]),
    ...(done.instance === undefined ? [] : secondaryLines(done.instance)),
    ...(options.hosting
      ? [
          [
            "The instances that join store the table of open connections. This host helps while fewer than two of them can.",
          ],
        ]
      : []),
    ...startedLines(started),
  ]);
  for (const { name, command } of joins) terminal.write(`\nOn ${name}, within 24 hours:\n${command}\n`);
  if (plainAccepted) terminal.write("\nHosts without a certificate are still accepted. `baton doctor` lists them.\n");
  return exitCodes.done;
}

function secondaryLines({ device, secondaries }: InstanceAddresses): string[][] {
  if (secondaries.length > 0)
    return [
      [
        `The agent also uses ${secondaries.join(", ")} of ${device}. An address that is to move must not be in its privateAddresses.`,
      ],
    ];
  const { found, next } = noSecondaryText(device);
  return isEc2Device(device) ? [[`${found}: ${next}.`]] : [];
}

async function change(
  { terminal }: Shell,
  files: HostFiles,
  prefixes: readonly Prefix[],
  { json }: InitOptions,
): Promise<ExitCode> {
  const [{ changeFabric }, { prepareFiles, restartRunning }] = await Promise.all([
    import("../setup/fabric.ts"),
    import("../setup/host-files.ts"),
  ]);
  prepareFiles(files);
  changeFabric(files, prefixes);
  const fabric = prefixes.map(formatPrefix);
  const restarted = restartRunning(files, ["coordinator"]).length > 0;
  const when = restarted ? "now" : "once you restart it";
  if (json) terminal.json({ fabric, restarted });
  else
    terminal.lines([
      [`This host's coordinator has the fabric ${fabric.join(", ")} ${when}. Do the same on every other control host.`],
    ]);
  return exitCodes.done;
}

function invited(role: NodeRole, names: string | undefined) {
  return listOf(names ?? "").map((name) => {
    const expected = nameFault(name, "node");
    if (expected === undefined) return { role, name };
    throw new CommandFailed(exitCodes.wrongUsage, `${name}: expected ${expected}`);
  });
}
