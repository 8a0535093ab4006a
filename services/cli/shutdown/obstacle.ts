/** Tells in advance that the drain at shutdown would refuse. */
import { moverOf } from "../../../src/floating/handover/host.ts";
import { readFloating } from "../floating/host-config.ts";
import type { Shell } from "../shell.ts";

export async function warnOfObstacle({ terminal }: Shell): Promise<void> {
  const config = await readFloating({});
  const obstacle =
    config !== undefined && config.served.length > 0
      ? moverOf(config)
          .obstacles(true)
          .find(({ refuses }) => refuses)
      : undefined;
  if (obstacle !== undefined)
    terminal.note(
      `warning: a shutdown would not drain the floating addresses: ${obstacle.found}\nnext: ${obstacle.next}`,
    );
}
