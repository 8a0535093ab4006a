/**
 * `npm run simulate -- WHAT`: runs scenarios in simulated time. Exit code 1: an invariant was violated; 2: invalid
 * arguments.
 */

import { controlPlaneUsage, simulateControlPlane } from "./control-plane/command.ts";
import { brokenPaths } from "./control-plane/paths/scenario.ts";
import { storage } from "./control-plane/storage/scenario.ts";
import { gossipUsage, simulateGossip } from "./gossip-command.ts";
import { badCables } from "./incidents/bad-cables.ts";
import { lanIncidents } from "./incidents/scenario.ts";
import { placementUsage, simulatePlacement } from "./placement/command.ts";

/** Undefined if the arguments are invalid; otherwise, whether every invariant held. */
type Holds = boolean | undefined;

const commands: Readonly<Record<string, (args: readonly string[]) => Holds | Promise<Holds>>> = {
  gossip: simulateGossip,
  placement: simulatePlacement,
  "control-plane": simulateControlPlane,
  incidents: (args) => simulateControlPlane(args, lanIncidents),
  "bad-cables": (args) => simulateControlPlane(args, badCables),
  paths: (args) => simulateControlPlane(args, brokenPaths),
  storage: (args) => simulateControlPlane(args, storage),
};

async function main([name = "", ...args]: readonly string[]): Promise<number> {
  const holds = Object.hasOwn(commands, name) ? await commands[name]?.(args) : undefined;
  if (holds !== undefined) return holds ? 0 : 1;
  const usages = [gossipUsage, placementUsage, controlPlaneUsage].join("\n\n");
  process.stderr.write(`usage, where NAME is a scenario or "all":\n\n${usages}\n`);
  return 2;
}

process.exitCode = await main(process.argv.slice(2));
