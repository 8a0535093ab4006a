import type { CutContext } from "../../host/connections/cut.ts";
import { spreadMs } from "../../host/connections/socket-cuts.ts";
import type { FloatingAddress } from "../../host/dataplane/floating/layout.ts";
import { canDestroyTcpSockets } from "../../host/kernel/sockets/sock-diag.ts";
import { ProcessorBudget } from "../../runtime/processor-budget.ts";
import { atOnce } from "../../runtime/slices.ts";
import { CountPace } from "../counting/count-pace.ts";
import type { CountReader } from "../counting/count-reader.ts";
import { walkConnections } from "../counting/walk.ts";
import { cutConnections } from "../cut.ts";
import { type HistoryFile, lookTime } from "../history/history-file.ts";
import type { Look, RecordedMove } from "../history/moves.ts";
import { holdingPeers } from "../history/recorder.ts";
import { type Connections, countOf, FloatingKernelReader } from "../kernel-reader.ts";
import { drainBudget, manyConnections } from "../schedule.ts";
import { DrainCuts, type DrainOrders } from "./drain-cuts.ts";
import { lookAtDrain, type Progress } from "./progress.ts";

/** Connections without a socket are cut only right after a listing. So a gradual cut lists them for this share of its time. */
const cuttingShare = 0.25;
/** A listing may miss a socket while others close, so a cut of all lists again. */
const finalListingsMax = 4;

/** An agent that runs counts about twice a second, and less often with many addresses. */
const notingMs = { limit: 1_500, perAddress: 20, poll: 50 } as const;

interface Listing {
  readonly endedMs: number;
  readonly tookMs: number;
  /** The listing has queued all sockets, and not only the idle ones. */
  readonly hasAll: boolean;
}

export class Drain implements Disposable {
  readonly #kernelReader = new FloatingKernelReader();
  readonly #context: CutContext;
  readonly #addresses: readonly FloatingAddress[];
  readonly #history: HistoryFile;
  readonly #reader: CountReader;
  readonly #cuts: readonly DrainCuts[];
  readonly #pace: CountPace;
  #listing: Listing | undefined;
  #progress: Progress | undefined;
  #canReset = true;
  cut = 0;
  /** Connections that were cut, and whose ends have got no reset. */
  unanswered = 0;

  constructor(context: CutContext, addresses: readonly FloatingAddress[], history: HistoryFile, reader: CountReader) {
    this.#context = context;
    this.#addresses = addresses;
    this.#history = history;
    this.#reader = reader;
    this.#cuts = addresses.map((entry) => new DrainCuts(entry, context.clock));
    this.#pace = new CountPace(new ProcessorBudget(context.clock));
  }

  /**
   * Reads the drain's progress, and notes the new counts in the history. Only the agent notes that this host holds an address,
   * because the agent notices sooner that clients send to another holder.
   */
  look(): Progress {
    const time = lookTime();
    this.#progress = lookAtDrain(this.#kernelReader, this.#reader, this.#addresses, time.atMs, this.#progress);
    const { draining, listed } = this.#progress;
    const fresh = [...draining].filter(([address]) => listed.includes(address));
    this.#noteCounts(
      fresh.map(([address, { tcp, udp }]) => ({ address, remaining: tcp + udp })),
      time,
    );
    return this.#progress;
  }

  moves(): readonly RecordedMove[] {
    return this.#history.moves();
  }

  /** Waits until the agent has noted who ended the last connections. Call it when the host is free. */
  async untilEndsAreNoted(): Promise<void> {
    const { clock, signal } = this.#context;
    const isWatched = (): boolean => {
      const moves = this.#history.moves();
      return this.#addresses.some(({ address }) => moves.findLast((move) => move.address === address)?.isWatched);
    };
    const endMs = clock.monotonicMs() + notingMs.limit + notingMs.perAddress * this.#addresses.length;
    while (isWatched() && clock.monotonicMs() < endMs) await clock.sleep(notingMs.poll, signal);
  }

  /**
   * Cuts the connections that are due, except those of an address that this host held at the last {@link look}. Returns false if the
   * kernel can't reset connections.
   */
  async reset(orders: DrainOrders): Promise<boolean> {
    const cuts = this.#cuts.filter(({ entry }) => this.#progress?.draining.has(entry.address));
    const isFresh = this.#needsListing(cuts, orders);
    if (isFresh) this.#list(cuts, orders);
    const listingMs = areMany(cuts) ? (this.#listing?.tookMs ?? 0) : 0;
    const paced = { ...orders, overMs: orders.overMs && spreadMs(orders.overMs, listingMs) };
    let sockets = await this.#cutSockets(cuts, paced);
    if (isFresh) await this.#cutChosen(cuts.map((each) => [each, each.dueOthers(paced)]));
    if (orders.overMs !== 0) return this.#canReset;
    for (let listings = 1; this.#canReset && sockets > 0 && listings < finalListingsMax; listings++) {
      this.#list(cuts, orders);
      sockets = await this.#cutSockets(cuts, orders);
    }
    if (this.#canReset)
      this.#noteCounts(
        cuts.map(({ entry }) => ({ address: entry.address, remaining: 0 })),
        lookTime(),
      );
    return this.#canReset;
  }

  [Symbol.dispose](): void {
    this.#kernelReader[Symbol.dispose]();
  }

  #needsListing(cuts: readonly DrainCuts[], { overMs }: DrainOrders): boolean {
    const last = this.#listing;
    if (last === undefined || overMs === 0 || !areMany(cuts)) return true;
    if (overMs === undefined) return this.#pace.isAffordable();
    const hasOthers = cuts.some(({ listedOthers }) => listedOthers > 0);
    const ageMs = this.#context.clock.monotonicMs() - last.endedMs;
    return !last.hasAll || ageMs * (hasOthers ? cuttingShare : drainBudget.counts.share) >= last.tookMs;
  }

  #list(cuts: readonly DrainCuts[], orders: DrainOrders): void {
    const { clock } = this.#context;
    const time = lookTime();
    const beganMs = clock.monotonicMs();
    for (const each of cuts) each.beginListing(orders);
    this.#pace.measure(() => atOnce(walkConnections(this.#kernelReader, cuts, { withInfo: orders.overMs !== 0 })));
    const endedMs = clock.monotonicMs();
    this.#listing = { endedMs, tookMs: endedMs - beganMs, hasAll: orders.overMs !== undefined };
    this.#noteCounts(
      cuts.map(({ entry, listed }) => ({ address: entry.address, remaining: listed })),
      time,
    );
  }

  /** Returns the number of sockets that were cut. */
  async #cutSockets(cuts: readonly DrainCuts[], orders: DrainOrders): Promise<number> {
    const before = this.cut;
    for (const each of cuts)
      for (const sockets of each.dueSockets(this.#kernelReader.diag, orders)) {
        this.#canReset &&= sockets.length === 0 || canDestroyTcpSockets(this.#kernelReader.diag);
        const absent = await this.#cutChosen([[each, { sockets, translated: [], udp: [] }]]);
        if (absent > 0) this.#history.note([{ kind: "cut", address: each.entry.address, count: -absent }]);
        this.cut -= absent;
      }
    return this.cut - before;
  }

  /** Returns the number of sockets that it has counted, and that had ended before their turn. */
  async #cutChosen(all: readonly (readonly [DrainCuts, Connections])[]): Promise<number> {
    const chosen = all.filter(([, some]) => countOf(some) > 0);
    if (chosen.length === 0 || !this.#canReset) return 0;
    // The history is written before the cut, so that it does not count the connections as kept if this process is killed.
    const notes = chosen.map(([cuts, some]) => ({
      kind: "cut" as const,
      address: cuts.entry.address,
      count: cuts.countNew(some),
    }));
    this.#history.note(notes);
    for (const { count } of notes) this.cut += count;
    const byAddress = new Map(chosen.map(([{ entry }, some]) => [entry.address, some]));
    const { unresettable, unanswered, absent } = await cutConnections(byAddress, this.#context);
    this.unanswered += unanswered;
    this.#canReset = unresettable === 0;
    return absent;
  }

  #noteCounts(counts: readonly Pick<Look, "address" | "remaining">[], time: Pick<Look, "atMs" | "uptimeMs">): void {
    const peers = holdingPeers(this.#kernelReader, this.#addresses);
    const resting = new Set(
      this.#addresses.flatMap((entry) => (this.#kernelReader.isResting(entry) ? entry.address : [])),
    );
    const looks = counts.map(({ address, remaining }): Look => {
      const isResting = resting.has(address);
      return { kind: "look", address, holds: false, isResting, peer: peers.get(address), remaining, ...time };
    });
    this.#history.note(looks);
  }
}

function areMany(cuts: readonly DrainCuts[]): boolean {
  return cuts.reduce((sum, { listed }) => sum + listed, 0) >= manyConnections;
}
