/** Waits while an instance hands its shards over. It uses only a call that every member may make. */
import { askStatus } from "../../../src/cluster/rpc/client/status-client.ts";
import type { ControlStatus } from "../../../src/core/api/status.ts";
import { counted } from "../../../src/core/api/units.ts";
import { shardsAdvice } from "../../../src/core/maintenance/reasons.ts";
import { agentShardsOf } from "../../../src/core/status/duties.ts";
import { exitCodes } from "../exit-code.ts";
import { CommandFailed } from "../failure.ts";
import type { Shell } from "../shell.ts";

const pollMs = 1_000;
/** The wait fails if no shard has left for this long. */
const stallMs = 120_000;

export async function readStatus({ signal }: Shell, endpoints: readonly string[]): Promise<ControlStatus> {
  const status = await askStatus(endpoints, signal);
  if (status !== undefined) return status;
  throw new CommandFailed(exitCodes.refused, "the coordinator's version is too old", "upgrade all coordinators");
}

/** The shards that are assigned to the member, or for which it still answers. */
export function shardsAt(control: ControlStatus, name: string): number {
  const { leaving, staying } = agentShardsOf(name, { control });
  return leaving + staying;
}

export async function untilHandedOver(shell: Shell, endpoints: readonly string[], name: string): Promise<void> {
  const { clock, signal, terminal } = shell;
  let fewest = Number.POSITIVE_INFINITY;
  let endMs = clock.monotonicMs() + stallMs;
  for (; clock.monotonicMs() < endMs; await clock.sleep(pollMs, signal)) {
    const status = await readStatus(shell, endpoints);
    const left = shardsAt(status, name);
    // A coordinator that has just started knows no epoch.
    if (status.shards.length === 0 || left >= fewest) continue;
    if (left === 0) return;
    if (!Number.isFinite(fewest)) terminal.note(`Waiting until ${name} has handed over ${counted(left, "shard")}.`);
    fewest = left;
    endMs = clock.monotonicMs() + stallMs;
  }
  throw new CommandFailed(
    exitCodes.failed,
    `${name} still has shards, and has handed over none for ${stallMs / 1000} s`,
    shardsAdvice(name),
  );
}
