/** Changes the agent's configuration, and starts the agent. */

import { hostname } from "node:os";
import { join } from "node:path";
import { Document, isSeq } from "yaml";
import type { JsonObject } from "../../../src/core/api/json.ts";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import { describeDrains } from "../../../src/floating/draining.ts";
import { parseConfig } from "../../../src/runtime/config.ts";
import { configText, readConfigDocument } from "../../../src/runtime/config-file.ts";
import { type ExitCode, exitCodes } from "../exit-code.ts";
import { CommandFailed } from "../failure.ts";
import { hostFiles, restartAgent } from "../setup/host-files.ts";
import type { Shell } from "../shell.ts";
import { agentFile, type FloatingOptions, type HostConfig, schemaOf } from "./host-config.ts";
import { untilApplied } from "./running-agent.ts";

/** Lets the agent use the file that was written. Only an agent that does not follow the file is restarted, and its rules stay meanwhile. */
export async function activate(
  shell: Shell,
  options: FloatingOptions,
  change: JsonObject,
  notes: readonly string[],
): Promise<ExitCode> {
  const { terminal } = shell;
  const file = agentFile(options);
  const applied = await untilApplied(shell, options);
  const drains = applied === undefined ? [] : describeDrains(applied.wanted, applied.served);
  const command =
    applied !== undefined || (await restartAgent(shell, hostFiles(options.directory)))
      ? undefined
      : `baton agent --config ${file}`;
  const agent = command === undefined ? "The agent runs." : `Start or restart the agent: ${command}`;
  if (options.json) terminal.json({ ...change, file, agent: command === undefined ? "started" : "not-started" });
  else terminal.lines([`Wrote ${file}.`, agent, ...notes, ...drains].map((line) => [line]));
  return exitCodes.done;
}

export function defaultStateDirectory({ directory }: FloatingOptions): string {
  return join(hostFiles(directory).state, "agent");
}

export function newDocument(options: FloatingOptions): Document {
  const name = (hostname().split(".")[0] ?? "")
    .toLowerCase()
    .replace(/[^a-z0-9-]/g, "-")
    .replace(/^-+/, "")
    .slice(0, 63);
  return new Document({
    name: name || "host",
    stateDirectory: defaultStateDirectory(options),
  });
}

/** The file without these addresses. Other settings and comments stay. */
export function without(addresses: readonly IpAddress[], config: HostConfig, options: FloatingOptions): Document {
  const document = readConfigDocument(agentFile(options));
  const goes = config.floating.map(({ address }) => addresses.includes(address));
  const list = document.get("floating");
  if (isSeq(list)) list.items = list.items.filter((_, index) => !goes[index]);
  if (config.isInCluster && isSeq(list) && list.items.length === 0) document.delete("floating");
  return document;
}

export async function validText(document: Document, options: FloatingOptions): Promise<string> {
  const text = configText(document);
  const parsed = parseConfig(await schemaOf(document.has("coordinators")), { file: agentFile(options), text, env: {} });
  if (!parsed.ok)
    throw new CommandFailed(exitCodes.wrongUsage, parsed.errors.map((error) => error.replace(/^\S+ /, "")).join("\n"));
  return text;
}
