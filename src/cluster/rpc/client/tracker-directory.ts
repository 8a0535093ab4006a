/**
 * Which tracker holds which shard, and one connection to each tracker that was asked.
 *
 * Assignments have epochs. If a refusal names a higher epoch than that of the known assignment, the assignment is
 * fetched again. An older assignment never replaces a newer one. A refusal with the known epoch or a later one also
 * names the tracker that answers meanwhile, which is asked immediately.
 *
 * Every tracker can provide the assignment: the configured ones, and those that an assignment has named.
 * If none answers, coordinators are asked, because all of those trackers may have left the cluster.
 */

import type { IpAddress } from "../../../core/flow/address.ts";
import { type Layout, type LayoutMap, layoutOf, shardsOf } from "../../../core/flow/layout.ts";
import type { ShardPosition } from "../../../core/node/state.ts";
import { type Assignment, holdersOf } from "../../../core/placement/assignment.ts";
import { abortable } from "../../../runtime/abortable.ts";
import { currentEndpoints, type EndpointList, parseEndpoint } from "../../../runtime/endpoint.ts";
import { sleep } from "../../../runtime/retry.ts";
import { TrackerServiceClient } from "../../gen/baton/v1/tracker.ts";
import { fromServiceError, isUnreachable, type ReceivedError } from "../codec/errors.ts";
import { readAssignment } from "../codec/flow-codec.ts";
import { readReport } from "../codec/replica-codec.ts";
import { dial, unary, wideWindow } from "./client.ts";
import { hedge } from "./hedge.ts";

/** The limits of a call. */
export interface Bounds {
  readonly signal: AbortSignal;
  /** Time by performance.now() at which the call ends. Infinity: only the signal ends it. */
  readonly endMs: number;
}

/** A request to one tracker, with the time that is left for it. */
export type Call<T> = (client: TrackerServiceClient, signal: AbortSignal, leftMs: number) => Promise<T>;
export type GroupCall<T> = (
  shards: readonly number[],
  client: TrackerServiceClient,
  signal: AbortSignal,
  leftMs: number,
) => Promise<T>;
type EndpointCall<T> = (endpoint: string, signal: AbortSignal) => Promise<T>;
export type OpenStream<T> = (
  client: TrackerServiceClient,
  signal: AbortSignal,
  leftMs: number,
) => AsyncGenerator<T, void, undefined>;

export interface AddressShards {
  readonly layout: Layout;
  /** New shards first. */
  readonly shards: readonly number[];
}

interface Peer {
  readonly client: TrackerServiceClient;
  /** Running calls and streams. */
  uses: number;
}

interface Judge<T> {
  readonly isGood?: (answer: T) => boolean;
  readonly discard?: (answer: T) => void;
}

/** If a tracker does not answer within this time, the next one is asked as well. */
const delayMs = 250;
const assignmentDeadlineMs = 2_000;
/** At most this many other trackers are asked whether they still have a copy of a shard. */
const othersMax = 8;
const noLayouts: LayoutMap = new Map();
/** Delay before a retry if no tracker answered. */
const retryMs = 200;

export class TrackerDirectory implements Disposable {
  readonly #seeds: EndpointList;
  readonly #coordinators: EndpointList;
  readonly #peers = new Map<string, Peer>();
  #assignment: Promise<Assignment> | undefined;
  #newest: Assignment | undefined;
  /** The previous assignment. Its holders answer for a shard until the new ones do. */
  #former: Assignment | undefined;
  /** The highest epoch that any tracker has named. */
  #highestEpoch = 0n;

  constructor(seeds: EndpointList, coordinators: EndpointList = []) {
    this.#seeds = seeds;
    this.#coordinators = coordinators;
  }

  async shards(bounds: Bounds): Promise<number> {
    return (await this.#learn(bounds)).holders.length;
  }

  async layouts(bounds: Bounds): Promise<LayoutMap> {
    return (await this.#learn(bounds)).layouts ?? noLayouts;
  }

  /** Fetches the assignment again. */
  async newestLayouts(bounds: Bounds): Promise<LayoutMap> {
    this.#assignment = undefined;
    return await this.layouts(bounds);
  }

  /**
   * The shards in which the address's flows may be, and its layout. `atLeast`: positions of the address. If one is in
   * another shard, the assignment is fetched again, because the layout may have changed.
   */
  async shardsFor(address: IpAddress, atLeast: readonly ShardPosition[], bounds: Bounds): Promise<AddressShards> {
    const known = await this.#shardsOf(address, bounds);
    if (atLeast.every(({ shard }) => known.shards.includes(shard))) return known;
    this.#assignment = undefined;
    return await this.#shardsOf(address, bounds);
  }

  async #shardsOf(address: IpAddress, bounds: Bounds): Promise<AddressShards> {
    const { holders, layouts } = await this.#learn(bounds);
    const layout = layoutOf(layouts, address);
    return { layout, shards: shardsOf(address, layout, holders.length) };
  }

  /** Groups the shards by their holders. */
  async groups(shards: readonly number[], bounds: Bounds): Promise<number[][]> {
    const assignment = await this.#learn(bounds);
    const byHolders = Map.groupBy(shards, (shard) => {
      return holdersOf(assignment, shard)
        .map(({ endpoint }) => endpoint)
        .join(" ");
    });
    return [...byHolders.values()];
  }

  /**
   * Asks the shard's holders, and again every 200 ms until one answers or the time is up. `isGood`: the answer is good
   * enough not to ask the standby as well.
   */
  async ask<T>(shard: number, bounds: Bounds, call: Call<T>, isGood?: (answer: T) => boolean): Promise<T> {
    return await this.#untilAnswered(shard, bounds, this.#unary(call, bounds), isGood === undefined ? {} : { isGood });
  }

  /** Asks the shard's holders, or the tracker that answers in their place, without retries. */
  async askOnce<T>(shard: number, bounds: Bounds, call: Call<T>): Promise<T> {
    return await this.#askOnce(shard, bounds, this.#unary(call, bounds), {});
  }

  /**
   * Asks for all shards of the same holders at once. If the holders can't answer for all of them, for example because
   * some are moving, asks for each shard separately.
   */
  async askTogether<T>(
    shards: readonly number[],
    bounds: Bounds,
    call: GroupCall<T>,
    isGood: (answer: T) => boolean = () => true,
  ): Promise<T[]> {
    const [first] = shards;
    if (first !== undefined && shards.length > 1) {
      const together = this.#unary((client, signal, leftMs) => call(shards, client, signal, leftMs), bounds);
      try {
        return [await this.#askOnce(first, bounds, together, { isGood })];
      } catch (error) {
        bounds.signal.throwIfAborted();
        if (!isRetryable(fromServiceError(error))) throw error;
      }
    }
    const alone = (shard: number): Promise<T> =>
      this.ask(shard, bounds, (client, signal, leftMs) => call([shard], client, signal, leftMs), isGood);
    return await Promise.all(shards.map(alone));
  }

  /** The messages of the first holder that sends one. Throws errors that occur after its first message. */
  async *stream<T>(shard: number, bounds: Bounds, open: OpenStream<T>): AsyncGenerator<T, void, undefined> {
    const begin = async (endpoint: string, signal: AbortSignal) => {
      const use = this.#use(endpoint);
      try {
        const messages = open(use.client, signal, leftMs(bounds));
        return { use, messages, first: await messages.next() };
      } catch (error) {
        use[Symbol.dispose]();
        throw error;
      }
    };
    const discard = (late: Awaited<ReturnType<typeof begin>>): void => {
      void late.messages.return().finally(() => late.use[Symbol.dispose]());
    };
    const { use, messages, first } = await this.#untilAnswered(shard, bounds, begin, { discard });
    using _use = use;
    try {
      if (first.done) return;
      yield first.value;
      yield* messages;
    } catch (error) {
      this.#noteEpoch(fromServiceError(error));
      throw error;
    } finally {
      await messages.return();
    }
  }

  [Symbol.dispose](): void {
    for (const { client } of this.#peers.values()) client.close();
    this.#peers.clear();
  }

  #unary<T>(call: Call<T>, bounds: Bounds): EndpointCall<T> {
    return async (endpoint, signal) => {
      using use = this.#use(endpoint);
      return await call(use.client, signal, leftMs(bounds));
    };
  }

  async #untilAnswered<T>(shard: number, bounds: Bounds, call: EndpointCall<T>, judge: Judge<T>): Promise<T> {
    let previous: unknown;
    for (;;) {
      try {
        return await this.#askOnce(shard, bounds, call, judge);
      } catch (error) {
        bounds.signal.throwIfAborted();
        const received = fromServiceError(error);
        if (!isRetryable(received)) throw error;
        // The last attempt may have had almost no time, so its timeout does not name the cause.
        if (leftMs(bounds) < retryMs) throw received.code === "NODE_TIMEOUT" ? (previous ?? error) : error;
        previous = error;
      }
      await sleep(retryMs, bounds.signal);
    }
  }

  /**
   * Asks the holders, and the trackers to which they refer. If no holder can be reached, asks a tracker that has given
   * the shard up but answers for it until another one has taken it over.
   */
  async #askOnce<T>(shard: number, bounds: Bounds, call: EndpointCall<T>, judge: Judge<T>): Promise<T> {
    const assignment = await this.#learn(bounds);
    const held = this.#assignment;
    const asked = new Set<string>();
    const attempt = (endpoint: string) => async (signal: AbortSignal) => {
      asked.add(endpoint);
      try {
        return await call(endpoint, signal);
      } catch (error) {
        const received = fromServiceError(error);
        this.#noteEpoch(received);
        const referral = signal.aborted ? undefined : referralOf(received, assignment.epoch);
        if (referral === undefined || asked.has(referral)) throw error;
        asked.add(referral);
        return await call(referral, signal);
      }
    };
    const options = { ...judge, signal: bounds.signal, delayMs };
    const holders = holdersOf(assignment, shard).map(({ endpoint }) => endpoint);
    try {
      return await hedge(holders.map(attempt), options);
    } catch (error) {
      bounds.signal.throwIfAborted();
      if (!isUnreachable(fromServiceError(error))) throw error;
      // Other trackers may hold the shard by now, and unreachable ones can't say so. This call may have no time left,
      // so the assignment is fetched before the next one.
      if (this.#assignment === held) this.#assignment = undefined;
      const others = [...this.#known()].filter((endpoint) => !asked.has(endpoint)).slice(0, othersMax);
      const copySource = await this.#findCopySource(shard, assignment.epoch, others, bounds);
      if (copySource === undefined) throw error;
      return await call(copySource, bounds.signal);
    }
  }

  /** A tracker that still answers for a shard that it has given up, and whose epoch is not older than the known one. */
  async #findCopySource(
    shard: number,
    epoch: bigint,
    endpoints: readonly string[],
    bounds: Bounds,
  ): Promise<string | undefined> {
    const look = (endpoint: string) => async (signal: AbortSignal) => {
      using use = this.#use(endpoint);
      const deadlineMs = Math.min(leftMs(bounds), assignmentDeadlineMs);
      const report = readReport(await unary(use.client, "listReplicas", { shards: [shard] }, { signal, deadlineMs }));
      const isLeaving = report.epoch >= epoch && report.replicas.get(shard)?.phase === "leaving";
      return isLeaving ? endpoint : undefined;
    };
    try {
      const isGood = (endpoint: string | undefined): boolean => endpoint !== undefined;
      return await hedge(endpoints.map(look), { isGood, signal: bounds.signal, delayMs });
    } catch {
      // No tracker has a copy. The reason does not matter.
      bounds.signal.throwIfAborted();
      return undefined;
    }
  }

  /**
   * Notes the epoch that an error names. If it is higher than the known one, the assignment is fetched before the next
   * request.
   */
  #noteEpoch(error: ReceivedError): void {
    const epoch = epochOf(error);
    if (epoch === undefined) return;
    // After LAYOUT_CHANGED, the assignment is fetched again even for an epoch named before, because the tracker that
    // provided it may not have known the layout yet. The caller limits its attempts.
    if (epoch <= this.#highestEpoch && error.code !== "LAYOUT_CHANGED") return;
    if (epoch > this.#highestEpoch) this.#highestEpoch = epoch;
    if (this.#newest === undefined || this.#newest.epoch < epoch) this.#assignment = undefined;
  }

  async #learn(bounds: Bounds): Promise<Assignment> {
    while (this.#assignment === undefined) {
      const learning = this.#askAnyone();
      this.#assignment = learning;
      const forget = (): void => {
        if (this.#assignment === learning) this.#assignment = undefined;
      };
      learning.catch(forget);
      try {
        return await abortable(learning, bounds.signal);
      } catch (error) {
        bounds.signal.throwIfAborted();
        if (leftMs(bounds) < retryMs) throw error;
        await sleep(retryMs, bounds.signal);
      }
    }
    return await abortable(this.#assignment, bounds.signal);
  }

  async #askAnyone(): Promise<Assignment> {
    const attempt = (endpoint: string) => async (signal: AbortSignal) => {
      const bounds = { signal, deadlineMs: assignmentDeadlineMs };
      using use = this.#use(endpoint);
      return readAssignment(await unary(use.client, "getAssignment", {}, bounds));
    };
    const isGood = ({ epoch }: Assignment): boolean => epoch >= this.#highestEpoch;
    // The calls have time limits of their own. Several callers share the result, so the signal of one of them must not
    // end the calls.
    const { signal } = new AbortController();
    const ask = (endpoints: Iterable<string>) => hedge([...endpoints].map(attempt), { signal, delayMs, isGood });
    // If the coordinators fail too, the caller gets the trackers' error.
    const told = await ask(this.#known()).catch((error) =>
      ask(currentEndpoints(this.#coordinators)).catch(() => Promise.reject(error)),
    );
    if (this.#newest === undefined || told.epoch > this.#newest.epoch) this.#former = this.#newest;
    if (this.#newest === undefined || told.epoch >= this.#newest.epoch) this.#newest = told;
    for (const endpoint of [...this.#peers.keys()]) this.#closeUnused(endpoint);
    return this.#newest;
  }

  /** Trackers that can be asked for the assignment: the configured ones, and those of the last two assignments. */
  #known(): ReadonlySet<string> {
    const named = [this.#newest, this.#former].flatMap((assignment) =>
      (assignment?.holders ?? []).flatMap(({ primary, standby = primary }) => [primary.endpoint, standby.endpoint]),
    );
    return new Set([...currentEndpoints(this.#seeds), ...named]);
  }

  #use(endpoint: string): Disposable & { readonly client: TrackerServiceClient } {
    const peer = this.#peers.get(endpoint) ?? { client: dial(TrackerServiceClient, endpoint, wideWindow), uses: 0 };
    this.#peers.set(endpoint, peer);
    peer.uses++;
    return {
      client: peer.client,
      [Symbol.dispose]: () => {
        peer.uses--;
        this.#closeUnused(endpoint);
      },
    };
  }

  /**
   * Closes the connection to a tracker if it is unused and the tracker is neither configured nor named by the last two
   * assignments.
   */
  #closeUnused(endpoint: string): void {
    const peer = this.#peers.get(endpoint);
    if (peer === undefined || peer.uses > 0 || this.#known().has(endpoint)) return;
    this.#peers.delete(endpoint);
    peer.client.close();
  }
}

/** True if a retry may succeed. */
function isRetryable(error: ReceivedError): boolean {
  return isUnreachable(error) || error.code === "SHARD_MOVED";
}

const epochForm = /^[0-9]{1,19}$/;

function epochOf({ code, details }: ReceivedError): bigint | undefined {
  const epoch = details["epoch"];
  return (code === "SHARD_MOVED" || code === "LAYOUT_CHANGED") && epoch !== undefined && epochForm.test(epoch)
    ? BigInt(epoch)
    : undefined;
}

/** The tracker to which a refusal refers, unless the refusal's epoch is older than the known one. */
function referralOf(error: ReceivedError, epoch: bigint): string | undefined {
  const told = epochOf(error);
  const leader = error.details["leader"];
  if (told === undefined || told < epoch || leader === undefined) return undefined;
  return parseEndpoint(leader) === undefined ? undefined : leader;
}

export function leftMs({ endMs }: Bounds): number {
  return Math.max(0, endMs - performance.now());
}
