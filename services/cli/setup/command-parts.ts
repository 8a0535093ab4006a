/** Defaults, options and output that the commands for setting up a host share. */

import { outermostPrefixes, type Prefix, parsePrefix } from "../../../src/core/flow/address.ts";
import { exitCodes } from "../exit-code.ts";
import { CommandFailed } from "../failure.ts";
import type { Line } from "../render/text.ts";
import type { HostFiles, Started } from "./host-files.ts";

const hourMs = 3_600_000;

export const tokenLifetimeMs = 24 * hourMs;

export const directoryText =
  "write everything below this directory (default: /etc/baton, /var/lib/baton and /run/baton)";

export async function filesOf(directory: string | undefined): Promise<HostFiles> {
  const { hostFiles } = await import("./host-files.ts");
  return hostFiles(directory);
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

export function listOf(text: string): string[] {
  return text
    .split(",")
    .map((part) => part.trim())
    .filter((part) => part !== "");
}

export function prefixOf(text: string): Prefix {
  const prefix = parsePrefix(text);
  if (prefix !== undefined) return prefix;
  throw new CommandFailed(exitCodes.wrongUsage, `${text}: expected a network prefix like 203.0.113.0/24`);
}

/** The value of `--fabric`. */
export function fabricOf(text: string | undefined): readonly Prefix[] | undefined {
  if (text === undefined) return undefined;
  const prefixes = outermostPrefixes(listOf(text).map(prefixOf));
  if (prefixes.length > 0) return prefixes;
  throw new CommandFailed(exitCodes.wrongUsage, "--fabric is empty: expected network prefixes like 10.0.0.0/16");
}
