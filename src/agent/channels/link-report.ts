/** Builds a link's report for the coordinator from the kernel's counters. */

import type { Link } from "../../core/node/state.ts";
import type { LinkReport } from "../../core/node/status.ts";
import { counterName, fastShareOf } from "../../host/dataplane/nft/names.ts";
import type { KernelState } from "../kernel/kernel-state.ts";
import type { ProbeCounts } from "./link-probes.ts";

/** `fastPathObstacle`: see {@link LinkReport}. */
export function linkReport(
  link: Link,
  counters: ReturnType<KernelState["counters"]>,
  probes: ProbeCounts,
  fastPathObstacle?: string,
): LinkReport {
  const read = (kind: Parameters<typeof counterName>[0]) =>
    counters.get(counterName(kind, link.id)) ?? { packets: 0n, bytes: 0n };
  const followed = read("followed");
  const returned = read("returned");
  const fastBytes = (kind: "followed" | "returned") =>
    counters.get(fastShareOf(counterName(kind, link.id)))?.bytes ?? 0n;
  // The holder drops these on purpose.
  const refusedBytes = link.ownerEnd ? 0n : read("refused").bytes;
  return {
    id: link.id,
    followedPackets: followed.packets,
    followedBytes: followed.bytes,
    returnedPackets: returned.packets,
    returnedBytes: returned.bytes,
    unknownPackets: read("unknown").packets,
    refusedPackets: read("refused").packets,
    superseded: read("superseded").packets,
    ...probes,
    passedOnBytes: read("passed_on").bytes + fastBytes("followed"),
    passedBackBytes: read("passed_back").bytes + fastBytes("returned") + refusedBytes,
    ...(fastPathObstacle !== undefined && { fastPathObstacle }),
  };
}
