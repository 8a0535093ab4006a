/** Defaults and output that the commands for setting up a host share. */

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
