/** Tells in advance that the drain at shutdown would refuse. */
import { keepalived } from "../../../src/floating/movers/keepalived.ts";
import type { Trouble } from "../../../src/floating/peer-paths.ts";
import { type HostConfig, readFloating } from "../floating/host-config.ts";
import type { Shell } from "../shell.ts";
import { readShutdownLimit } from "./units.ts";

export function shutdownObstacle({ mover }: Pick<HostConfig, "mover">): Trouble | undefined {
  const obstacle = mover === undefined && readShutdownLimit() !== "off" ? keepalived.obstacle() : undefined;
  return obstacle && { ...obstacle, found: `a shutdown would not drain the floating addresses: ${obstacle.found}` };
}

export async function warnOfObstacle({ terminal }: Shell): Promise<void> {
  const config = await readFloating({});
  const obstacle = config !== undefined && config.served.length > 0 ? shutdownObstacle(config) : undefined;
  if (obstacle !== undefined) terminal.note(`warning: ${obstacle.found}\nnext: ${obstacle.next}`);
}
