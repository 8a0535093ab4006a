/** `baton floating`: addresses that other software moves between this host and its peers. These commands need no cluster. */

import { type Command, InvalidArgumentError, Option } from "commander";
import { type IpAddress, parseIpAddress } from "../../../src/core/flow/address.ts";
import { tunnelKinds } from "../../../src/host/dataplane/floating/tunnel.ts";
import { catalogue } from "../catalogue.ts";
import { action, addGroup, type CommandText, type Host, hostArgument, removeAliases } from "../command.ts";
import type { AddOptions } from "../floating/addition.ts";
import { drainOptions } from "../floating/drain-options.ts";
import type { FloatingOptions } from "../floating/host-config.ts";
import type { InitOptions } from "../floating/init/init.ts";
import { includeOption, type PortDefaults, portOptions } from "../floating/port-options.ts";
import type { RemoveOptions } from "../floating/remove.ts";
import type { WaitOptions } from "../floating/wait.ts";
import { type OptionGroups, withOptionGroups } from "../option-groups.ts";
import { checkOption, choice } from "../policy-options.ts";
import { yesOption } from "../shared-options.ts";
import { limitArgument } from "../shutdown/limit.ts";
import { withShutdownLimit } from "../shutdown/option.ts";
import { registerHandover } from "./floating-drain.ts";

/** The headings that `init` and `add` share. */
const setUpGroups: OptionGroups = {
  "Which connections are kept": ["--ports", "--except", "--keep", "--affinity"],
  "Checks of each drain and resume": ["--check", "--no-check"],
  "Reading keepalived's configuration": ["--from", "--file", "--config-id"],
  "Forwarding between the hosts": ["--channel", "--return", "--local"],
};

export function registerFloating(program: Command, host: Host): void {
  const { shell } = host;
  const group = addGroup(program, {
    usage: "floating",
    summary: catalogue.floating.summary,
    examples: [
      { command: "baton floating init", what: "once on each host" },
      { command: "baton floating", what: "list the addresses, their holders and the peers' health" },
      { command: "baton drain", what: "hand them to a peer, and wait for their connections" },
      { command: "baton resume", what: "let this host hold them again" },
    ],
  });
  const command = (text: CommandText, isDefault = false): Command =>
    addGroup(group, text, { isDefault })
      .option("--json", "print JSON: one object or list per line")
      .addOption(directoryOption());

  command(
    {
      usage: "list",
      summary: "list the floating addresses of this host",
      examples: [{ command: "baton floating list --json", what: "for scripts" }],
    },
    true,
  ).action(
    action(host, async (options: FloatingOptions) => (await import("../floating/list.ts")).list(shell, options)),
  );

  registerSetUp(command, host);
  registerHandover(command, host);
  registerWaitAndHistory(command, host);

  command({
    usage: "rm",
    summary: "remove a floating address; removing the last undoes baton's changes",
    examples: [{ command: "baton floating rm 10.0.1.100", what: "the address itself stays where it is" }],
  })
    .aliases(removeAliases)
    .argument("<address>", "the floating address", floatingArgument)
    .option("--force", "remove it although that breaks connections")
    .action(
      action(host, async (address: IpAddress, options: RemoveOptions) =>
        (await import("../floating/remove.ts")).remove(shell, address, options),
      ),
    );
}

function registerSetUp(command: (text: CommandText) => Command, host: Host): void {
  const { shell } = host;
  const init = command({
    usage: "init",
    summary: "set this host up to keep the connections of keepalived's addresses in a drain",
    details:
      "It shows the change, and asks you to confirm it. Without a terminal, or with --json, a change needs --yes.\n\n" +
      "After you have confirmed at a terminal, it asks about each program that baton does not know.",
    examples: [
      { command: "baton floating init", what: "on each host, while your servers run" },
      { command: "baton floating init --peer lb1,lb2", what: "name the hosts yourself" },
      { command: "baton floating init --check http:80/", what: "move the address only to a proxy that works" },
      { command: "baton floating init --include tcp/8080", what: "also keep this port" },
    ],
  })
    .argument("[address]", "only this address; required without keepalived", floatingArgument)
    .addOption(yesOption())
    .addOption(includeOption());
  withAddOptions(init, { ports: "those of safe programs", keep: "planned" });
  withOptionGroups(init, {
    "Common options": ["--peer", "--include", "--drain-at-shutdown", "--dry-run", "--yes"],
    ...setUpGroups,
  }).action(
    action(host, async (address: IpAddress | undefined, options: InitOptions) =>
      withShutdownLimit(shell, options, async () =>
        (await import("../floating/init/init.ts")).init(shell, address, options),
      ),
    ),
  );

  const add = command({
    usage: "add",
    summary: "add a floating address, or replace its peers, and start the agent",
    examples: [
      { command: "baton floating add 10.0.1.100 --peer 10.0.1.12", what: "10.0.1.12 is the other host" },
      { command: "baton floating add --from keepalived --peer lb1,lb2", what: "all of keepalived's addresses" },
    ],
  }).argument("[address]", "the address that moves; with --from, only this one", floatingArgument);
  withAddOptions(add, { ports: "all", keep: "all" });
  withOptionGroups(add, { "Common options": ["--peer", "--drain-at-shutdown", "--dry-run"], ...setUpGroups }).action(
    action(host, async (address: IpAddress | undefined, options: AddOptions) =>
      withShutdownLimit(shell, options, async () => (await import("../floating/add.ts")).add(shell, address, options)),
    ),
  );
}

function registerWaitAndHistory(command: (text: CommandText) => Command, host: Host): void {
  const { shell } = host;
  const wait = command({
    usage: "wait",
    summary: "wait until this host neither holds a floating address nor has a connection of one",
    exitCodes: "0 this host is free, 1 the deadline has passed",
    examples: [
      { command: "baton floating wait --deadline 10m --on-deadline cut", what: "reset what is left after ten minutes" },
    ],
  })
    .argument("[addresses...]", "wait only for these addresses (default: all)", (text, earlier: IpAddress[] = []) => [
      ...earlier,
      floatingArgument(text),
    ])
    .action(
      action(host, async (addresses: readonly IpAddress[], options: WaitOptions) =>
        (await import("../floating/wait.ts")).wait(shell, addresses, options),
      ),
    );
  for (const option of drainOptions()) wait.addOption(option);

  command({
    usage: "history",
    summary: "list the last moves, with the connections that survived and who ended them",
    examples: [{ command: "baton floating history", what: "the newest move is last" }],
  }).action(
    action(host, async (options: FloatingOptions) => (await import("../floating/history.ts")).history(shell, options)),
  );
}

function withAddOptions(command: Command, defaults: PortDefaults): Command {
  command
    .option("--peer <hosts>", "name or own address of each possible holder, separated by commas", peersArgument)
    .addOption(choice("--from <program>", "read the addresses and unicast peers from this program", ["keepalived"]))
    .option("--file <file>", "the program's configuration (default: the one that keepalived uses)")
    .option("--config-id <name>", "the name in that file's conditions (default: the one that keepalived uses)")
    .option("--dry-run", "show the result, and change nothing")
    .addOption(checkOption("a check that the host which gets the address must pass"))
    .option("--no-check", "remove the checks")
    .addOption(
      choice("--channel <kind>", "how packets reach the peers (default: direct on one segment, otherwise vxlan)", [
        "auto",
        "direct",
        ...tunnelKinds,
      ]),
    )
    .addOption(
      choice(
        "--return <way>",
        "replies take the tunnel to the holder (channel, the default), or go straight to the clients (direct)",
        ["channel", "direct"],
      ),
    )
    .option(
      "--local <address>",
      "the address by which the peers know this host (default: the source address of the route to each peer)",
      floatingArgument,
    );
  for (const option of portOptions(defaults)) command.addOption(option);
  return command.option(
    "--drain-at-shutdown <duration>",
    "drain before each shutdown, for at most this long, or off",
    limitArgument,
  );
}

function directoryOption(): Option {
  const text = "use the configuration and the state below this directory, and start nothing";
  return new Option("--directory <directory>", text).env("BATON_DIRECTORY");
}

/** keepalived's configuration has the address with a prefix length. */
function floatingArgument(text: string): IpAddress {
  const address = parseIpAddress(hostArgument(text));
  if (address === undefined) throw new InvalidArgumentError("Expected an IP address, not a name.");
  return address;
}

function peersArgument(text: string, earlier: readonly string[] = []): readonly string[] {
  const hosts = text.split(",").map(hostArgument);
  // The resolver would take 10.0.1 for 10.0.0.1.
  const isName = (host: string): boolean => /^[\w.-]+$/.test(host) && !/^[\d.]+$/.test(host);
  if (!hosts.every((host) => isName(host) || parseIpAddress(host) !== undefined))
    throw new InvalidArgumentError("Expected IP addresses or host names, separated by commas.");
  return [...new Set([...earlier, ...hosts])];
}
