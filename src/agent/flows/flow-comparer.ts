/**
 * Keeps the TCP flows of the table equal to the sockets, for mapped and floating addresses alike.
 *
 * It judges each event of connection tracking, looks at the sockets of doubted flows first, and scans all sockets regularly.
 * A scan only raises doubts, because it can miss a socket. A look counts only if no event about its flow was waiting.
 * src/core/flow/verdicts.ts decides.
 */
import type { IpAddress } from "../../core/flow/address.ts";
import { ComparisonBudget, comparisonLimits } from "../../core/flow/comparison-budget.ts";
import { type Doubt, Doubts } from "../../core/flow/doubts.ts";
import type { FlowKey } from "../../core/flow/flow.ts";
import type { FlowTable } from "../../core/flow/flow-table.ts";
import { isFromListing } from "../../core/flow/lifecycle.ts";
import { LostFlows } from "../../core/flow/lost-flows.ts";
import { type ConntrackRecord, isEndedConnection, type ObservedChange } from "../../core/flow/observe.ts";
import type { Applied } from "../../core/flow/reconciliation.ts";
import {
  type EventContext,
  isLeftOver,
  isReversed,
  judgeEvent,
  judgeLook,
  type KnownFlow,
  type Look,
  removesHandshake,
  showsHiddenConnection,
  standingAfter,
  unsureMs,
  waitedForAccept,
} from "../../core/flow/verdicts.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { Logger } from "../../runtime/log.ts";
import { eachInSlices } from "../../runtime/slices.ts";
import type { FlowSights } from "./flow-sights.ts";

export interface ComparerParts {
  readonly table: FlowTable;
  readonly sights: FlowSights;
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

/** They take about 4 ms. */
const looksPerRound = 256;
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
  readonly #doubts = new Doubts();
  readonly #lost = new LostFlows();
  readonly #budget = new ComparisonBudget(comparisonLimits.doubts);
  /** Cookies of the sockets that are no flows, so that they get one look and not one for each scan. */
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
    else if (flow !== undefined && !isEndedConnection(record)) flow.standing = standingAfter(flow, record);
    if (verdict === "take" || verdict === "take-and-look" || verdict === "replace") {
      this.#doubts.settle(key);
      take(change, record);
    }
    if (verdict === "look" || verdict === "take-and-look") this.doubt(key);
    else if (verdict === "look-for-end") this.doubt(key, record);
  }

  /** A new connection has these ends. So the flow that the table has for them is over. */
  endEarlier(key: FlowKey): void {
    const ending = this.#doubts.get(key)?.ending;
    this.#doubts.settle(key);
    this.#end(key, ending);
  }

  /** Puts a connection of the agent's last run into the table if it had no socket yet during the listing. The caller publishes it. */
  restoreWaiting(key: FlowKey, openedAtMs: number): void {
    const { table, sights, clock } = this.#parts;
    const flow = table.known(key);
    if (flow !== undefined && (flow.state !== "half-open" || !isFromListing(flow.standing))) return;
    const generation = sights.generationOf(key);
    const look = sights.look(key, undefined);
    if (generation === undefined || !waitedForAccept(flow, openedAtMs, look, clock.nowMs())) return;
    table.end(key, clock.nowMs());
    table.applyListed({ key, state: "open", generation, forgotten: false }, clock.nowMs());
  }

  /** Whether a flow waits for a look. */
  get hasDoubts(): boolean {
    return this.#doubts.size > 0;
  }

  /** The entry of an ended connection is gone, mostly because the next connection has its ends. */
  onRemoved(key: FlowKey): void {
    if (this.#doubts.get(key)?.ending === undefined) return;
    const cookie = this.#parts.table.known(key)?.cookie ?? 0;
    if (cookie <= 0 || cookie !== this.#parts.sights.socket(key)?.cookie) this.endEarlier(key);
  }

  doubt(key: FlowKey, ending?: ConntrackRecord): void {
    const nowMs = this.#parts.clock.monotonicMs();
    this.#doubts.add({ key, eventMs: nowMs, ending }, nowMs);
    this.#schedule(nowMs);
  }

  /**
   * Whether a TCP flow stays although a listing lacks it.
   * @param isRegular the last listing is recent. An entry that is gone has then hardly had the time to end and expire.
   */
  stays(key: FlowKey, flow: KnownFlow, isRegular: boolean): boolean {
    if (flow.standing === "lost" || (isRegular && this.#isHandshaking(flow))) return true;
    // The listing of a floating address has the table of IPVS, whose tracking entries outlive their connections.
    if (flow.witness === "ipvs") return false;
    const { sights, clock } = this.#parts;
    const look = sights.look(key, flow);
    const verdict = judgeLook(flow, look, clock.nowMs());
    if (verdict.kind === "lose" && !isRegular) return false;
    if (verdict.kind === "lose") this.#lose(key, flow, false);
    // The look at a doubted flow knows more about its end.
    if (verdict.kind !== "end" || this.#doubts.get(key) !== undefined) return true;
    if (look.entry !== undefined && isLeftOver(flow, look, verdict)) sights.removeEntry(look.entry);
    return false;
  }

  /**
   * Compares the flows of these addresses with all sockets, and doubts those that differ. No listing may run meanwhile.
   * Returns the addresses that have flows which only a listing can check.
   */
  async scan(addresses: readonly IpAddress[]): Promise<ReadonlySet<IpAddress>> {
    const { table, sights, readEvents, clock } = this.#parts;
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
    await eachInSlices(sights.scan(note), () => undefined, slices);
    this.#dismissed = dismissed;
    await readEvents();
    const unheard = new Set(addresses.filter((address) => table.hasUnheardDatagrams(address)));
    for (const [address, reconciliation] of each) {
      const isSuspect = (flow: KnownFlow): boolean => {
        if (flow.witness !== "socket" && flow.standing === "unheard") unheard.add(address);
        return flow.witness === "socket" && !this.#isHandshaking(flow);
      };
      const doubt = (key: FlowKey | undefined): void =>
        key && this.#doubts.add({ key, eventMs: undefined }, clock.monotonicMs());
      await eachInSlices(reconciliation.differences(isSuspect), doubt, { ...slices, itemsPerLook: 256 });
    }
    this.#schedule(this.#doubts.dueMs);
    return unheard;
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

  /** A connection with a hidden handshake may end before the look at its socket. It then enters the table just before its end. */
  #findHidden(change: ObservedChange, record: ConntrackRecord): void {
    const { table, publish, clock } = this.#parts;
    const { key, generation } = change;
    const doubt = this.#doubts.get(key);
    if (removesHandshake(change, record)) {
      const nowMs = clock.monotonicMs();
      this.#doubts.add({ key, eventMs: nowMs, followsRemoval: true }, nowMs);
      this.#schedule(nowMs);
    } else if (showsHiddenConnection(change, record, doubt?.followsRemoval === true)) {
      const nowMs = clock.monotonicMs();
      this.#doubts.add({ key, eventMs: nowMs, hiddenAtMs: record.atMs ?? clock.nowMs() }, nowMs);
    } else if (doubt?.hiddenAtMs !== undefined && record.isPickedUp === true && isEndedConnection(record)) {
      publish(key.address, table.applyListed({ key, state: "open", generation, forgotten: false }, doubt.hiddenAtMs));
    }
  }

  #contextOf(key: FlowKey): EventContext {
    const { sights, clock } = this.#parts;
    return { socket: () => sights.socket(key), timeouts: () => sights.timeouts(), nowMs: () => clock.nowMs() };
  }

  /** Its entry reports how a handshake ends, and a flood of them should cause few looks. */
  #isHandshaking({ state, standing, openedAtMs }: KnownFlow): boolean {
    return state === "half-open" && standing === "own" && this.#parts.clock.nowMs() - openedAtMs < unsureMs;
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
      await this.#lookAtDue().catch((error: unknown) => log.warn({ error }, "could not look at the sockets of flows"));
      if (this.#round !== running) return;
      this.#round = undefined;
      this.#schedule(this.#doubts.dueMs);
    };
    this.#round?.timer?.[Symbol.dispose]();
    this.#round = { dueMs, timer: clock.after(Math.max(0, dueMs - clock.monotonicMs()), () => void run()) };
  }

  async #lookAtDue(): Promise<void> {
    const { table, sights, readEvents, clock } = this.#parts;
    const due = this.#doubts.due(clock.monotonicMs(), looksPerRound);
    if (due.length === 0) return;
    const lookedMs = clock.monotonicMs();
    let costMs = -sights.processorMs();
    try {
      const looks = due.map((doubt) => ({ doubt, look: sights.look(doubt.key, table.known(doubt.key)) }));
      costMs += sights.processorMs();
      try {
        await readEvents();
      } finally {
        costMs -= sights.processorMs();
      }
      for (const { doubt, look } of looks) {
        if (!this.#doubts.isCurrent(doubt)) continue;
        if (this.#conclude(doubt, look, lookedMs)) this.#doubts.looked(doubt, clock.monotonicMs());
        else this.#doubts.settle(doubt.key);
      }
    } catch (error) {
      // The next scan finds these flows again.
      for (const { key } of due) this.#doubts.settle(key);
      throw error;
    } finally {
      costMs += sights.processorMs();
      const pauseMs = Math.max(costMs, roundPauseMs * comparisonLimits.doubts.share);
      this.#budget.spend(pauseMs, table.size, clock.monotonicMs());
    }
  }

  /** Returns whether the flow needs another look. */
  #conclude(doubt: Doubt, look: Look, lookedMs: number): boolean {
    const { table, sights, publish, clock } = this.#parts;
    const { key, ending, eventMs = -Infinity } = doubt;
    const flow = table.known(key);
    const verdict = judgeLook(flow, look, clock.nowMs());
    if (verdict.kind === "take") {
      const hasEnding = ending !== undefined;
      if (hasEnding && lookedMs - eventMs < endingMs) return true;
      // The socket has outlasted the event, so the event is not its end.
      doubt.ending = undefined;
      if (flow !== undefined && hasEnding) flow.standing = "partial";
      publish(key.address, table.applyListed(verdict.change, clock.nowMs()));
      const isOpen = verdict.change.state === "open";
      if (isOpen && look.entry !== undefined && isReversed(table.known(key), look)) sights.reverseEntry(look.entry);
      return !isOpen;
    }
    if (verdict.kind === "end") this.#end(key, ending);
    else if (verdict.kind === "lose" && flow !== undefined) this.#lose(key, flow, false);
    else if (verdict.kind === "dismiss") this.#dismissed.add(look.socket?.cookie ?? 0);
    if (look.entry !== undefined && isLeftOver(flow, look, verdict)) sights.removeEntry(look.entry);
    return verdict.kind === "wait";
  }
}
