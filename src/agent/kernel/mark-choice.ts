/**
 * Chooses the mask of an agent whose `markMask` is the default. A remap's marks last from the first hook to the last, so it
 * can't share their bits with Tailscale or Calico. A file keeps the choice, because at a boot the agent starts before them.
 */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { isLinkTable } from "../../host/dataplane/agent/routing.ts";
import { defaultMarkMask, lowMarkMask } from "../../host/dataplane/nft/mark.ts";
import { bitsOf, marksInUse } from "../../host/kernel/marks-in-use.ts";
import { Nftables } from "../../host/kernel/nftables/nftables.ts";
import { openRouteSocket } from "../../host/kernel/routing/rtnetlink.ts";
import { listAllRules } from "../../host/kernel/routing/rule.ts";
import { writeDurableFile } from "../../runtime/durable-file.ts";
import type { AgentConfig } from "../config.ts";

type Settings = Pick<AgentConfig, "markMask" | "stateDirectory">;

export function lowMarksFile({ stateDirectory }: Settings): string {
  return join(stateDirectory, "low-marks");
}

/** The mask that the agent has chosen at its last start. */
export function chosenMarkMask(settings: Settings): number {
  return settings.markMask === defaultMarkMask && existsSync(lowMarksFile(settings)) ? lowMarkMask : settings.markMask;
}

export function chooseMarkMask(settings: Settings): number {
  if (chosenMarkMask(settings) === defaultMarkMask && prefersLowMarks()) writeDurableFile(lowMarksFile(settings), "");
  return chosenMarkMask(settings);
}

/** Not during a remap, and not if the firewall has an exception for the default mask. */
function prefersLowMarks(): boolean {
  using routes = openRouteSocket();
  if (listAllRules(routes).some(({ table }) => isLinkTable(table))) return false;
  using nftables = new Nftables();
  const uses = marksInUse({ nftables, routes });
  if (uses.some(({ bits }) => bits === defaultMarkMask)) return false;
  return (bitsOf(uses) & defaultMarkMask) !== 0 && (bitsOf(uses) & lowMarkMask) === 0;
}
