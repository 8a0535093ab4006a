/** `baton config`: writes a configuration for this host. */
import { writeFile } from "node:fs/promises";
import { Argument, type Command, InvalidArgumentError } from "commander";
import { type Prefix, parseIpAddress, parsePrefix } from "../../../src/core/flow/address.ts";
import { bareHost } from "../../../src/runtime/endpoint.ts";
import { catalogue } from "../catalogue.ts";
import { action, addGroup, type Host, hostArgument } from "../command.ts";
import { type DraftedService, draftConfig, draftedServices } from "../config/draft.ts";
import { readHostFacts } from "../config/host-facts.ts";
import { exitCodes } from "../exit-code.ts";
import { CommandFailed } from "../failure.ts";

interface ConfigOptions {
  readonly control?: readonly string[];
  readonly public?: readonly Prefix[];
  readonly name?: string;
  readonly output?: string;
}

export function registerConfig(program: Command, host: Host): void {
  addGroup(program, {
    usage: "config",
    summary: catalogue.config.summary,
    details: "It detects addresses, interfaces and the default route, and explains each setting in a comment.",
    examples: [
      { command: "baton config agent --control 10.77.0.41", what: "print it" },
      {
        command: "baton config coordinator --public 203.0.113.0/24 --output /etc/baton/coordinator.yaml",
        what: "write it to a file, unless that exists",
      },
    ],
  })
    .addArgument(new Argument("<service>", "service to configure").choices(draftedServices))
    .option("--control <list>", "comma-separated hosts of coordinators, trackers and NATS (default: this host)", words)
    .option("--public <list>", "comma-separated prefixes of the public addresses", prefixes)
    .option("--name <name>", "name of the service (default: from the host's name)")
    .option("--output <file>", "write to a new file instead of standard output")
    .action(
      action(host, async (service: DraftedService, options: ConfigOptions) => {
        const draft = draftConfig(
          service,
          readHostFacts([...(options.control ?? []), ...(options.public ?? []).map(({ address }) => address)]),
          {
            connectionEvents: true,
            ...(options.name !== undefined && { name: options.name }),
            ...(options.control !== undefined && { control: options.control }),
            ...(options.public !== undefined && { publicPrefixes: options.public }),
          },
        );
        if (!draft.ok) throw new CommandFailed(exitCodes.failed, draft.message, draft.next);
        if (options.output === undefined) host.shell.terminal.write(draft.text);
        else await writeNew(options.output, draft.text);
        return exitCodes.done;
      }),
    );
}

async function writeNew(file: string, text: string): Promise<void> {
  try {
    await writeFile(file, text, { flag: "wx" });
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== "EEXIST") throw error;
    throw new CommandFailed(exitCodes.failed, `${file} exists and was not changed`, "choose another --output");
  }
}

function words(text: string, earlier: readonly string[] = []): readonly string[] {
  const found = text.split(",").map((word) => bareHost(hostArgument(word)));
  if (found.some((word) => !/^[A-Za-z0-9.-]+$/.test(word) && parseIpAddress(word) === undefined))
    throw new InvalidArgumentError("Expected host names or IP addresses, separated by commas.");
  return [...new Set([...earlier, ...found])];
}

function prefixes(text: string, earlier: readonly Prefix[] = []): readonly Prefix[] {
  const found = text.split(",").map((word) => {
    const prefix = parsePrefix(word.trim());
    if (prefix === undefined) throw new InvalidArgumentError(`Expected prefixes like 203.0.113.0/24, not ${word}.`);
    return prefix;
  });
  return [...earlier, ...found];
}
