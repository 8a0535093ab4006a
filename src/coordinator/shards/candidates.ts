/**
 * The members that may hold shards, as known from gossip and from the trackers' own reports.
 *
 * Gossip provides each member's state, host, zone, size and load, and who can't reach it.
 * Trackers report by gRPC which of their copies are complete.
 * A tracker that gossip does not know, or considers dead, keeps its shards as long as it answers by gRPC.
 * A revoked tracker is no candidate, even if it stays in the gossip because it has not learnt of its revocation.
 */

import type { ClusterMember, Membership } from "../../cluster/membership/membership.ts";
import { type Assignment, holdersOf, type TrackerMember } from "../../core/placement/assignment.ts";
import { type Candidate, type Candidates, unknownProgress } from "../../core/placement/candidate.ts";
import type { EpochLog } from "../../core/placement/epoch-log.ts";
import type { PeerReport, Peers } from "../../core/placement/peers.ts";
import { isCaughtUp } from "../../core/placement/replica-phase.ts";
import { pathToTracker, reachTable, trackerObstacle } from "../../core/reach/table.ts";
import { pathText } from "../../core/reach/words.ts";
import type { Clock } from "../../runtime/clock.ts";
import { endpointField, nameField } from "../../runtime/config-fields.ts";
import { nextPulse } from "../../runtime/pulse.ts";
import { isAbort } from "../../runtime/retry.ts";
import { hostsOf, type InstanceHost, instancesOfTrackers, isLiving, placesByHost } from "./hosts.ts";
import { withoutOwnFaults } from "./own-faults.ts";

export interface TrackerCandidatesOptions {
  readonly membership: Membership;
  readonly epochs: EpochLog;
  readonly peers: Peers;
  readonly clock: Clock;
  /** Names of the members that are revoked. */
  readonly revoked?: () => ReadonlySet<string> | undefined;
  /** The instances that are drained. Only the leader knows them. */
  readonly drained?: () => readonly InstanceHost[];
  /** Calls back when they may have changed. A drain waits for its shards, so placement does not wait for its next interval. */
  readonly onDrained?: (listener: () => void) => Disposable;
}

/** Maximum number of trackers that an epoch record can name. */
export const candidatesMax = 64;
/** Pause between two rounds of queries to the trackers. */
const askMs = 2_000;
/** The pause while reports change, because the next copies wait for those that are being made. */
const askAgainMs = 1_200;
const bytesPerMiB = 1_048_576;
/** Size of a member that does not report one. It is the unit in which members' sizes are compared. */
const defaultSize = { cpus: 1, memoryMiB: 2_048 };

export class TrackerCandidates implements Candidates {
  readonly #options: TrackerCandidatesOptions;
  readonly #listeners = new Set<() => void>();
  #reports: ReadonlyMap<string, PeerReport> = new Map();

  constructor(options: TrackerCandidatesOptions) {
    this.#options = options;
  }

  now(): readonly Candidate[] {
    const { epochs, membership, drained } = this.#options;
    const observer = { self: membership.self.name, drained: drained?.() ?? [] };
    return candidatesOf(this.#members(), epochs.current, this.#reports, observer);
  }

  onChange(listener: () => void): Disposable {
    this.#listeners.add(listener);
    return { [Symbol.dispose]: () => void this.#listeners.delete(listener) };
  }

  /** Follows membership changes and queries the trackers until the signal aborts. */
  async run(signal: AbortSignal): Promise<void> {
    using _drains = this.#options.onDrained?.(() => this.#notify());
    try {
      await Promise.all([this.#followMembers(signal), this.#queryTrackers(signal)]);
    } catch (error) {
      if (!isAbort(error, signal)) throw error;
    }
  }

  async #followMembers(signal: AbortSignal): Promise<void> {
    // Load changes are frequent, and placement reads the loads again every few seconds anyway.
    for await (const { kind } of this.#options.membership.changes(signal)) if (kind !== "load") this.#notify();
  }

  async #queryTrackers(signal: AbortSignal): Promise<void> {
    const { epochs, peers, clock } = this.#options;
    for (;;) {
      const asked = trackersToAsk(this.#members(), epochs.current);
      const reports = await Promise.all(asked.map(({ endpoint }) => peers.report(endpoint, [], signal)));
      const answered = new Map(
        reports.flatMap((report, index) =>
          report !== undefined && report.name === asked[index]?.name ? [[report.name, report] as const] : [],
        ),
      );
      const hasChanged = textOf(answered) !== textOf(this.#reports);
      this.#reports = answered;
      if (hasChanged) this.#notify();
      await (hasChanged ? clock.sleep(askAgainMs, signal) : nextPulse(clock, askMs, signal));
    }
  }

  #members(): readonly ClusterMember[] {
    const revoked = this.#options.revoked?.();
    return this.#options.membership.members().filter(({ name }) => !revoked?.has(name));
  }

  #notify(): void {
    for (const listener of [...this.#listeners]) listener();
  }
}

/** The coordinator that places the shards. */
interface Observer {
  readonly self: string;
  readonly drained: readonly InstanceHost[];
}

/** `reports`: latest reports of the trackers that answered, by name. */
export function candidatesOf(
  members: readonly ClusterMember[],
  current: Assignment | undefined,
  reports: ReadonlyMap<string, PeerReport>,
  { self, drained }: Observer = { self: "", drained: [] },
): readonly Candidate[] {
  const candidates = trackersAmong(members, current, reports);
  return placesByHost(members) ? withBrokenPaths(withHosts(candidates, members, drained), members, self) : candidates;
}

function trackersAmong(
  members: readonly ClusterMember[],
  current: Assignment | undefined,
  reports: ReadonlyMap<string, PeerReport>,
): readonly Candidate[] {
  const holders = new Set(namedBy(current).map(({ name }) => name));
  const gossiping = members.flatMap((member): Candidate[] => {
    const { name, state, load, roles, labels, hosting, characteristics = defaultSize } = member;
    const tracker = trackerOf(member);
    if (tracker === undefined || state === "dead" || (state === "left" && !holders.has(name))) return [];
    const report = reports.get(name);
    const besideAgent = roles.includes("agent");
    return [
      {
        ...tracker,
        state,
        load,
        ...(member.isApplicationLoad && { isApplicationLoad: true }),
        cpus: characteristics.cpus,
        memoryBytes: characteristics.memoryMiB * bytesPerMiB,
        ...(labels["zone"] !== undefined && { zone: labels["zone"] }),
        hosting,
        besideAgent,
        // A dedicated tracker that does not answer may still have its copies, so they are unknown. An agent is alive
        // even if its tracker does not run, so an agent's tracker that does not answer counts as having none.
        ...(report !== undefined
          ? { caughtUp: caughtUpIn(report), reportedEpoch: report.epoch, progress: progressIn(report) }
          : besideAgent && { caughtUp: [] }),
      },
    ];
  });
  // If gossip knows no running tracker at all, it can't show which trackers are gone.
  if (gossiping.every(({ state }) => state === "left")) return [];
  const known = new Set(gossiping.map(({ name }) => name));
  const answering = namedBy(current).flatMap((tracker): Candidate[] => {
    const report = reports.get(tracker.name);
    if (report === undefined || known.has(tracker.name)) return [];
    const size = { cpus: defaultSize.cpus, memoryBytes: defaultSize.memoryMiB * bytesPerMiB };
    return [{ ...tracker, ...size, state: "suspect", hosting: "closed", caughtUp: caughtUpIn(report) }];
  });
  return storable([...gossiping, ...answering], holders);
}

/** A standalone tracker on the host of a drained instance drains too. */
function withHosts(
  candidates: readonly Candidate[],
  members: readonly ClusterMember[],
  drained: readonly InstanceHost[],
): readonly Candidate[] {
  const [hosts, draining] = [hostsOf(members), instancesOfTrackers(members, drained)];
  return candidates.map((candidate) => {
    const host = hosts.get(candidate.name);
    return {
      ...candidate,
      ...(host !== undefined && { host }),
      ...(draining.has(candidate.name) && { hosting: "draining" }),
    };
  });
}

function withBrokenPaths(
  candidates: readonly Candidate[],
  members: readonly ClusterMember[],
  self: string,
): readonly Candidate[] {
  const reported = reachTable(members);
  const table = withoutOwnFaults(reported);
  return candidates.map((candidate) => {
    const { name } = candidate;
    const obstacle = trackerObstacle(table, name);
    const isHidden =
      pathToTracker(reported, self, name) !== undefined && pathToTracker(table, self, name) === undefined;
    return { ...candidate, ...(obstacle && { obstacle: pathText(obstacle) }), ...(isHidden && { isHidden }) };
  });
}

/**
 * Limits the candidates to what an epoch record can name: {@link candidatesMax} of them, each endpoint once. Trackers
 * that hold shards take precedence.
 */
function storable(candidates: readonly Candidate[], holders: ReadonlySet<string>): readonly Candidate[] {
  const rank = ({ name }: Candidate): string => `${holders.has(name) ? 0 : 1}${name}`;
  const byEndpoint = new Map<string, Candidate>();
  for (const candidate of candidates.toSorted((a, b) => (rank(a) < rank(b) ? -1 : 1)))
    if (!byEndpoint.has(candidate.endpoint)) byEndpoint.set(candidate.endpoint, candidate);
  return [...byEndpoint.values()].slice(0, candidatesMax);
}

function trackersToAsk(members: readonly ClusterMember[], current: Assignment | undefined): readonly TrackerMember[] {
  const living = livingTrackers(members);
  const byName = new Map([...namedBy(current), ...living].map((tracker) => [tracker.name, tracker]));
  return [...byName.values()].slice(0, 2 * candidatesMax);
}

/**
 * Trackers that gossip considers alive or suspect. They include agents that start a tracker only once an epoch names
 * it.
 */
export function livingTrackers(members: readonly ClusterMember[]): readonly (TrackerMember & ClusterMember)[] {
  return members.filter(isLiving).flatMap((member) => {
    const tracker = trackerOf(member);
    return tracker === undefined ? [] : [{ ...member, ...tracker }];
  });
}

/** Undefined if the member is no tracker, or if its name or endpoint is not valid in an epoch record. */
function trackerOf({ name, roles, services }: ClusterMember): TrackerMember | undefined {
  const endpoint = services["grpc"];
  if (!roles.includes("tracker") || endpoint === undefined) return undefined;
  if (!nameField.safeParse(name).success || !endpointField.safeParse(endpoint).success) return undefined;
  return { name, endpoint };
}

function namedBy(current: Assignment | undefined): readonly TrackerMember[] {
  if (current === undefined) return [];
  const named = [...current.holders.keys()].flatMap((shard) => holdersOf(current, shard));
  return [...new Map(named.map((tracker) => [tracker.name, tracker])).values()];
}

function caughtUpIn({ replicas }: PeerReport): readonly number[] {
  return [...replicas].flatMap(([shard, { phase, lag, complete }]) => {
    const answers = phase === "serving" || phase === "leaving";
    return answers && isCaughtUp({ lag, complete, taken: false }) ? [shard] : [];
  });
}

/** A joining copy may wait for the transfers of other copies, so each transfer of its tracker counts as its progress. */
function progressIn({ replicas, transferSteps }: PeerReport): ReadonlyMap<number, string> {
  const joining = transferSteps === undefined ? unknownProgress : `joining ${transferSteps}`;
  return new Map(
    [...replicas].map(([shard, { phase, applied }]) => [shard, phase === "joining" ? joining : `${phase} ${applied}`]),
  );
}

function textOf(reports: ReadonlyMap<string, PeerReport>): string {
  return [...reports.values()].map((report) => `${report.name} ${report.epoch} ${caughtUpIn(report)}`).join("\n");
}
