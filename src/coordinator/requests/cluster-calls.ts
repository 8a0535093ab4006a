/** The coordinator's gRPC calls. Those about members and shards also query the trackers and the event stream. */

import { BusError } from "../../cluster/bus/bus.ts";
import type { NatsBus } from "../../cluster/bus/nats.ts";
import type { Membership } from "../../cluster/membership/membership.ts";
import type { CoordinatorApi } from "../../cluster/rpc/server/coordinator-server.ts";
import { Refusal } from "../../cluster/rpc/server/handler.ts";
import type { DetailedError } from "../../core/api/error.ts";
import { hasEnded } from "../../core/api/goal.ts";
import type { Remap } from "../../core/api/remap.ts";
import type { Page, RemapOrder, RemapQuery } from "../../core/api/requests.ts";
import type { Result } from "../../core/api/result.ts";
import type { MemberView, ShardsView } from "../../core/api/views.ts";
import { flowStreamName, flowSubjects } from "../../core/flow/events.ts";
import type { Assignment } from "../../core/placement/assignment.ts";
import type { EpochHistory } from "../../core/placement/epoch-log.ts";
import { trackersOf } from "../../core/placement/operator-move.ts";
import type { PeerReport, Peers } from "../../core/placement/peers.ts";
import type { Clock } from "../../runtime/clock.ts";
import { currentEndpoints, type EndpointList } from "../../runtime/endpoint.ts";
import type { Coordinator } from "../coordinator.ts";
import { isHistoryToken, remapHistory, remapInHistory } from "../events/remap-history.ts";
import { BucketChanges } from "../shards/bucket-changes.ts";
import { candidatesMax, livingTrackers } from "../shards/candidates.ts";
import { ShardMoves } from "../shards/shard-moves.ts";
import { bucketsOf, membersOf, shardsOf } from "./cluster-view.ts";
import { isPageToken } from "./remap-requests.ts";

export interface ClusterCallsOptions {
  readonly coordinator: Coordinator;
  readonly epochs: EpochHistory;
  readonly peers: Peers;
  readonly trackerEndpoints: EndpointList;
  readonly bus: NatsBus;
  readonly membership: Membership;
  readonly revoked?: () => ReadonlySet<string> | undefined;
  readonly clock: Clock;
  /** Publishes an operator's action to the audit. */
  readonly audit: (action: string, entry: Readonly<Record<string, string>>) => void;
}

const askDeadlineMs = 2_000;

export class ClusterCalls {
  readonly #options: ClusterCallsOptions;
  readonly #moves: ShardMoves;
  readonly #buckets: BucketChanges;

  constructor(options: ClusterCallsOptions) {
    this.#options = options;
    this.#moves = new ShardMoves({ ...options, reports: (signal) => this.reports(signal) });
    const { coordinator } = options;
    const leadership = { leader: () => coordinator.leader, notLeader: () => coordinator.notLeader() };
    this.#buckets = new BucketChanges({ ...options, ...leadership });
  }

  api(): CoordinatorApi {
    const { coordinator } = this.#options;
    return {
      createRemap: (request) => coordinator.createRemap(request),
      createRemaps: (requests) => coordinator.createRemaps(requests),
      evacuations: coordinator.evacuations,
      previewRemap: (request, signal) => coordinator.previewRemap(request, signal),
      getRemap: (id) => this.#remap(id),
      listRemaps: (query, signal) => this.#remaps(query, signal),
      watchRemap: (id, signal) => this.#watch(id, signal),
      orderRemap: (id, order, by) => this.#order(id, order, by),
      listAddresses: (query) => coordinator.listAddresses(query),
      addAddress: (request, by) => coordinator.addAddress(request, by),
      removeAddress: (address, by) => coordinator.removeAddress(address, by),
      updateAddress: (address, update, by) => coordinator.updateAddress(address, update, by),
      listFloatingAddresses: (instance) => coordinator.listFloatingAddresses(instance),
      listInstances: (query) => coordinator.listInstances(query),
      removeInstance: (name, by) => coordinator.removeInstance(name, by),
      cordonInstance: (name, cordoned, by) => coordinator.cordonInstance(name, cordoned, by),
      listGateways: () => coordinator.listGateways(),
      removeGateway: (name, by) => coordinator.removeGateway(name, by),
      beginAnew: (by) => coordinator.beginAnew(by),
      listMembers: async () => this.#members(),
      listShards: (signal) => this.#shards(signal),
      moveShard: (move, by, signal) => this.#moves.order(move, by, signal),
      setBuckets: (address, buckets, by, signal) => this.#buckets.order(address, buckets, by, signal),
    };
  }

  async assignment(): Promise<Assignment> {
    const { current } = this.#options.epochs;
    if (current === undefined) throw new Refusal(noEpoch);
    return current;
  }

  /** A remap that the leader knows, or else an older one from the stream. */
  async #remap(id: string): Promise<Result<Remap>> {
    const { coordinator, bus } = this.#options;
    const known = await coordinator.getRemap(id);
    if (known.ok || known.error.code !== "UNKNOWN_REMAP") return known;
    const signal = this.#options.clock.timeout(askDeadlineMs);
    try {
      const old = await remapInHistory(bus, id, signal);
      return old === undefined ? known : { ok: true, value: old };
    } catch (error) {
      if (!(error instanceof BusError) && !signal.aborted) throw error;
      const message = `the leader does not know remap ${id}, and could not read the history from NATS: try again`;
      return { ok: false, error: { code: "STORE_UNAVAILABLE", message } };
    }
  }

  /** A remap that only the stream has is refused like an ended one that the leader knows. */
  async #order(id: string, order: RemapOrder, by: string): Promise<Result<Remap>> {
    const answer = await this.#options.coordinator.orderRemap(id, order, by);
    if (answer.ok || answer.error.code !== "UNKNOWN_REMAP") return answer;
    const old = await this.#remap(id);
    if (!old.ok) return old;
    if (!hasEnded(old.value)) return answer;
    const message = `${order.kind} is not possible while the remap is ${old.value.phase}: it has ended`;
    return { ok: false, error: { code: "WRONG_PHASE", message } };
  }

  async *#watch(id: string, signal: AbortSignal): AsyncGenerator<Remap, void, undefined> {
    const { coordinator } = this.#options;
    if (coordinator.leader?.cluster.remaps.has(id) !== false) return yield* coordinator.watchRemap(id, signal);
    const old = await this.#remap(id);
    if (!old.ok) throw new Refusal(old.error);
    yield old.value;
  }

  /** Remaps that the leader knows, and then, page by page, older ones from the stream. */
  async #remaps(query: RemapQuery, signal: AbortSignal): Promise<Result<Page<Remap>>> {
    const { coordinator, bus } = this.#options;
    if (isPageToken(query.pageToken)) return await coordinator.listRemaps(query);
    if (!isHistoryToken(query.pageToken)) {
      const message = `page_token: expected the next_page_token of an answer, found ${JSON.stringify(query.pageToken)}`;
      return { ok: false, error: { code: "INVALID_ARGUMENT", message } };
    }
    const leader = coordinator.leader;
    if (leader === undefined) return { ok: false, error: coordinator.notLeader() };
    const page = await remapHistory(bus, query, (id) => leader.cluster.remaps.has(id), signal);
    return { ok: true, value: page };
  }

  #members(): Result<readonly MemberView[]> {
    const { coordinator, membership, epochs, revoked } = this.#options;
    const leader = coordinator.leader;
    if (leader === undefined) return { ok: false, error: coordinator.notLeader() };
    return { ok: true, value: membersOf(membership.members(), leader, epochs.current, revoked?.()) };
  }

  async #shards(signal: AbortSignal): Promise<Result<ShardsView>> {
    const { current } = this.#options.epochs;
    if (current === undefined) return { ok: false, error: noEpoch };
    const [reports, stored] = await Promise.all([this.reports(signal), this.#storedMessages(signal)]);
    return { ok: true, value: { shards: shardsOf(current, reports, stored), addresses: bucketsOf(current) } };
  }

  /** Reports of all known trackers that answer. */
  async reports(signal: AbortSignal, deadlineMs?: number): Promise<PeerReport[]> {
    const { trackerEndpoints, epochs, peers, membership } = this.#options;
    const assigned = epochs.current === undefined ? [] : [...trackersOf(epochs.current).values()];
    const named = [...assigned, ...livingTrackers(membership.members()).slice(0, candidatesMax)];
    const endpoints = new Set([...named.map(({ endpoint }) => endpoint), ...currentEndpoints(trackerEndpoints)]);
    const reports = await Promise.all([...endpoints].map((endpoint) => peers.report(endpoint, [], signal, deadlineMs)));
    const byName = new Map<string, PeerReport>();
    for (const report of reports) if (report !== undefined && !byName.has(report.name)) byName.set(report.name, report);
    return [...byName.values()];
  }

  /** Number of messages in the stream, by shard. Asks twice: nats-server can drop a request while it reloads. */
  async #storedMessages(signal: AbortSignal): Promise<ReadonlyMap<number, number>> {
    const connection = await this.#options.bus.connection(signal);
    const manager = await connection.jetstreamManager({ timeout: askDeadlineMs, checkAPI: false });
    const ask = () => manager.streams.info(flowStreamName, { subjects_filter: flowSubjects });
    const { state } = await ask()
      .catch(ask)
      .catch((error: unknown) => {
        const cause = error instanceof Error ? error.message : String(error);
        throw new Refusal({
          code: "STORE_UNAVAILABLE",
          message: `NATS did not describe ${flowStreamName} (${cause}): try again`,
        });
      });
    return new Map(Object.entries(state.subjects ?? {}).map(([subject, count]) => [shardOfSubject(subject), count]));
  }
}

function shardOfSubject(subject: string): number {
  return Number(subject.slice(subject.lastIndexOf(".") + 1));
}

const noEpoch: DetailedError = {
  code: "STORE_UNAVAILABLE",
  message: "no epoch is known yet: check that a tracker is running, and that this coordinator reaches NATS",
};
