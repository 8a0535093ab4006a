/**
 * Keeps the TCP flows of the table equal to the sockets, for mapped and floating addresses alike.
 *
 * It judges each event of connection tracking, rechecks single flows by a look-up of their sockets, and scans all sockets regularly.
 * A scan only queues rechecks, because it can miss a socket. A look-up counts only if no event about its flow was waiting.
 * src/core/flow/verdicts.ts decides.
 */
import type { IpAddress } from "../../core/flow/address.ts";
import { ComparisonBudget, comparisonLimits } from "../../core/flow/comparison-budget.ts";
import type { FlowKey } from "../../core/flow/flow.ts";
import type { FlowTable } from "../../core/flow/flow-table.ts";
import type { KnownFlow } from "../../core/flow/known-flow.ts";
import { LostFlows } from "../../core/flow/lost-flows.ts";
import { type ConntrackRecord, isEndedConnection, type ObservedChange } from "../../core/flow/observe.ts";
import { type Recheck, RecheckQueue } from "../../core/flow/rechecks.ts";
import type { Applied } from "../../core/flow/reconciliation.ts";
import { isFromListing, trackingChangeOf } from "../../core/flow/tracking-state.ts";
import {
  type EventContext,
  isLeftOver,
  isReversed,
  judgeEvent,
  judgeLookup,
  type Lookup,
  removesHandshake,
  showsHiddenConnection,
  unsureMs,
  waitedForAccept,
} from "../../core/flow/verdicts.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { Logger } from "../../runtime/log.ts";
import { eachInSlices } from "../../runtime/slices.ts";
import type { KernelFlows } from "./kernel-flows.ts";

export interface ComparerParts {
  readonly table: FlowTable;
  readonly kernel: KernelFlows;
  /** Applies an event of the kernel to the table, and publishes the change. */
  take(change: ObservedChange, record: ConntrackRecord): void;
  publish(address: IpAddress, applied: Applied): void;
  /** Reads the events that the kernel has queued. */
  readEvents(): Promise<unknown>;
  /** The ends of the address's translated connections may be missing for the last `periodMs`. */
  missTranslated(address: IpAddress, periodMs: number): void;
  readonly clock: Clock;
  readonly log: Logger;
}

/** So many look-ups take about 4 ms. */
const lookupsPerRound = 256;
/** Each round reads the kernel's events, which costs less in batches. */
const roundPauseMs = 20;
/** The kernel reports an end before the socket ends. If the socket outlasts this time, the report was wrong. */
const endingMs = 200;
/** The agent has read an event by then. */
const readingMs = 1_500;
/** The kernel reports an expired entry up to this much later. */
const expiryNoticeMs = 120_000;
const reviewMs = 1_000;

export class FlowComparer {
  readonly #parts: ComparerParts;
  readonly #rechecks = new RecheckQueue();
  readonly #lost = new LostFlows();
  readonly #budget = new ComparisonBudget(comparisonLimits.rechecks);
  /** Cookies of the sockets that are no flows, so that they get one look-up and not one for each scan. */
  #dismissed = new Set<number>();
  #round: { readonly dueMs: number; readonly timer?: Disposable } | undefined;
  #reviewedMs = -Infinity;

  constructor(parts: ComparerParts) {
    this.#parts = parts;
  }

  onEvent(change: ObservedChange, record: ConntrackRecord): void {
    const { table, take } = this.#parts;
    const { key } = change;
    const flow = table.known(key);
    const verdict = judgeEvent(flow, record, change.state, this.#contextOf(key));
    if (flow === undefined) this.#findHidden(change, record);
    if (verdict === "replace") this.endEarlier(key);
    else if (flow !== undefined && verdict === "lose") this.#lose(key, flow, record.isRequested === true);
    // An event that ends a flow says nothing new about the counters of its entry.
    else if (flow !== undefined && !isEndedConnection(record)) flow.changeTracking(trackingChangeOf(record));
    if (verdict === "take" || verdict === "take-and-recheck" || verdict === "replace") {
      this.#rechecks.settle(key);
      take(change, record);
    }
    if (verdict === "recheck" || verdict === "take-and-recheck") this.recheck(key);
    else if (verdict === "recheck-end") this.recheck(key, record);
  }

  /** A new connection has these ends. So the flow that the table has for them is over. */
  endEarlier(key: FlowKey): void {
    const ending = this.#rechecks.get(key)?.ending;
    this.#rechecks.settle(key);
    this.#end(key, ending);
  }

  /** Puts a connection of the agent's last run into the table if it had no socket yet during the listing. The caller publishes it. */
  restoreWaiting(key: FlowKey, openedAtMs: number): void {
    const { table, kernel, clock } = this.#parts;
    const flow = table.known(key);
    if (flow !== undefined && (flow.state !== "half-open" || !isFromListing(flow.tracking))) return;
    const generation = kernel.generationOf(key);
    const lookup = kernel.lookUp(key, undefined);
    if (generation === undefined || !waitedForAccept(flow, openedAtMs, lookup, clock.nowMs())) return;
    table.end(key, clock.nowMs());
    table.applyListed({ key, state: "open", generation, forgotten: false }, clock.nowMs());
  }

  /** Whether a flow waits for a look-up. */
  get hasRechecks(): boolean {
    return this.#rechecks.size > 0;
  }

  /** The entry of an ended connection is gone, mostly because the next connection has its ends. */
  onRemoved(key: FlowKey): void {
    if (this.#rechecks.get(key)?.ending === undefined) return;
    const cookie = this.#parts.table.known(key)?.cookie;
    if (cookie === undefined || cookie !== this.#parts.kernel.socket(key)?.cookie) this.endEarlier(key);
  }

  recheck(key: FlowKey, ending?: ConntrackRecord): void {
    const nowMs = this.#parts.clock.monotonicMs();
    this.#rechecks.add({ key, eventMs: nowMs, ending }, nowMs);
    this.#schedule(nowMs);
  }

  /**
   * Whether a TCP flow stays although a listing lacks it.
   * @param isRegular the last listing is recent. An entry that is gone has then hardly had the time to end and expire.
   */
  stays(key: FlowKey, flow: KnownFlow, isRegular: boolean): boolean {
    if (flow.tracking === "lost" || (isRegular && this.#isHandshaking(flow))) return true;
    // The listing of a floating address has the table of IPVS, whose tracking entries outlive their connections.
    if (flow.evidence === "ipvs") return false;
    const { kernel, clock } = this.#parts;
    const lookup = kernel.lookUp(key, flow);
    const verdict = judgeLookup(flow, lookup, clock.nowMs());
    if (verdict.kind === "lose" && !isRegular) return false;
    if (verdict.kind === "lose") this.#lose(key, flow, false);
    // A queued recheck knows more about the flow's end.
    if (verdict.kind !== "end" || this.#rechecks.get(key) !== undefined) return true;
    if (lookup.entry !== undefined && isLeftOver(flow, lookup, verdict)) kernel.removeEntry(lookup.entry);
    return false;
  }

  /**
   * Compares the flows of these addresses with all sockets, and queues a recheck of those that differ. No listing may run meanwhile.
   * Returns the addresses that have flows which only a listing can check.
   */
  async scan(addresses: readonly IpAddress[]): Promise<ReadonlySet<IpAddress>> {
    const { table, kernel, readEvents, clock } = this.#parts;
    const slices = { sliceMs: 4, clock };
    using open = new DisposableStack();
    const each = new Map(
      addresses.map((address) => [address, open.use(table.reconcile(address, { protocol: "tcp" }))]),
    );
    const dismissed = new Set<number>();
    const note = (socket: ObservedChange): void => {
      if (socket.cookie !== undefined && this.#dismissed.has(socket.cookie) && !table.known(socket.key))
        dismissed.add(socket.cookie);
      else each.get(socket.key.address)?.note(socket);
    };
    await eachInSlices(kernel.scan(note), () => undefined, slices);
    this.#dismissed = dismissed;
    await readEvents();
    const needListing = new Set(addresses.filter((address) => table.hasFoundDatagrams(address)));
    for (const [address, reconciliation] of each) {
      const isSuspect = (flow: KnownFlow): boolean => {
        if (flow.evidence !== "socket" && flow.tracking === "found") needListing.add(address);
        return flow.evidence === "socket" && !this.#isHandshaking(flow);
      };
      const recheck = (key: FlowKey | undefined): void =>
        key && this.#rechecks.add({ key, eventMs: undefined }, clock.monotonicMs());
      await eachInSlices(reconciliation.differences(isSuspect), recheck, { ...slices, itemsPerLook: 256 });
    }
    this.#schedule(this.#rechecks.dueMs);
    return needListing;
  }

  /** A drain has found no connection of the address. */
  onEmpty(address: IpAddress): void {
    this.#lost.hurry(address, this.#parts.clock.monotonicMs());
  }

  /** Reports the gaps of lost flows, and ends those whose time is over. */
  tick(): void {
    const nowMs = this.#parts.clock.monotonicMs();
    if (this.#lost.size === 0 || nowMs - this.#reviewedMs < reviewMs * (1 + this.#lost.size / 10_000)) return;
    this.#reviewedMs = nowMs;
    const { ended, gaps } = this.#lost.review(nowMs);
    for (const [address, fromMs] of gaps) this.#parts.missTranslated(address, nowMs - fromMs);
    for (const key of ended) this.#end(key);
  }

  [Symbol.dispose](): void {
    this.#round?.timer?.[Symbol.dispose]();
    this.#round = { dueMs: -Infinity };
  }

  /** A connection with a hidden handshake may end before the look-up of its socket. It then enters the table just before its end. */
  #findHidden(change: ObservedChange, record: ConntrackRecord): void {
    const { table, publish, clock } = this.#parts;
    const { key, generation } = change;
    const recheck = this.#rechecks.get(key);
    if (removesHandshake(change, record)) {
      const nowMs = clock.monotonicMs();
      this.#rechecks.add({ key, eventMs: nowMs, followsRemoval: true }, nowMs);
      this.#schedule(nowMs);
    } else if (showsHiddenConnection(change, record, recheck?.followsRemoval === true)) {
      const nowMs = clock.monotonicMs();
      this.#rechecks.add({ key, eventMs: nowMs, hiddenAtMs: record.atMs ?? clock.nowMs() }, nowMs);
    } else if (recheck?.hiddenAtMs !== undefined && record.isPickedUp === true && isEndedConnection(record)) {
      publish(key.address, table.applyListed({ key, state: "open", generation, forgotten: false }, recheck.hiddenAtMs));
    }
  }

  #contextOf(key: FlowKey): EventContext {
    const { kernel, clock } = this.#parts;
    return { socket: () => kernel.socket(key), timeouts: () => kernel.timeouts(), nowMs: () => clock.nowMs() };
  }

  /** Its entry reports how a handshake ends, and a flood of them should cause few look-ups. */
  #isHandshaking({ state, tracking, openedAtMs }: KnownFlow): boolean {
    return state === "half-open" && tracking === "complete" && this.#parts.clock.nowMs() - openedAtMs < unsureMs;
  }

  #lose(key: FlowKey, flow: KnownFlow, isNoticedAtOnce: boolean): void {
    const { table, clock } = this.#parts;
    const nowMs = clock.monotonicMs();
    const unnoticedMs = Math.min(isNoticedAtOnce ? readingMs : expiryNoticeMs, clock.nowMs() - flow.openedAtMs);
    table.touch(key);
    this.#lost.add(key, flow, nowMs - Math.max(0, unnoticedMs), nowMs);
  }

  /** Without an event of the end, its time is not exact, so the end is `unknown`. */
  #end(key: FlowKey, ending?: ConntrackRecord): void {
    const { table, publish, clock } = this.#parts;
    publish(key.address, table.end(key, clock.nowMs(), ending));
  }

  #schedule(wantedMs: number): void {
    const dueMs = Math.max(wantedMs, this.#budget.dueMs);
    if (dueMs >= (this.#round?.dueMs ?? Infinity)) return;
    const { clock, log } = this.#parts;
    const run = async (): Promise<void> => {
      const running = { dueMs: -Infinity };
      this.#round = running;
      await this.#recheckDue().catch((error: unknown) => log.warn({ error }, "could not look at the sockets of flows"));
      if (this.#round !== running) return;
      this.#round = undefined;
      this.#schedule(this.#rechecks.dueMs);
    };
    this.#round?.timer?.[Symbol.dispose]();
    this.#round = { dueMs, timer: clock.after(Math.max(0, dueMs - clock.monotonicMs()), () => void run()) };
  }

  async #recheckDue(): Promise<void> {
    const { table, kernel, readEvents, clock } = this.#parts;
    const due = this.#rechecks.due(clock.monotonicMs(), lookupsPerRound);
    if (due.length === 0) return;
    const lookupMs = clock.monotonicMs();
    let costMs = -kernel.processorMs();
    try {
      const lookups = due.map((recheck) => ({ recheck, lookup: kernel.lookUp(recheck.key, table.known(recheck.key)) }));
      // The agent reads the events anyway, so that time does not count.
      costMs += kernel.processorMs();
      try {
        await readEvents();
      } finally {
        costMs -= kernel.processorMs();
      }
      for (const { recheck, lookup } of lookups) {
        if (!this.#rechecks.isCurrent(recheck)) continue;
        if (this.#conclude(recheck, lookup, lookupMs)) this.#rechecks.reschedule(recheck, clock.monotonicMs());
        else this.#rechecks.settle(recheck.key);
      }
    } catch (error) {
      // The next scan finds these flows again.
      for (const { key } of due) this.#rechecks.settle(key);
      throw error;
    } finally {
      costMs += kernel.processorMs();
      const pauseMs = Math.max(costMs, roundPauseMs * comparisonLimits.rechecks.share);
      this.#budget.spend(pauseMs, table.size, clock.monotonicMs());
    }
  }

  /** Returns whether the flow needs another look-up. */
  #conclude(recheck: Recheck, lookup: Lookup, lookupMs: number): boolean {
    const { table, kernel, publish, clock } = this.#parts;
    const { key, ending, eventMs = -Infinity } = recheck;
    const flow = table.known(key);
    const verdict = judgeLookup(flow, lookup, clock.nowMs());
    if (verdict.kind === "take") {
      const hasEnding = ending !== undefined;
      if (hasEnding && lookupMs - eventMs < endingMs) return true;
      // The socket has outlasted the event, so the event is not its end.
      recheck.ending = undefined;
      if (hasEnding) flow?.changeTracking("diverged");
      publish(key.address, table.applyListed(verdict.change, clock.nowMs()));
      const isOpen = verdict.change.state === "open";
      if (isOpen && lookup.entry !== undefined && isReversed(table.known(key), lookup))
        kernel.reverseEntry(lookup.entry);
      return !isOpen;
    }
    if (verdict.kind === "end") this.#end(key, ending);
    else if (verdict.kind === "lose" && flow !== undefined) this.#lose(key, flow, false);
    else if (verdict.kind === "dismiss") this.#dismissed.add(lookup.socket?.cookie ?? 0);
    if (lookup.entry !== undefined && isLeftOver(flow, lookup, verdict)) kernel.removeEntry(lookup.entry);
    return verdict.kind === "wait";
  }
}
