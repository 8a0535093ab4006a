/** Connects the coordinator's core and its calls to the trackers. */

import type { TrackerClient } from "../../src/cluster/rpc/client/tracker-client.ts";
import type { TrackerQueries } from "../../src/coordinator/dependencies.ts";
import type { FlowAges } from "../../src/coordinator/requests/preview.ts";
import type { IpAddress } from "../../src/core/flow/address.ts";
import { FlowSummary } from "../../src/core/flow/flow-summary.ts";
import { isSelected, type PortSelection } from "../../src/core/flow/port.ts";

/** Deadline of one barrier call. The remap's state machine repeats the call. */
const barrierDeadlineMs = 4_000;
const countDeadlineMs = 2_000;
/** Maximum number of flows whose ages a preview reads. If there are more, the ages are omitted. */
const agesMax = 10_000;

export function trackerQueries(trackers: TrackerClient): TrackerQueries {
  return {
    async barrier(positions, signal) {
      const outcome = await trackers.barrier(positions, { signal, deadlineMs: barrierDeadlineMs });
      if (!outcome.reached)
        throw new Error(`the trackers of shards ${outcome.behind.join(", ")} are behind or offline`);
    },
    async count(address, owner, signal) {
      const { counts, complete } = await trackers.count({ address }, { signal, deadlineMs: countDeadlineMs });
      if (!complete) return undefined;
      return counts.filter((count) => count.owner === owner).reduce((sum, { flows }) => sum + flows, 0);
    },
  };
}

/** Flows from which the ports are taken if there are too many for their ages. */
const portsSampleMax = 5_000;

/**
 * Number and ages of an instance's flows at an address, or at `part` of it. Beyond {@link agesMax} flows, the number is that
 * of the whole address. Throws if no tracker answers.
 */
export async function flowAges(
  trackers: TrackerClient,
  address: IpAddress,
  owner: string,
  nowMs: number,
  signal: AbortSignal,
  part?: PortSelection,
): Promise<FlowAges> {
  const { counts, complete } = await trackers.count({ address }, { signal, deadlineMs: countDeadlineMs });
  const flows = counts.filter((count) => count.owner === owner).reduce((sum, count) => sum + count.flows, 0);
  if (!complete) return { flows, flowsUnknown: true };
  if (flows === 0) return { flows };
  const ages: number[] = [];
  const summary = new FlowSummary(nowMs);
  const limit = flows > agesMax ? portsSampleMax : agesMax;
  for await (const page of trackers.list({ address, owner, limit }, { signal, deadlineMs: countDeadlineMs }))
    for (const flow of page.filter(({ key }) => isSelected(part, key.protocol, key.port))) {
      ages.push(Math.max(0, nowMs - flow.openedAtMs));
      summary.add(flow);
    }
  const ports = summary.groups().ports.map(({ name }) => name);
  if (flows > agesMax) return { flows, ports };
  ages.sort((a, b) => a - b);
  const median = ages[ages.length >> 1];
  const oldest = ages.at(-1);
  return {
    flows: part === undefined ? flows : ages.length,
    ports,
    ...(median !== undefined && { medianAgeMs: median }),
    ...(oldest !== undefined && { oldestAgeMs: oldest }),
  };
}
