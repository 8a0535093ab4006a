/** How far a number of connections can be trusted. Pure. */
import { formatCount } from "../../../src/core/api/units.ts";
import type { InstanceRow } from "./tables.ts";

type Owner = Pick<InstanceRow, "flowsUnknown" | "flowsOnDemand"> | undefined;

/**
 * Undefined: the number is not known. A zero says nothing unless it is exact.
 * `isComplete`: the trackers of all shards have answered.
 */
export function countText(count: number, owners: readonly Owner[], isComplete: boolean): string | undefined {
  if (owners.some((owner) => owner?.flowsUnknown)) return undefined;
  if (isComplete && !owners.some((owner) => owner?.flowsOnDemand)) return formatCount(count);
  return count === 0 ? undefined : `about ${formatCount(count)}`;
}
