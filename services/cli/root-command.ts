/** The command `baton`, before any subcommand is registered. Its help has at most 35 lines of 80 columns. */
import { Command } from "commander";
import { version } from "../../src/runtime/version.ts";

const description = "Moves an IP address to another host while its connections keep working.";

const starts = `Start in one of two ways:
  baton floating init               on each host of a keepalived pair
  baton init --agent --agents vm-b  on the first host of a new cluster`;

/** Every command, by group. Related commands share a line. */
export const helpGroups: Readonly<Record<string, Readonly<Record<string, string>>>> = {
  "Pairs and clusters": {
    "drain, resume": "take a host out of service; bring it back",
    "status, console": "show what is wrong, here or in a browser",
    doctor: "check this host",
    "flows, subscriptions": "list connections; list who reads their events",
    "drain-at-shutdown": "move this host's addresses before each shutdown",
    floating: "set up and inspect the addresses of keepalived",
  },
  "Addresses of a cluster": {
    addresses: "list, add, change and remove addresses",
    "remap, remaps": "move an address; watch and change the move",
    "evacuate, evacuations": "a drain's moves with more options; watch them",
    "rehearse, edges": "test a network; test a provider's driver",
  },
  "Members of a cluster": {
    "init, join": "create a cluster; add this host to one",
    "instances, gateways": "list them, and remove dead ones",
    "nodes, users": "invite and revoke hosts and users",
    "hosting, cluster, gossip": "manage the shards; replace the gossip key",
    "backup, restore, reconnect": "save the cluster, and bring it back",
  },
  "Services and tools": {
    "demo, lab": "try baton on this host alone",
    "agent, gateway": "run a service that forwards packets",
    "coordinator, tracker": "run a service of a control host",
    "config, completion": "write a configuration; a shell's completion script",
  },
};

const ending = `For options and examples: baton drain --help. For the version: baton --version.
Exit codes: 0 success, 1 failure, 2 wrong usage, 3 refused because of the
cluster's state, 4 no leading coordinator reachable, 130 stopped by Ctrl-C.`;

class RootCommand extends Command {
  override helpInformation(): string {
    const width = Math.max(
      ...Object.values(helpGroups).flatMap((rows) => Object.keys(rows).map(({ length }) => length)),
    );
    const lines = Object.entries(helpGroups).flatMap(([title, rows]) => [
      `${title}:`,
      ...Object.entries(rows).map(([names, what]) => `  ${names.padEnd(width)}  ${what}`),
    ]);
    return `Usage: baton ${this.usage()}\n\n${lines.join("\n")}\n`;
  }
}

/** The parser's message about too many arguments lists them, and one of them may be a token. */
function withoutArguments(message: string): string {
  return message.replace(/^(error: too many arguments.*? but got \d+): .*/s, "$1.\n");
}

export function rootCommand(): Command {
  return new RootCommand("baton")
    .description(description)
    .usage("[options] [command]")
    .version(version)
    .exitOverride()
    .configureOutput({ outputError: (text, write) => write(withoutArguments(text)) })
    .showHelpAfterError("next: run the command with --help for its usage and examples")
    .addHelpText("before", `${description}\n\n${starts}\n`)
    .addHelpText("after", `\n${ending}`);
}
