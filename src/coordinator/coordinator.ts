/**
 * One coordinator process: a follower until it wins a term, then the leader until that term ends, then a follower
 * again.
 *
 * Owns the watch of the store, the election and the current leadership. A follower refuses every call and every node
 * with NOT_LEADER and the leader's endpoint.
 */

import type { KvBucket } from "../cluster/bus/kv.ts";
import { replicationVersionMin } from "../cluster/bus/nats-version.ts";
import type { OwnerQuery } from "../cluster/rpc/codec/owner-codec.ts";
import type { EvacuationApi } from "../cluster/rpc/server/evacuation-server.ts";
import { Refusal } from "../cluster/rpc/server/handler.ts";
import type { Greeting, NodeStream } from "../cluster/rpc/server/node-stream.ts";
import type { DetailedError } from "../core/api/error.ts";
import type { OwnerAnswer } from "../core/api/owner.ts";
import type { Remap, RemapPreview } from "../core/api/remap.ts";
import type {
  AddressQuery,
  AddressRequest,
  AddressUpdate,
  MoveRequest,
  Page,
  PageQuery,
  RemapOrder,
  RemapQuery,
} from "../core/api/requests.ts";
import type { Result } from "../core/api/result.ts";
import type { AddressView, FloatingAddressView, GatewayView, InstanceView } from "../core/api/views.ts";
import type { IpAddress } from "../core/flow/address.ts";
import type { NodeHello } from "../core/node/status.ts";
import { hasEnded } from "../core/remap/phase.ts";
import type { RemapRequest } from "../core/remap/plan.ts";
import { remapOf } from "../core/remap/view.ts";
import { isAbort } from "../runtime/retry.ts";
import { Election, type ElectionOptions, stopShare } from "./election/election.ts";
import { evacuationCalls } from "./evacuations/evacuation-calls.ts";
import type { RemapFeed } from "./events/remap-feed.ts";
import { type Leader, type LeaderOptions, lead, takeOver } from "./leader.ts";
import {
  type AwaitedNodes,
  arrivalsOf,
  nodesOfFlows,
  nodesOfList,
  nodesOfOrder,
  nodesOfRemap,
  nodesOfRemaps,
  nodesWithPendingReceipts,
  oneNode,
} from "./nodes/arrivals.ts";
import { WaitingNodes } from "./nodes/waiting-nodes.ts";
import type { Trackers } from "./owners/owner-lookups.ts";
import { type CountFlows, previewRemap } from "./requests/preview.ts";
import { Mirror } from "./store/mirror.ts";
import type { History } from "./store/stored.ts";

export interface CoordinatorOptions
  extends Omit<LeaderOptions, "mirror" | "bucket" | "events" | "onNodeTerm">,
    Omit<ElectionOptions, "bucket" | "mirror" | "highestNodeTerm"> {
  /** Waits until the store can be opened. Throws the abort reason. */
  readonly openBucket: (signal: AbortSignal) => Promise<KvBucket>;
  /** Calls back when the connection to the store is lost. */
  readonly onStoreLost: (listener: () => void) => Disposable;
  /** Why the store can't be reached; undefined if no fault is known. */
  readonly storeTrouble: () => string | undefined;
  readonly events: LeaderOptions["events"];
  readonly feed: RemapFeed;
  readonly flowAges: CountFlows;
}

/** Pause before the store is read again. */
const rereadPauseMs = 200;
/** Time for the watch to bring changes that the store already has. */
const catchUpMs = 1_000;

export class Coordinator {
  readonly #options: CoordinatorOptions;
  readonly #waiting: WaitingNodes;
  readonly evacuations: EvacuationApi = evacuationCalls({
    leader: () => this.#leader,
    notLeader: () => this.notLeader(),
    ledWith: (nodes, work) => this.#ledWith(nodes, work),
    clock: () => this.#options.clock,
    noteDrain: () => {
      for (const listener of this.#drainListeners) listener();
    },
  });
  readonly #drainListeners = new Set<() => void>();
  #election: Election | undefined;
  #mirror: Mirror | undefined;
  #leader: Leader | undefined;
  /**
   * The highest term of a state that a node holds. The next term that this coordinator claims must be higher (SPEC F8).
   */
  #highestNodeTerm = 0n;

  constructor(options: CoordinatorOptions) {
    this.#options = options;
    this.#waiting = new WaitingNodes({
      leader: () => this.#leader?.reconciler,
      refusal: () => ({
        error: this.notLeader(),
        final: this.#leader === undefined && this.otherLeader() !== undefined,
      }),
      clock: options.clock,
    });
  }

  get leader(): Leader | undefined {
    return this.#leader;
  }

  /** When a leader last adopted records from the nodes; undefined if none is known to have. */
  get lastAdoption(): History["adopted"] {
    return this.#mirror?.stored.lastAdoption;
  }

  /** The nodes in the store. Undefined until this coordinator has read it, and during the roll call after a restore. */
  get storedNodes(): ReadonlyMap<string, unknown> | undefined {
    return this.#election === undefined ? undefined : this.#mirror?.stored.nodes;
  }

  /** This coordinator leads, or knows the leader. */
  get settled(): boolean {
    return this.#leader !== undefined || this.otherLeader() !== undefined;
  }

  /** Runs as follower and as leader until the signal aborts. */
  async run(signal: AbortSignal): Promise<void> {
    await Promise.all([this.#waiting.run(signal), this.#follow(signal)]);
  }

  async #follow(signal: AbortSignal): Promise<void> {
    const { clock, log } = this.#options;
    while (!signal.aborted) {
      try {
        await this.#serve(signal);
      } catch (error) {
        if (isAbort(error, signal)) return;
        log.error({ error }, "could not follow the store; retrying");
      }
      await clock.sleep(rereadPauseMs, signal).catch(() => undefined);
    }
  }

  /** Reads the store and serves until the connection to it is lost. What was read before may then be outdated. */
  async #serve(outer: AbortSignal): Promise<void> {
    const bucket = await this.#options.openBucket(outer);
    const end = new AbortController();
    using _lost = this.#options.onStoreLost(() => end.abort(new Error("the connection to the store was lost")));
    const signal = AbortSignal.any([outer, end.signal]);
    const mirror = new Mirror(this.#options.clock);
    const election = new Election({ ...this.#options, bucket, mirror, highestNodeTerm: () => this.#highestNodeTerm });
    this.#election = election;
    this.#mirror = mirror;
    const watching = bucket
      .watchAll(
        (change) => mirror.apply(change),
        () => mirror.noteComplete(),
        signal,
      )
      .finally(() => end.abort(new Error("the watch of the store ended")));
    // Its error is thrown below, when the term has ended.
    watching.catch(() => undefined);
    try {
      await this.#checkCopy(bucket, mirror, signal);
      mirror.stopCountingKeys();
      while (!signal.aborted) await this.#term(election, bucket, mirror, signal);
    } catch (error) {
      if (!isAbort(error, signal)) throw error;
    } finally {
      end.abort(new Error("the store is being read again"));
      await watching;
      this.#election = undefined;
    }
  }

  /** A coordinator that reads a copy without some of the keys must not lead. Throws an error if it does. */
  async #checkCopy(bucket: KvBucket, mirror: Mirror, signal: AbortSignal): Promise<void> {
    await mirror.reached(0, signal);
    const extent = await bucket.extent().catch(() => undefined);
    if (extent === undefined) return;
    const stop = this.#options.clock.timeout(catchUpMs, signal);
    await mirror.reached(extent.revision, stop).catch(() => signal.throwIfAborted());
    if (mirror.lacksKeys(extent) !== true) return;
    throw new Error(
      `the copy of the store that was read lacks some of its ${extent.keys} keys: the copies have drifted apart; use nats-server ${replicationVersionMin} or newer, and make new copies with "nats stream update KV_baton --replicas=1" and then --replicas=3`,
    );
  }

  async #term(election: Election, bucket: KvBucket, mirror: Mirror, signal: AbortSignal): Promise<void> {
    const term = await election.win(signal);
    const onNodeTerm = (nodeTerm: bigint): void => {
      if (nodeTerm > this.#highestNodeTerm) this.#highestNodeTerm = nodeTerm;
    };
    const options = { ...this.#options, bucket, mirror, onNodeTerm };
    let stall: Error | undefined;
    try {
      const leader = await takeOver(term, options);
      // The watch brings the renewals of the leader's own lease. Without it, the leader would not learn of a later one.
      using _stalls = mirror.onStall(options.leaseMs * stopShare, (error) => {
        stall = error;
        term.resign(error.message);
      });
      this.#leader = leader;
      await lead(leader, term, options);
    } catch (error) {
      if (!isAbort(error, term.signal)) throw error;
    } finally {
      this.#leader = undefined;
      term.resign("the term has ended");
    }
    if (stall !== undefined) throw stall;
  }

  /** Refuses the stream of a node, or lets it wait for its turn. */
  greet(hello: NodeHello, stream: NodeStream): Greeting {
    return this.#waiting.greet(hello, stream);
  }

  createRemap(request: RemapRequest): Promise<Result<Remap>> {
    return this.#ledWith(nodesOfRemap(request), (leader) => leader.remaps.create(request));
  }

  createRemaps(requests: readonly RemapRequest[]): Promise<Result<readonly Remap[]>> {
    return this.#ledWith(nodesOfRemaps(requests), (leader) => leader.remaps.createAll(requests));
  }

  /** Calls back when this coordinator has begun a drain or a resume as the leader, until disposed. */
  onDrain(listener: () => void): Disposable {
    this.#drainListeners.add(listener);
    return { [Symbol.dispose]: () => void this.#drainListeners.delete(listener) };
  }

  previewRemap(request: MoveRequest, signal: AbortSignal): Promise<Result<RemapPreview>> {
    return this.#ledWith(nodesOfRemap(request), (leader) =>
      previewRemap(request, leader, this.#options.flowAges, signal),
    );
  }

  getRemap(id: string): Promise<Result<Remap>> {
    return this.#led(async (leader) => leader.remaps.get(id));
  }

  listRemaps(query: RemapQuery): Promise<Result<Page<Remap>>> {
    return this.#led(async (leader) => ({ ok: true, value: leader.remaps.page(query) }));
  }

  async *watchRemap(id: string, signal: AbortSignal): AsyncGenerator<Remap, void, undefined> {
    const leader = this.#leader;
    if (leader === undefined) throw new Refusal(this.notLeader());
    let wake = Promise.withResolvers<void>();
    using _watch = this.#options.feed.watch(id, () => wake.resolve());
    const stop = (): void => wake.resolve();
    signal.addEventListener("abort", stop, { once: true });
    using _over = leader.reconciler.onStop(stop);
    for (;;) {
      if (signal.aborted) return;
      if (this.#leader !== leader || leader.reconciler.stopped) throw new Refusal(this.notLeader());
      const state = leader.cluster.remaps.get(id);
      if (state === undefined) throw new Refusal(refusalOf(leader.remaps.get(id)));
      wake = Promise.withResolvers<void>();
      yield remapOf(state);
      if (hasEnded(state.record)) return;
      await wake.promise;
    }
  }

  orderRemap(id: string, order: RemapOrder, by: string): Promise<Result<Remap>> {
    return this.#ledWith(nodesOfOrder(id, order), (leader) =>
      leader.remaps.command(id, { ...order, by } as Parameters<Leader["remaps"]["command"]>[1], by),
    );
  }

  listAddresses(query: AddressQuery): Promise<Result<Page<AddressView>>> {
    return this.#ledWith(nodesWithPendingReceipts, async (leader) => ({
      ok: true,
      value: leader.inventory.addresses(query),
    }));
  }

  addAddress(request: AddressRequest, by: string): Promise<Result<AddressView>> {
    return this.#ledWith(nodesWithPendingReceipts, (leader) => leader.inventory.addAddress(request, by));
  }

  removeAddress(address: IpAddress, by: string): Promise<Result<void>> {
    return this.#ledWith(nodesWithPendingReceipts, (leader) => leader.inventory.removeAddress(address, by));
  }

  updateAddress(address: IpAddress, update: AddressUpdate, by: string): Promise<Result<AddressView>> {
    return this.#ledWith(nodesWithPendingReceipts, (leader) => leader.inventory.updateAddress(address, update, by));
  }

  listFloatingAddresses(instance: string): Promise<Result<readonly FloatingAddressView[]>> {
    return this.#led(async (leader) => ({ ok: true, value: leader.cluster.floating.views(instance) }));
  }

  lookupOwners(query: OwnerQuery, trackers: Trackers, signal: AbortSignal): Promise<Result<readonly OwnerAnswer[]>> {
    return this.#ledWith(nodesOfFlows(query.keys), (leader) => leader.owners.lookUp(query, trackers, signal));
  }

  listInstances(query: PageQuery): Promise<Result<Page<InstanceView>>> {
    return this.#ledWith(nodesOfList("agents"), async (leader) => ({
      ok: true,
      value: leader.inventory.instances(query),
    }));
  }

  removeInstance(name: string, by: string): Promise<Result<void>> {
    return this.#ledWith(oneNode(name), (leader) => leader.inventory.removeInstance(name, by));
  }

  cordonInstance(name: string, cordoned: boolean, by: string): Promise<Result<InstanceView>> {
    return this.#led(async (leader) => {
      const overruled = cordoned ? await leader.evacuations.overrule(name) : undefined;
      if (overruled?.ok === false) return overruled;
      const result = await leader.inventory.cordonInstance(name, cordoned, by);
      // The caller may revoke the instance next, and then no order would end its turn as a standby.
      if (result.ok && this.leader === leader) leader.failovers.refresh();
      return result;
    });
  }

  listGateways(): Promise<Result<readonly GatewayView[]>> {
    return this.#ledWith(nodesOfList("gateways"), async (leader) => ({ ok: true, value: leader.inventory.gateways() }));
  }

  removeGateway(name: string, by: string): Promise<Result<void>> {
    return this.#ledWith(oneNode(name), (leader) => leader.inventory.removeGateway(name, by));
  }

  beginAnew(by: string): Promise<Result<readonly string[]>> {
    return this.#ledWith(nodesWithPendingReceipts, (leader) => leader.inventory.beginAnew(by));
  }

  async #led<T>(work: (leader: Leader) => Promise<Result<T>>): Promise<Result<T>> {
    const { leader } = this;
    return leader === undefined ? { ok: false, error: this.notLeader() } : await work(leader);
  }

  /** For requests whose answer depends on whether these nodes are connected. */
  #ledWith<T>(nodes: AwaitedNodes, work: (leader: Leader) => Promise<Result<T>>): Promise<Result<T>> {
    return this.#led(async (leader) => {
      const error = await arrivalsOf(nodes, leader, this.#options.clock);
      return error === undefined ? await work(leader) : { ok: false, error };
    });
  }

  /**
   * The endpoint of another coordinator that leads. A lease with this process's own endpoint is from an earlier
   * process.
   */
  otherLeader(): string | undefined {
    const endpoint = this.#election?.leaderEndpoint();
    return endpoint === this.#options.endpoint ? undefined : endpoint;
  }

  notLeader(): DetailedError {
    const endpoint = this.otherLeader();
    const trouble = this.#options.storeTrouble();
    if (trouble !== undefined)
      return { code: "NOT_LEADER", message: `${this.#options.name} does not lead: ${trouble}` };
    if (endpoint === undefined)
      return {
        code: "NOT_LEADER",
        message: `${this.#options.name} does not lead, and no other coordinator leads yet: retry`,
      };
    const message = `${this.#options.name} does not lead: connect to ${endpoint}`;
    return { code: "NOT_LEADER", message, details: { leader: endpoint } };
  }
}

function refusalOf(reply: Result<unknown>): DetailedError {
  return reply.ok ? { code: "INTERNAL", message: "expected a refusal, but the request succeeded" } : reply.error;
}
