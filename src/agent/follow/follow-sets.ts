/**
 * Keeps the kernel's sets of followed flows filled from the tracker.
 *
 * Each followed owner has one watch: first a snapshot of all flows that the tracker knows, then every change. Only an
 * end that the owner has reported removes an entry (SPEC E5). If a later snapshot leaves out flows that are in the
 * sets, the agent looks them up, and they stay unless they have ended. So it also learns of ends that happened while it
 * or the tracker was offline.
 */
import { setImmediate as nextTurn } from "node:timers/promises";
import type { WatchEvent } from "../../cluster/rpc/client/tracker-queries.ts";
import type { IpAddress } from "../../core/flow/address.ts";
import type { FlowAnswer } from "../../core/flow/answer.ts";
import type { Flow, FlowKey } from "../../core/flow/flow.ts";
import type { AgentAddress, Follow, Link, LinkId, ShardPosition } from "../../core/node/state.ts";
import type { LoadReport } from "../../core/node/status.ts";
import { flowOfElement, type ReportedFlow } from "../../host/dataplane/agent/flow-sets.ts";
import { setName } from "../../host/dataplane/nft/names.ts";
import { isAbort, sleep } from "../../runtime/retry.ts";
import type { PooledSets } from "../kernel/pooled-sets.ts";
import { type FlowWatcher, keepWatching } from "./flow-watch.ts";
import { type FlowSetsKernel, FlowWriter } from "./flow-writer.ts";
import { FollowedClients } from "./followed-clients.ts";

export interface FollowSetsParts extends FlowWatcher {
  /** The tracker's answers, in the order of the keys. */
  lookup(
    keys: readonly FlowKey[],
    atLeast: readonly ShardPosition[],
    signal: AbortSignal,
  ): Promise<readonly FlowAnswer[]>;
  readonly kernel: FlowSetsKernel & Pick<PooledSets, "changeElements" | "keysOf">;
  /** Whether an earlier run of the agent wrote entries of the link's sets. */
  hasInherited(link: LinkId): boolean;
  /** Visits the flows of this address in the kernel's sets of a link. */
  visitEntries(link: LinkId, address: IpAddress, visit: (key: FlowKey) => void, signal: AbortSignal): Promise<void>;
  readonly onLoaded: () => void;
}

/** A step is one transaction and takes a few milliseconds. More at once would delay the agent's other work. */
const flowsPerStepMax = 500;
/** Lower, because the end of one flow takes nine changes. */
const endsPerStepMax = 250;
const keysPerLookup = 1_000;
/**
 * Time between look-ups of the same flows. A tracker that rebuilds its shard may take minutes until it can confirm an
 * end.
 */
const askAgainMs = 5_000;
const askRoundsMax = 240;

interface Watched {
  readonly address: IpAddress;
  readonly follow: Follow;
  readonly stop: AbortController;
  /** Present if new flows of the owner's clients go to it. */
  readonly clients?: FollowedClients;
  /** Whether the sets may hold flows that the next snapshot leaves out. */
  filled: boolean;
  /** Flows that the current snapshot has named so far; absent if they need not be compared with the sets. */
  named?: Set<string>;
  /** Flows in the sets that the last snapshot left out, and that no change has named since. */
  readonly doubted: Map<string, FlowKey>;
  asking: boolean;
  /** Number of flows in the last snapshot. */
  entries: number;
  loaded: boolean;
}

export class FollowSets implements Disposable {
  readonly #parts: FollowSetsParts;
  readonly #writer: FlowWriter;
  readonly #watched = new Map<LinkId, Watched>();
  #loadedFlows = 0;

  constructor(parts: FollowSetsParts) {
    this.#parts = parts;
    this.#writer = new FlowWriter(parts.kernel, parts.log);
  }

  /**
   * Starts watches for newly followed owners and ends those of owners no longer followed. The kernel's sets must exist.
   */
  sync(addresses: readonly AgentAddress[], links: readonly Link[] = []): void {
    const wanted = addresses.flatMap((address) => address.follows.map((follow) => ({ address, follow })));
    // A link of a relay outlives a remap, and its sets keep their flows.
    const filled = new Set(this.#watched.keys());
    const follows = new Map(wanted.map(({ follow }) => [follow.link, follow]));
    for (const [link, watched] of this.#watched) {
      const { loadId, clientAffinityMs } = follows.get(link) ?? {};
      if (loadId === watched.follow.loadId && clientAffinityMs === watched.follow.clientAffinityMs) continue;
      watched.stop.abort();
      this.#watched.delete(link);
    }
    for (const { address, follow } of wanted)
      if (!this.#watched.has(follow.link)) this.#begin(address, follow, links, filled.has(follow.link));
  }

  /** Fills the kernel's sets from new snapshots, after they were lost. */
  refill(addresses: readonly AgentAddress[], links: readonly Link[] = []): void {
    this[Symbol.dispose]();
    this.sync(addresses, links);
  }

  /** Flows of the watches' first snapshots that were written since the start. */
  get loadedFlows(): number {
    return this.#loadedFlows;
  }

  loads(): LoadReport[] {
    return [...this.#watched.values()]
      .filter((watched) => watched.loaded)
      .map(({ follow, entries }) => ({ id: follow.loadId, entries }));
  }

  [Symbol.dispose](): void {
    for (const watched of this.#watched.values()) watched.stop.abort();
    this.#watched.clear();
  }

  #begin({ address, moving }: AgentAddress, follow: Follow, links: readonly Link[], wasWatched: boolean): void {
    const isInherited = this.#parts.hasInherited(follow.link);
    if (isInherited) this.#forgetAdding(address, follow.link);
    const filled = wasWatched || isInherited;
    const graceMs = follow.clientAffinityMs;
    const udp = links.find(({ id }) => id === follow.link)?.udp;
    const watched: Watched = {
      address,
      follow,
      ...(graceMs !== undefined && {
        clients: new FollowedClients(setName.ofLink("clients", follow.link), { graceMs, moving, udp }),
      }),
      stop: new AbortController(),
      filled,
      doubted: new Map(),
      asking: false,
      entries: 0,
      loaded: false,
    };
    this.#watched.set(follow.link, watched);
    const query = { address, owner: follow.owner, atLeast: follow.loadAtLeast };
    void keepWatching(this.#parts, query, (event) => this.#take(event, watched), watched.stop.signal);
  }

  /** Removes the flows that an earlier agent was adding to `follow` when it died. */
  #forgetAdding(address: IpAddress, link: LinkId): void {
    const { kernel } = this.#parts;
    const set = setName.ofLink("adding", link);
    const flows = kernel.keysOf(set).flatMap((key) => flowOfElement(address, "tcp", key) ?? []);
    if (flows.length > 0) kernel.changeSets([{ action: "remove", set, flows }]);
  }

  async #take(event: WatchEvent, watched: Watched): Promise<void> {
    const { flows } = event;
    if (event.kind === "snapshot" && event.first && watched.filled) watched.named = new Set();
    if (watched.doubted.size > 0) for (const { key } of flows) watched.doubted.delete(tupleText(key));
    await this.#write(event.kind === "snapshot" ? flows : latestOf(flows), watched);
    if (event.kind !== "snapshot") return;
    for (const { key } of flows) watched.named?.add(tupleText(key));
    watched.entries = event.flows.length + (event.first ? 0 : watched.entries);
    if (!watched.loaded) this.#loadedFlows += flows.length;
    if (!event.complete) return;
    if (!watched.loaded) {
      watched.loaded = true;
      this.#parts.onLoaded();
    }
    const { named } = watched;
    delete watched.named;
    watched.filled = true;
    if (named !== undefined) await this.#doubtUnnamed(named, event.positions, watched);
  }

  /** Looks up the flows in the sets that a later snapshot has left out. Only those that have ended are removed. */
  async #doubtUnnamed(named: ReadonlySet<string>, atLeast: readonly ShardPosition[], watched: Watched): Promise<void> {
    const { address, follow, stop, doubted } = watched;
    const note = (key: FlowKey) => !named.has(tupleText(key)) && doubted.set(tupleText(key), key);
    await this.#parts.visitEntries(follow.link, address, note, stop.signal);
    if (doubted.size === 0 || watched.asking) return;
    watched.asking = true;
    this.#ask(atLeast, watched)
      .catch((error: unknown) => {
        if (!isAbort(error, stop.signal))
          this.#parts.log.warn({ error }, "can't check which followed flows have ended: they stay in the sets");
      })
      .finally(() => {
        watched.asking = false;
      });
  }

  /**
   * Repeats the look-up until the tracker knows the state of every doubted flow. Runs beside the watch, so that its
   * changes never wait.
   */
  async #ask(atLeast: readonly ShardPosition[], watched: Watched): Promise<void> {
    const { follow, stop, doubted } = watched;
    for (let round = 0; round < askRoundsMax && doubted.size > 0; round++) {
      if (round > 0) await sleep(askAgainMs, stop.signal);
      for (const asked of chunksOf([...doubted.values()], keysPerLookup)) {
        const answers = await this.#parts.lookup(asked, atLeast, stop.signal);
        // The watch has removed flows that it named meanwhile from `doubted`, because its information is newer than the
        // answer.
        const ended = asked.filter((key, index) => {
          const answer = answers[index];
          const settled = answer?.kind !== "unknown" && doubted.delete(tupleText(key));
          return settled && hasEnded(answer, follow.owner);
        });
        await this.#write(
          ended.map((key) => ({ key, state: "closed" })),
          watched,
        );
      }
    }
  }

  /** Runs one step per turn of the event loop. */
  async #write(flows: readonly ReportedFlow[], { follow, clients, filled, stop }: Watched): Promise<void> {
    const { kernel } = this.#parts;
    const stepMax = flows.some(({ state }) => state === "closed") ? endsPerStepMax : flowsPerStepMax;
    for (const some of chunksOf(flows, stepMax)) {
      stop.signal.throwIfAborted();
      // After a reboot or a flush the sets are new, but the holder already accepts handshakes.
      if (filled || follow.settled) this.#writer.write(follow.link, some);
      else this.#writer.load(follow.link, some);
      if (clients !== undefined) kernel.changeElements(clients.change(some));
      await nextTurn();
    }
  }
}

/** Of several changes of a flow, only the last one counts. */
function latestOf(changes: readonly Flow[]): readonly Flow[] {
  return [...new Map(changes.map((flow) => [tupleText(flow.key), flow])).values()];
}

/** Whether the owner itself has reported the end. */
function hasEnded(answer: FlowAnswer | undefined, owner: string): boolean {
  return answer?.kind === "closed" && answer.owner === owner;
}

/** Identifies a flow among those of one address. */
function tupleText({ protocol, peer, peerPort, port }: FlowKey): string {
  return `${protocol} ${peer} ${peerPort} ${port}`;
}

function* chunksOf<T>(items: readonly T[], size: number): Generator<readonly T[]> {
  for (let start = 0; start < items.length; start += size) yield items.slice(start, start + size);
}
