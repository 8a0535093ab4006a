/**
 * One leadership, from reading the store until the term ends. Owns the reconciler and the request handlers of that term.
 */

import { EpochMirror } from "../cluster/bus/epoch-mirror.ts";
import { epochOfKey } from "../cluster/bus/epoch-record.ts";
import type { KvBucket } from "../cluster/bus/kv.ts";
import { type BrakeLimits, defaultBrake } from "../core/failover/brake.ts";
import type { LayoutMap } from "../core/flow/layout.ts";
import { hasEnded } from "../core/remap/phase.ts";
import type { ProjectionConfig } from "../core/remap/projection.ts";
import { type RemapRecord, type RemapState, takeUp } from "../core/remap/record.ts";
import type { Bounds } from "../core/remap/transition.ts";
import { remapOf } from "../core/remap/view.ts";
import { withdrawals } from "../core/remap/withdrawal.ts";
import type { Clock } from "../runtime/clock.ts";
import type { Logger } from "../runtime/log.ts";
import { isAbort } from "../runtime/retry.ts";
import { inSlices } from "../runtime/slices.ts";
import { Adoption } from "./adoption/adoption.ts";
import { ReceiptIssuer } from "./adoption/receipt-issuer.ts";
import { RollCall } from "./adoption/roll-call.ts";
import { Seal } from "./adoption/seal.ts";
import { Forgetting, type ForgettingOptions } from "./authority/forgetting.ts";
import type { Dependencies, EndedRemap, EventPublisher, RemapStore, TrackerQueries } from "./dependencies.ts";
import { DriftWatch } from "./edges/drift-watch.ts";
import type { Drivers } from "./edges/driver.ts";
import { DriverCalls } from "./edges/driver-calls.ts";
import { driveFlip } from "./edges/flip-driver.ts";
import type { Term } from "./election/election.ts";
import { TermHistory } from "./election/term-history.ts";
import { Evacuations } from "./evacuations/evacuations.ts";
import { Failovers } from "./failovers/failovers.ts";
import { FailureReturns } from "./failovers/failure-returns.ts";
import { StandbyLists } from "./failovers/standby-lists.ts";
import { WatchedNodes } from "./failovers/watched-nodes.ts";
import { leaderTicks } from "./leader-ticks.ts";
import { paceNodes, paceOf } from "./nodes/node-pace.ts";
import { OwnerLookups } from "./owners/owner-lookups.ts";
import { LeaderReach, type ServiceSources } from "./reach/leader-reach.ts";
import { Reconciler } from "./reconciler.ts";
import type { FirstAddress } from "./requests/first-addresses.ts";
import { addFirstAddresses } from "./requests/first-addresses.ts";
import { InventoryRequests } from "./requests/inventory-requests.ts";
import { RemapRequests } from "./requests/remap-requests.ts";
import { SerialQueue } from "./requests/serial-queue.ts";
import { Snapshots } from "./requests/snapshots.ts";
import { ClusterState } from "./state/cluster-state.ts";
import type { Mirror } from "./store/mirror.ts";
import { removeObsoleteKeys } from "./store/obsolete-keys.ts";
import { LeaderStore } from "./store/store.ts";
import type { Recovered } from "./store/stored-cluster.ts";

export interface LeaderOptions extends ForgettingOptions {
  readonly name: string;
  readonly process: string;
  /** Number of shards of the cluster. It never changes. */
  readonly shards: number;
  readonly projection: ProjectionConfig;
  readonly bounds: Bounds;
  readonly brake?: BrakeLimits;
  readonly firstAddresses: readonly FirstAddress[];
  readonly drivers?: Drivers;
  readonly bucket: KvBucket;
  readonly mirror: Mirror;
  readonly tracker: TrackerQueries;
  readonly events: EventPublisher;
  readonly clock: Clock;
  readonly newId: () => string;
  /** Called with the term of a state that a node holds, if that term is not lower than the leader's. */
  readonly onNodeTerm: (term: bigint) => void;
  /** Waits for the secret that seals receipts. Undefined: the cluster has no authority, and the store's id seals them. */
  readonly sealKey?: ((signal: AbortSignal) => Promise<string | undefined>) | undefined;
  /** Nodes whose certificates are all revoked. Undefined: the cluster has no authority. */
  readonly revokedNodes?: () => ReadonlySet<string> | undefined;
  /** Absent: the leader keeps no table of broken paths. */
  readonly services?: ServiceSources;
  readonly onWrite: (ms: number) => void;
  readonly log: Logger;
}

export interface Leader {
  readonly term: bigint;
  readonly cluster: ClusterState;
  readonly reconciler: Reconciler;
  readonly remaps: RemapRequests;
  readonly inventory: InventoryRequests;
  readonly evacuations: Evacuations;
  readonly adoption: Adoption;
  readonly rollCall: RollCall;
  readonly drift: DriftWatch;
  readonly failovers: Failovers;
  readonly standbyLists: StandbyLists;
  readonly returns: FailureReturns;
  readonly snapshots: Snapshots;
  readonly owners: OwnerLookups;
}

/**
 * Reads everything that was stored before the term began, and sets up the leader. Throws the abort reason,
 * StoredValueError, StoreFault, or an error if the watch stalls.
 */
export async function takeOver(term: Term, options: LeaderOptions): Promise<Leader> {
  const { mirror, bucket, clock, events, log } = options;
  const writer = `${options.process} ${term.term}`;
  const { signal } = term;
  await mirror.reachedTerm(term.term, signal);
  mirror.onChange(({ key, value }, by) => {
    // An earlier leader's write reached the store after this leader had read it. Its client was told that the result is
    // unknown and may have sent the request again. If this leader ignored the record, the next leader would start it.
    if (value !== undefined && by !== undefined && by !== writer)
      term.resign(`${key} was written by an earlier leader; reading the store again`);
  }, signal);
  const recovered = await inSlices(mirror.stored.recover(), clock, signal);
  const store = new LeaderStore({
    bucket,
    writer,
    lastEntry: recovered.lastEntry,
    signal,
    onWrite: options.onWrite,
    onAudit: (audit) => events.audit(audit),
    clock,
  });
  const { cluster, states, rollCall, ...adopting } = await loadCluster(term, recovered, store, options);
  const ended = await inSlices(endedOf(states), clock, signal);
  const calls = new DriverCalls({ drivers: options.drivers ?? new Map(), clock, leads: term.held, signal });
  const dependencies: Dependencies = {
    store,
    driveFlip: (state, flipping) => driveFlip(state, flipping, calls, clock, signal),
    tracker: options.tracker,
    events: alsoToEvacuations(events, () => evacuations),
    clock,
    newId: options.newId,
    leads: term.held,
    lost(reason, nodeTerm) {
      if (nodeTerm !== undefined) options.onNodeTerm(nodeTerm);
      term.resign(reason);
    },
  };
  // The previous leader may have stored these remaps without publishing them. They are published before any later
  // change.
  for (const state of cluster.openRemaps()) events.remapChanged(remapOf(state), state.record.step);
  events.takenOver(ended, mirror.stored.audits, signal);
  const reconciler = new Reconciler(cluster, dependencies, options.bounds, log);
  followLayouts(mirror, options.shards, signal, (layouts) => reconciler.applyLayouts(layouts));
  const turns = new SerialQueue();
  const nodes = watchedNodesOf(cluster, recovered, options);
  const requests = {
    remaps: new RemapRequests(cluster, reconciler, dependencies, turns),
    inventory: new InventoryRequests({ cluster, reconciler, turns, calls, nodes, clock, signal }),
  };
  const parts = { ...requests, cluster, reconciler };
  const evacuations: Evacuations = new Evacuations(
    { ...parts, store, clock, newId: options.newId, log },
    recovered.evacuations,
  );
  const adoption = new Adoption({ ...adopting, cluster, reconciler, store, term, clock, log });
  log.info({ term: String(term.term), remaps: cluster.openRemaps().length }, "leading");
  const drift = new DriftWatch({ ...parts, calls, events, clock, log });
  const snapshots = new Snapshots({ ...options, cluster, nodes, signal });
  const failovers = new Failovers({ ...parts, nodes, brake: options.brake ?? defaultBrake, events, clock, log });
  const returns = new FailureReturns({ ...parts, clock, log });
  const owners = new OwnerLookups(cluster, clock);
  const ofFailovers = { failovers, returns, standbyLists: new StandbyLists({ ...parts, turns, clock, log }) };
  return { term: term.term, ...parts, ...ofFailovers, evacuations, adoption, rollCall, drift, snapshots, owners };
}

function watchedNodesOf(cluster: ClusterState, recovered: Recovered, options: LeaderOptions): WatchedNodes {
  const departures = () => ({ removed: recovered.removedNodes, revoked: options.revokedNodes?.() });
  return new WatchedNodes(
    cluster,
    departures,
    options.services && new LeaderReach(cluster, options.name, options.services),
  );
}

async function loadCluster(term: Term, recovered: Recovered, store: LeaderStore, options: LeaderOptions) {
  const { clock } = options;
  // Before any key is removed, because the keys show how far earlier leaders came.
  const stored = { ...recovered.history, store: recovered.history.store ?? term.lease };
  await store.putHistory(term.term, stored);
  const seal = new Seal((await options.sealKey?.(term.signal)) ?? stored.store);
  const remaps = await withdrawRemaps(recovered, store, clock);
  const states = remaps.map((record) => takeUp(record, true));
  const history = new TermHistory(recovered.terms, recovered.acceptedTerm, stored.marks);
  const { changed } = recovered;
  const receipts: ReceiptIssuer = new ReceiptIssuer({
    cluster: () => cluster,
    term,
    store,
    history,
    changed,
    marks: stored.marks,
    removedNodes: recovered.removedNodes,
    seal,
    clock,
  });
  const { restores } = recovered;
  const rollCall: RollCall = new RollCall({ restores, cluster: () => cluster, store, log: options.log });
  const leadership = { term: term.term, name: options.name, lease: term.lease, history, receipts, rollCall };
  const cluster = new ClusterState(options.projection, leadership);
  await inSlices(cluster.load(recovered.inventory, states), clock, term.signal);
  cluster.onRecord = (address, instances) => receipts.noteChange(address, instances);
  cluster.onGateways = () => receipts.noteGateways();
  for (const [index, { address }] of remaps.entries())
    if (remaps[index] !== recovered.remaps[index]) receipts.noteChange(address, []);
  return { cluster, states, rollCall, history, stored, seal };
}

/** Returns the newest record of every remap. */
async function withdrawRemaps(
  { remaps, ...first }: Recovered,
  store: RemapStore,
  clock: Clock,
): Promise<readonly RemapRecord[]> {
  const withdrawn = new Map(withdrawals(remaps, first, clock.nowMs()).map((record) => [record.id, record]));
  for (const record of withdrawn.values()) await store.putRemap(record);
  return remaps.map((record) => withdrawn.get(record.id) ?? record);
}

function alsoToEvacuations(events: EventPublisher, evacuations: () => Evacuations): EventPublisher {
  return {
    ...events,
    remapChanged(remap, step) {
      events.remapChanged(remap, step);
      evacuations().noteRemap(remap);
    },
  };
}

function* endedOf(states: readonly RemapState[]): Generator<void, readonly EndedRemap[]> {
  const ended: EndedRemap[] = [];
  for (const state of states) {
    if (hasEnded(state.record)) ended.push({ remap: remapOf(state), step: state.record.step });
    yield;
  }
  return ended;
}

/**
 * Applies the bucket layouts of the newest epoch. They come from the same watch as the lease, so this leader has read
 * every layout that an earlier leader applied. Records that can't be read are ignored here; the coordinator's epoch log
 * reports them.
 */
function followLayouts(
  mirror: Mirror,
  shards: number,
  signal: AbortSignal,
  onLayouts: (layouts: LayoutMap) => void,
): void {
  const epochs = new EpochMirror({ shards, onMalformed: () => undefined });
  const apply = (key: string, value: Uint8Array): void => {
    if (epochOfKey(key) !== undefined) epochs.apply(key, value);
  };
  for (const [key, value] of mirror.epochs) apply(key, value);
  onLayouts(epochs.current?.layouts ?? new Map());
  mirror.onChange(({ key, value }) => {
    if (value === undefined || epochOfKey(key) === undefined) return;
    apply(key, value);
    onLayouts(epochs.current?.layouts ?? new Map());
  }, signal);
}

/** Leads until the term ends. From then on nothing is sent or stored. */
export async function lead(leader: Leader, term: Term, options: LeaderOptions): Promise<void> {
  const { signal } = term;
  try {
    const delayMs = 2 * paceOf(leader.cluster.nodes.size).reconnectWithinMs;
    const isMoving = (): boolean =>
      leader.cluster
        .openRemaps()
        .some(({ record }) => ["preparing", "arming", "switching"].includes(record.phase.kind));
    void removeObsoleteKeys({ ...options, delayMs, isMoving, signal });
    void paceNodes(leader.cluster, options.clock, signal);
    const forgetting = new Forgetting({ ...options, ...leader });
    const nextTick = leaderTicks(options, signal);
    for (; ; await nextTick(leader.cluster.openRemaps().length > 0 || leader.failovers.isGuarding)) {
      await leader.adoption.advance();
      if (leader.rollCall.review(leader.reconciler.ledMs)) await leader.reconciler.endRollCall();
      if (leader.cluster.rollCall !== undefined) continue;
      await addFirstAddresses(options.firstAddresses, leader.cluster, leader.inventory);
      leader.reconciler.observeAll();
      leader.reconciler.disputes.advance();
      leader.evacuations.advanceAll();
      leader.drift.advance();
      leader.failovers.advance();
      leader.standbyLists.advance();
      leader.returns.advance();
      forgetting.advance();
    }
  } catch (error) {
    if (!isAbort(error, signal)) throw error;
  } finally {
    leader.reconciler.stop();
    options.log.info({ term: String(leader.term), reason: String(signal.reason) }, "no longer leading");
  }
}
