/** After a failover from a host that stays dead, the holder has its clients reset, so that they connect again. */
import type { OrphanRequest } from "../node/state.ts";
import type { AddressRemaps } from "./address-remaps.ts";
import { isSourceLost } from "./phase.ts";
import { orphansId, type RemapRecord, type RemapState, type Wait } from "./record.ts";
import { agentWait, type View } from "./waits.ts";

function hasOrphans(record: RemapRecord): boolean {
  const isGivenUp = isSourceLost(record) || (record.failover?.unattended === true && !record.policy.follow);
  return record.failover !== undefined && record.phase.kind === "finalizing" && isGivenUp;
}

export function orphanRequests(name: string, { flipped: [newest] }: AddressRemaps): OrphanRequest[] {
  if (newest?.record.target !== name || !hasOrphans(newest.record)) return [];
  const { id, address, source } = newest.record;
  return [{ id: orphansId(id), address, owner: source }];
}

export function orphanWaits({ record }: RemapState, view: View): Wait[] {
  if (view.later.exists || !hasOrphans(record)) return [];
  return agentWait(view, record.target, `to reset the clients of ${record.source}`, ({ status }) =>
    status.loads.some(({ id }) => id === orphansId(record.id)),
  );
}
