/** Shared parts of all commands: their help, common options, argument parsers and exit code. */
import { type Command, InvalidArgumentError, Option } from "commander";
import { durationForms, parseDuration } from "../../src/core/api/duration.ts";
import { familyOf, type IpAddress, parseIpAddress, parsePrefix } from "../../src/core/flow/address.ts";
import { type Example, withExamples } from "./examples.ts";
import type { ExitCode } from "./exit-code.ts";
import { commaList } from "./repeated-options.ts";
import type { Shell } from "./shell.ts";
import { refuseUnknownSubcommand } from "./unknown-subcommand.ts";

/** Passed to every function that registers commands. */
export interface Host {
  readonly shell: Shell;
  /** Sets the exit code of the process. */
  finish(code: ExitCode): void;
  /** Called when a service starts. From then on the service handles the signals and the exit of the process. */
  handOver(): void;
}

export interface CommandText {
  /** Name of the command. */
  readonly usage: string;
  /** One line for the list of commands, in lower case and without a full stop. */
  readonly summary: string;
  /** More sentences, for the help of the command itself. */
  readonly details?: string;
  /** Meaning of exit codes, where it differs from the list in `baton --help`. */
  readonly exitCodes?: string;
  readonly examples: readonly Example[];
}

/** Other names of the commands called `rm`. */
export const removeAliases = ["remove", "delete"];

/** Adds a command that calls coordinators. */
export function addCommand(
  parent: Command,
  text: CommandText,
  options: { readonly isDefault?: boolean } = {},
): Command {
  return addGroup(parent, text, options)
    .addOption(new Option("--json", "print JSON: one object or list per line"))
    .addOption(
      new Option(
        "--endpoint <list>",
        "comma-separated coordinators, each host:port or unix:PATH (default: $BATON_ENDPOINT)",
      ).argParser(commaList),
    );
}

export function addGroup(parent: Command, text: CommandText, options: { readonly isDefault?: boolean } = {}): Command {
  if (options.isDefault) parent.hook("preSubcommand", refuseUnknownSubcommand);
  return withText(parent.command(text.usage, options), text);
}

function withText(command: Command, { summary, details, exitCodes, examples }: CommandText): Command {
  const sentence = `${summary.charAt(0).toUpperCase()}${summary.slice(1)}.`;
  withExamples(
    command.summary(summary).description(details === undefined ? sentence : `${sentence} ${details}`),
    examples,
  );
  return exitCodes === undefined ? command : command.addHelpText("after", `\nExit codes: ${exitCodes}.`);
}

/** Wraps the action of a command, which returns the exit code. */
export function action<Args extends unknown[]>(
  host: Host,
  body: (...args: Args) => Promise<ExitCode>,
): (...args: Args) => Promise<void> {
  return async (...args) => host.finish(await body(...args));
}

/** Turns 10.0.1.100/24, as `ip address` and keepalived write it, into 10.0.1.100. Other text is only trimmed. */
export function withoutPrefixLength(text: string): string {
  const trimmed = text.trim();
  return parsePrefix(trimmed) === undefined ? trimmed : trimmed.replace(/\/\d+$/, "");
}

/** An address with or without its prefix length, or a name. Refuses a network. */
export function hostArgument(text: string): string {
  const host = withoutPrefixLength(text);
  const network = parsePrefix(text.trim());
  if (network === undefined || network.address !== parseIpAddress(host)) return host;
  // Both addresses of a /31 or /127 belong to hosts.
  if (network.length >= (familyOf(network.address) === 4 ? 31 : 127)) return host;
  throw new InvalidArgumentError(
    `Expected one address, not a network. For its first address, write ${network.address}.`,
  );
}

export function addressArgument(text: string): IpAddress {
  const address = parseIpAddress(hostArgument(text));
  if (address === undefined) throw new InvalidArgumentError("Expected an IP address like 203.0.113.10.");
  return address;
}

export function durationArgument(text: string): number {
  const ms = parseDuration(text);
  if (ms === undefined) throw new InvalidArgumentError(`Expected ${durationForms}.`);
  return ms;
}

/** Parses a whole number from 0 to `max`. */
export function integerArgument(max: number): (text: string) => number {
  return (text) => {
    const value = Number(text);
    if (!/^\d+$/.test(text) || value > max) throw new InvalidArgumentError(`Expected a whole number from 0 to ${max}.`);
    return value;
  };
}
