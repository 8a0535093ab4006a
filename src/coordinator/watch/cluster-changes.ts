/** Reads the cluster for WatchCluster, in rounds, for as long as this coordinator leads. */
import type { Membership } from "../../cluster/membership/membership.ts";
import { Refusal } from "../../cluster/rpc/server/handler.ts";
import type { ChangeSource } from "../../cluster/rpc/server/watch-server.ts";
import type { ClusterChange } from "../../core/api/cluster-change.ts";
import type { ControlStatus } from "../../core/api/status.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { Logger } from "../../runtime/log.ts";
import { inSlices } from "../../runtime/slices.ts";
import type { ClusterAuthority } from "../authority/cluster-authority.ts";
import type { Coordinator } from "../coordinator.ts";
import type { Leader } from "../leader.ts";
import { ConnectionCounts, type CountingTrackers } from "./connection-counts.ts";
import { LeaderTables } from "./leader-tables.ts";
import { type Answer, RepeatedRead } from "./repeated-read.ts";

export interface WatchSources {
  readonly coordinator: Pick<Coordinator, "leader" | "notLeader">;
  readonly trackers: CountingTrackers;
  readonly membership: Pick<Membership, "changes">;
  readonly authority: Pick<ClusterAuthority, "credentials"> | undefined;
  readonly status: () => Promise<ControlStatus>;
  readonly clock: Clock;
  readonly log: Logger;
}

const roundPauseMs = 300;
/** How long a round of changes waits for the answers of other servers. A later round reports an answer that misses this time. */
const answerWaitMs = 150;
const statusPauseMs = 10_000;
const accessPauseMs = 30_000;

export function clusterChanges(sources: WatchSources): ChangeSource {
  return (signal) => {
    const { leader } = sources.coordinator;
    if (leader === undefined || leader.reconciler.stopped) throw new Refusal(sources.coordinator.notLeader());
    return rounds(leader, sources, signal);
  };
}

async function* rounds(leader: Leader, sources: WatchSources, signal: AbortSignal): AsyncGenerator<ClusterChange> {
  const { coordinator, clock } = sources;
  using tables = new LeaderTables(leader);
  const reads = readsOf(sources, signal);
  for (; ; await clock.sleep(roundPauseMs, signal)) {
    const { promise: late, resolve } = Promise.withResolvers<void>();
    using _timer = clock.after(answerWaitMs, resolve);
    await Promise.race([Promise.all(reads.map((read) => read.advance())), late]);
    const own = await inSlices(tables.changes(), clock, signal);
    if (leader.reconciler.stopped) throw new Refusal(coordinator.notLeader());
    yield Object.assign(own, ...reads.map((read) => read.take()));
  }
}

function readsOf(sources: WatchSources, signal: AbortSignal): readonly RepeatedRead[] {
  const { trackers, membership, authority, clock, log } = sources;
  const onFailure = (error: unknown): void => {
    if (!signal.aborted) log.warn({ error }, "could not read a part of the cluster for its watchers");
  };
  const repeated = (read: () => Promise<Answer>): RepeatedRead => new RepeatedRead(read, clock, onFailure);
  const counts = new ConnectionCounts(trackers);
  const status = repeated(async () => ({ change: { status: await sources.status() }, pauseMs: statusPauseMs }));
  const access = repeated(async () => {
    const list = await authority?.credentials();
    return { change: list?.ok ? { access: list.value } : {}, pauseMs: accessPauseMs };
  });
  const followMembers = async (): Promise<void> => {
    for await (const { kind } of membership.changes(signal)) if (kind !== "load") status.hurry();
  };
  followMembers().catch(onFailure);
  return [repeated(() => counts.read(signal)), status, access];
}
