/** Tells in advance that the drain at shutdown would refuse, or that its hook would fail. */
import { failsAtShutdown } from "../../../src/core/maintenance/shutdown-hook.ts";
import { moverOf } from "../../../src/floating/handover/host.ts";
import type { Trouble } from "../../../src/floating/peer-paths.ts";
import { type HostConfig, readFloating } from "../floating/host-config.ts";
import type { Shell } from "../shell.ts";

export async function warnOfObstacles({ terminal }: Shell): Promise<void> {
  const config = await readFloating({});
  if (config === undefined) return;
  for (const { found, next } of [...refusalAtShutdown(config), ...hookTroubleAtShutdown(config)])
    terminal.note(`warning: ${found}\nnext: ${next}`);
}

function refusalAtShutdown(config: HostConfig): Trouble[] {
  const obstacles = config.served.length > 0 ? moverOf(config).obstacles(true) : [];
  const refusal = obstacles.find(({ refuses }) => refuses);
  if (refusal === undefined) return [];
  return [{ found: `a shutdown would not drain the floating addresses: ${refusal.found}`, next: refusal.next }];
}

export function hookTroubleAtShutdown({ drainHook }: Pick<HostConfig, "drainHook">): Trouble[] {
  if (drainHook === undefined || !failsAtShutdown(drainHook.command)) return [];
  return [
    {
      found: "the drainHook would fail at a shutdown, because systemd then starts and reloads no unit",
      next: "let the drainHook send a signal with  systemctl kill , as docs/operations/keep-alive.md shows",
    },
  ];
}
