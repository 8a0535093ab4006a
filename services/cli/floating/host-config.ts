/** Reads this host's configuration of floating addresses. */
import { existsSync } from "node:fs";
import { type FloatingConfig, floatingConfigSchema } from "../../../src/agent/floating/config.ts";
import type { FloatingAddress } from "../../../src/dataplane/floating/layout.ts";
import type { IpAddress } from "../../../src/flow/address.ts";
import { requireNetworkCapabilities } from "../../../src/kernel/capabilities.ts";
import { hasSetting, loadConfig } from "../../../src/runtime/config.ts";
import { exitCodes } from "../exit-code.ts";
import { CommandFailed } from "../failure.ts";
import { configFile, hostFiles } from "../setup/host-files.ts";

export interface FloatingOptions {
  readonly json?: true;
  readonly directory?: string;
}

export const addHint = "baton floating add ADDRESS --peer PEER";

export const agentFile = ({ directory }: FloatingOptions): string => configFile(hostFiles(directory), "agent");

/** Undefined if this host has no agent yet. */
export function readFloating(options: FloatingOptions): FloatingConfig | undefined {
  requireNetworkCapabilities();
  const file = agentFile(options);
  if (!existsSync(file)) return undefined;
  if (hasSetting(file, "coordinators") && !hasSetting(file, "floating"))
    throw new CommandFailed(
      exitCodes.refused,
      `the agent of this host belongs to a cluster (${file}), and such an agent has no floating addresses`,
      "move the cluster's addresses with baton remap",
    );
  const loaded = loadConfig(floatingConfigSchema, file, {});
  if (!loaded.ok) throw new CommandFailed(exitCodes.wrongUsage, loaded.errors.join("\n"), `correct ${file}`);
  return loaded.value;
}

export function requireFloating(config: FloatingConfig | undefined, address: IpAddress): FloatingAddress {
  const found = config?.floating.find((each) => each.address === address);
  if (found !== undefined) return found;
  throw new CommandFailed(
    exitCodes.refused,
    `${address} is no floating address of this host`,
    "list them: baton floating",
  );
}
