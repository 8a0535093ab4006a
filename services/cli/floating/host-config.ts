/** Reads this host's configuration of floating addresses. */
import { existsSync } from "node:fs";
import type { z } from "zod";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import { AddressStateFiles } from "../../../src/floating/address-state.ts";
import { type FloatingConfig, floatingConfigSchema } from "../../../src/floating/config.ts";
import { union } from "../../../src/floating/draining.ts";
import { withChanges } from "../../../src/floating/ports/changes.ts";
import { ChangesFile } from "../../../src/floating/ports/changes-file.ts";
import type { FloatingAddress } from "../../../src/host/dataplane/floating/layout.ts";
import { requireNetworkCapabilities } from "../../../src/host/kernel/capabilities.ts";
import { hasSetting, loadConfig } from "../../../src/runtime/config.ts";
import { exitCodes } from "../exit-code.ts";
import { CommandFailed } from "../failure.ts";
import { configFile, hostFiles } from "../setup/host-files.ts";

export interface FloatingOptions {
  readonly json?: true;
  readonly directory?: string | undefined;
}

export const addHint = "baton floating init";

export const agentFile = ({ directory }: FloatingOptions): string => configFile(hostFiles(directory), "agent");

/** The settings that both kinds of an agent's configuration have. */
export interface HostConfig
  extends Pick<
    FloatingConfig,
    "name" | "stateDirectory" | "mover" | "floating" | "tryPorts" | "checks" | "announcementsPerSecond" | "drainHook"
  > {
  readonly udpIdleMs?: number;
  readonly isInCluster: boolean;
  /** `floating`, with the removed addresses and peers that still drain, and with the ports that a drain has changed. */
  readonly served: readonly FloatingAddress[];
}

/** The schema that the agent reads this host's file with. */
export async function schemaOf(isInCluster: boolean): Promise<
  z.ZodType<
    Pick<
      HostConfig,
      "name" | "stateDirectory" | "mover" | "tryPorts" | "checks" | "announcementsPerSecond" | "drainHook"
    > & {
      readonly floating?: FloatingConfig["floating"] | undefined;
      readonly udpIdleMs: number;
    }
  >
> {
  return isInCluster ? (await import("../../../src/agent/config.ts")).agentConfigSchema : floatingConfigSchema;
}

/** Undefined if this host has no agent yet. */
export async function readFloating(options: FloatingOptions): Promise<HostConfig | undefined> {
  requireNetworkCapabilities();
  const file = agentFile(options);
  if (!existsSync(file)) return undefined;
  const isInCluster = hasSetting(file, "coordinators");
  const loaded = loadConfig(await schemaOf(isInCluster), file, {});
  if (!loaded.ok) throw new CommandFailed(exitCodes.wrongUsage, loaded.errors.join("\n"), `correct ${file}`);
  const { name, stateDirectory, mover, tryPorts, checks, floating = [] } = loaded.value;
  const files = new AddressStateFiles(loaded.value);
  const changes = new ChangesFile(loaded.value).read();
  return {
    name,
    stateDirectory,
    mover,
    tryPorts,
    checks,
    drainHook: loaded.value.drainHook,
    announcementsPerSecond: loaded.value.announcementsPerSecond,
    udpIdleMs: loaded.value.udpIdleMs,
    floating,
    served: union(floating, files.withoutForced(files.read()?.served ?? [])).map((entry) =>
      withChanges(entry, changes),
    ),
    isInCluster,
  };
}

export async function requireConfig(options: FloatingOptions): Promise<HostConfig> {
  const config = await readFloating(options);
  if (config !== undefined && config.served.length > 0) return config;
  throw new CommandFailed(exitCodes.refused, "this host has no floating addresses", addHint);
}

export function requireFloating(config: HostConfig | undefined, address: IpAddress): FloatingAddress {
  const found = config?.served.find((each) => each.address === address);
  if (found !== undefined) return found;
  throw new CommandFailed(
    exitCodes.refused,
    `${address} is no floating address of this host`,
    "list them: baton floating",
  );
}
