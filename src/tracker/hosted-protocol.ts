/** The messages between an agent and the tracker that it runs as a child process. They use Node's IPC channel. */
import { z } from "zod";
import { shardsMax } from "../core/flow/events.ts";

/**
 * Report to the agent, sent after each change and each sample of the load. The only message to the tracker is its setup, which comes first.
 */
export const hostedReport = z.strictObject({
  /** Shards of which the tracker has a copy or a part of one. */
  shards: z.array(z.int().min(0).max(shardsMax)).max(shardsMax),
  /** The newest epoch that the tracker follows; absent if it knows none. */
  epoch: z.bigint().optional(),
  /** Load of the tracker's process, 0 to 1; see src/cluster/membership/load.ts. */
  load: z.number().min(0).max(1),
  /** Processors that the process has used since its last report. */
  processors: z.number().min(0).optional(),
  /** Reasons why the tracker is not ready; empty if it is. */
  notReady: z.array(z.string().max(10_000)).max(16),
});

export type HostedReport = z.infer<typeof hostedReport>;
