/**
 * Runs an agent's connection events: follows whether they are on, continues the last run, and reports a gap for each period
 * in which the agent did not see the kernel's events.
 */

import type { GapCause } from "../../core/api/connection-events.ts";
import { ClockHistory } from "../../core/connections/clock-history.ts";
import { EventQueue } from "../../core/connections/event-queue.ts";
import type { UnclosedConnection } from "../../core/connections/unclosed.ts";
import type { IpAddress } from "../../core/flow/address.ts";
import type { FlowKey } from "../../core/flow/flow.ts";
import type { ConntrackRecord } from "../../core/flow/observe.ts";
import type { AgentState } from "../../core/node/state.ts";
import { nextPulse } from "../../runtime/pulse.ts";
import { isAbort, retry } from "../../runtime/retry.ts";
import { eachInSlices } from "../../runtime/slices.ts";
import type { FlowObserver } from "../flows/flow-observer.ts";
import type { ConnectionSink } from "../flows/observer-parts.ts";
import { ConnectionLog } from "./connection-log.ts";
import { DatagramCounts } from "./datagram-counts.ts";
import { EventSender, EventsOff, type SenderParts } from "./event-sender.ts";
import { FoundDirections } from "./found-directions.ts";
import { LastRun, type LastRunParts, type RunEnd } from "./last-run.ts";
import type { Run, RunFile } from "./run-file.ts";
import { TrafficCounts } from "./traffic-counts.ts";

export type ConnectionEventsParts = LastRunParts &
  Pick<SenderParts, "bus" | "log"> & {
    readonly bufferBytes: number;
    /** Whether to make the kernel count bytes. Default: unless the last run was one of version 0.5.0. */
    readonly countBytes?: boolean | undefined;
    readonly file: RunFile;
    readonly host: ConnectionHost;
    observer(): Pick<
      FlowObserver,
      "addresses" | "listAll" | "resume" | "forgetReported" | "untilWatching" | "wireEnds"
    >;
  };

export interface ConnectionHost {
  /** As in {@link Run}. */
  readonly kernel: string;
  /** Reads the events that the kernel has queued. Returns whether none is left, and none was lost. */
  readEvents(): Promise<boolean>;
  /** Whether the agent takes the kernel's events. */
  isSubscribed(): boolean;
  /** False during a pause, and while a firewall or IPVS keeps connections of an address from being tracked. */
  isTracking(): boolean;
  countsTraffic(): boolean;
  readEntry(ends: Pick<ConntrackRecord, "protocol" | "original">): ConntrackRecord | undefined;
  /** Like `readEntry` for each, with fewer system calls. Leaves out missing entries. */
  readEntries(ends: readonly ConntrackRecord[]): readonly ConntrackRecord[];
  /** Of TCP. */
  listenerPorts(): ReadonlySet<number>;
  /** The kernel's monotonic time when that of this process was 0. */
  readonly monotonicOriginMs: number;
  /** Makes the kernel track what the events need, or no longer. Returns whether that adds a floating address. */
  prepare(needs: { readonly countsBytes: boolean } | undefined): boolean;
}

const tickMs = 2_000;
/** A pause of tracking gets a gap at once, after each such time, and at its end. */
const pauseReportMs = 60_000;
/** The agent looks for untracked ports and IPVS services every few seconds, so their gap begins this much earlier. */
const noticeMs = 10_000;
/** Longest wait of a stopping agent for its last events. */
const stopMs = 1_000;

export class ConnectionEvents implements ConnectionSink {
  readonly queue: EventQueue;
  readonly log: ConnectionLog;
  readonly lastRun: LastRun;
  readonly sender: EventSender;
  readonly traffic: TrafficCounts;
  readonly datagrams: DatagramCounts;
  readonly #parts: ConnectionEventsParts;
  /** All times of this class are its steady times. */
  readonly #clockHistory: ClockHistory;
  readonly #countsBytes: boolean;
  readonly #startedAtMs: number;
  /** The beginnings of the gaps that are not reported yet. */
  readonly #missed = new Map<GapCause, number>();
  /** An address may have left this instance before its gap is reported. */
  readonly #missedAt = new Set<IpAddress>();
  /** The kernel's events until then are read, or have a gap. */
  #readUntilMs: number;
  #pauseReportedMs = Number.NEGATIVE_INFINITY;
  #hasFileFault = false;

  constructor(parts: ConnectionEventsParts) {
    const { instance, host, clock } = parts;
    const queue = new EventQueue(instance, parts.bufferBytes);
    const traffic = new TrafficCounts(host.readEntries);
    this.#parts = parts;
    const saved = parts.file.read();
    const steadyMs = (): number => host.monotonicOriginMs + clock.monotonicMs();
    const periods = saved?.kernel === host.kernel ? saved.clock : undefined;
    const clockHistory = new ClockHistory({ wallMs: () => clock.nowMs(), steadyMs }, periods);
    const entryOf = (key: FlowKey) =>
      host.readEntry({ protocol: key.protocol, original: parts.observer().wireEnds(key) });
    const datagrams = new DatagramCounts(entryOf, () => clockHistory.nowMs());
    const directions = new FoundDirections({ entryOf, listenerPorts: host.listenerPorts, steadyMs });
    this.#clockHistory = clockHistory;
    this.#countsBytes = parts.countBytes ?? countedByDefault(saved);
    this.datagrams = datagrams;
    this.#startedAtMs = clockHistory.nowMs();
    this.#readUntilMs = this.#startedAtMs;
    this.queue = queue;
    this.traffic = traffic;
    traffic.isCounted = host.countsTraffic();
    this.lastRun = new LastRun(parts, saved);
    const onLost = (address: IpAddress, fromMs: number): void => {
      const period = clockHistory.readingsSince(clockHistory.steadyOf(fromMs));
      // The history of the clock may not reach back so far.
      queue.addGap(address, { cause: "stream-lost", ...period, fromMs: Math.min(fromMs, period.fromMs) });
      this.sender.wake();
    };
    const prepare = async (): Promise<void> => {
      await traffic.finish(host.readEvents);
      await datagrams.finish(host.readEvents);
    };
    this.sender = new EventSender({ ...parts, queue, confirmed: saved?.confirmed, onLost, prepare });
    this.log = new ConnectionLog({
      instance,
      queue,
      traffic,
      datagrams,
      directions,
      clockHistory,
      clock,
      onEvent: () => this.sender.wake(),
    });
  }

  watch(state: AgentState): void {
    this.log.watch(state);
    // A remap waits for the flow events before a barrier.
    if (state.barriers.length > 0) this.lastRun.release();
  }

  get hasEvents(): boolean {
    return this.#parts.host.isSubscribed();
  }

  readEvents(): Promise<unknown> {
    return this.#parts.host.readEvents();
  }

  /** The agent has missed events of the kernel, or begins to. */
  miss(cause: GapCause): void {
    if (this.log.mode === "off") return;
    this.#missFrom(cause, Math.min(this.#missed.get(cause) ?? this.#readUntilMs, this.log.dropSideFlows()));
  }

  #missFrom(cause: GapCause, fromMs: number): void {
    for (const address of this.#parts.observer().addresses) this.#missedAt.add(address);
    this.#missed.set(cause, fromMs);
    this.datagrams.setComplete(false);
  }

  /** A floating address has clients before the cluster answers, and the kernel does not track all of them by itself. */
  #prepare(): void {
    const { host } = this.#parts;
    if (host.prepare({ countsBytes: this.#countsBytes }))
      this.#missFrom("tracking-paused", this.#missed.get("tracking-paused") ?? this.#readUntilMs);
    this.traffic.isCounted = host.countsTraffic();
  }

  /** Ends shortly after the signal aborts. */
  async run(signal: AbortSignal): Promise<void> {
    const { saved } = this.lastRun;
    const noted = saved && this.#save({ ...saved, isRecovered: false });
    const asked = Promise.allSettled([this.lastRun.askTrackers(signal), noted]);
    if (saved !== undefined) this.#parts.host.prepare({ countsBytes: this.#countsBytes });
    try {
      for (;;) {
        await this.#whileOn(asked, signal);
        await this.#whileOff(signal);
      }
    } catch (error) {
      if (!isAbort(error, signal)) throw error;
      if (this.log.mode === "on") await this.sender.flush(this.#parts.clock.timeout(stopMs)).catch(() => undefined);
    }
  }

  async #whileOn(asked: Promise<unknown>, outer: AbortSignal): Promise<void> {
    const observer = this.#parts.observer();
    const end = new AbortController();
    const signal = AbortSignal.any([outer, end.signal]);
    const findEnds = (): Promise<RunEnd[]> => this.lastRun.ends(observer.addresses, signal);
    try {
      await observer.untilWatching(signal);
      await this.sender.requireStream(signal);
      this.#prepare();
      const ends = this.log.mode === "recovering" ? await this.sender.persist(findEnds, signal) : [];
      const watch = async (): Promise<never> => {
        await asked;
        await this.#recover(ends, signal);
        return await this.#tick(
          Math.min(this.#readUntilMs, ...ends.map((each) => this.#clockHistory.steadyOfLastRun(each.completeUntilMs))),
          signal,
        );
      };
      await Promise.all([this.sender.run(signal), watch()]);
    } catch (error) {
      if (!(error instanceof EventsOff)) throw error;
    } finally {
      end.abort();
    }
  }

  async #whileOff(signal: AbortSignal): Promise<void> {
    const { host, file, observer, log } = this.#parts;
    log.info("connection events are off; a coordinator's setting connectionEvents turns them on");
    this.log.mode = "off";
    this.log.dropSideFlows();
    this.queue.clear();
    host.prepare(undefined);
    await file.remove().catch(() => undefined);
    await this.sender.untilTurnedOn(signal);
    log.info("connection events are on");
    observer().forgetReported();
    this.log.mode = "on";
    this.#missed.clear();
    this.#readUntilMs = this.#clockHistory.nowMs();
    this.datagrams.setComplete(false);
    if (this.sender.stored > 0 || this.lastRun.saved !== undefined) this.#missed.set("stream-lost", this.#startedAtMs);
  }

  /** Gives the last run's connections their ids again, or their end. Then reports all others that are open. */
  async #recover(ends: readonly RunEnd[], signal: AbortSignal): Promise<void> {
    const { host, observer } = this.#parts;
    const isLost = (this.lastRun.saved?.kernel ?? host.kernel) !== host.kernel;
    const take = (connection: UnclosedConnection): void => {
      const { key, openedAtMs, direction } = connection;
      const steadyMs = this.#clockHistory.steadyOfLastRun(openedAtMs);
      const isOpen = !isLost && observer().resume(key, { openedAtMs, steadyMs, direction });
      this.log.recovered(connection, steadyMs, isOpen ? undefined : isLost ? "lost" : "unknown");
    };
    if (ends.length > 0) await this.#listAll(signal);
    for (const end of ends) {
      const unclosed = await this.sender.persist(() => this.lastRun.unclosed(end, signal), signal);
      await eachInSlices(unclosed, take, { sliceMs: 4, itemsPerLook: 32, signal });
    }
    this.log.mode = "on";
    await this.#listAll(signal);
    this.datagrams.setComplete(this.#missed.size === 0);
    for (const { address, completeUntilMs } of ends)
      this.#reportGap(isLost ? "host-lost" : "agent-down", this.#clockHistory.steadyOfLastRun(completeUntilMs), [
        address,
      ]);
  }

  async #tick(firstCompleteUntilMs: number, signal: AbortSignal): Promise<never> {
    const { host, observer, clock } = this.#parts;
    const { counts } = this.queue;
    // The events until `untilMs` are complete when so many have left the queue.
    let next = { untilMs: firstCompleteUntilMs, events: 0, isRecovered: this.lastRun.saved === undefined };
    for (; ; await nextPulse(clock, tickMs, signal)) {
      this.#prepare();
      const nowMs = this.#clockHistory.nowMs();
      if (await host.readEvents()) this.#readUntilMs = nowMs;
      this.log.keepSideFlowsOf(observer().addresses);
      await this.#reportMissed(signal);
      this.sender.wakeIfUnchecked();
      if (counts.removed < next.events) continue;
      await this.#save({
        kernel: host.kernel,
        addresses: [...observer().addresses],
        isRecovered: next.isRecovered,
        countsBytes: countedByDefault(this.lastRun.saved),
        clock: this.#clockHistory.periods,
        confirmed: this.sender.confirmed,
        completeUntilMs: this.#clockHistory.readingsSince(next.untilMs).fromMs,
      });
      const untilMs = Math.min(this.#readUntilMs, ...this.#missed.values());
      next = { untilMs, events: counts.removed + this.queue.waiting, isRecovered: true };
    }
  }

  /** A gap ends when a listing has found what the missed events would have shown. */
  async #reportMissed(signal: AbortSignal): Promise<void> {
    const { host, clock } = this.#parts;
    const isPaused = !host.isTracking();
    const unnoticedMs = Math.max(this.#startedAtMs, this.#readUntilMs - noticeMs);
    if (isPaused) this.#missFrom("tracking-paused", this.#missed.get("tracking-paused") ?? unnoticedMs);
    if (this.#missed.size === 0 || (isPaused && clock.monotonicMs() - this.#pauseReportedMs < pauseReportMs)) return;
    const missed = [...this.#missed];
    const addresses = [...new Set([...this.#missedAt, ...this.#parts.observer().addresses])];
    this.#missedAt.clear();
    this.#missed.clear();
    this.#pauseReportedMs = isPaused ? clock.monotonicMs() : Number.NEGATIVE_INFINITY;
    if (isPaused) this.#missed.set("tracking-paused", this.#clockHistory.nowMs());
    else await this.#listAll(signal);
    this.datagrams.setComplete(this.#missed.size === 0);
    for (const [cause, fromMs] of missed) this.#reportGap(cause, fromMs, addresses);
  }

  #reportGap(
    cause: GapCause,
    fromMs: number,
    addresses: readonly IpAddress[] = this.#parts.observer().addresses,
  ): void {
    const period = this.#clockHistory.readingsSince(fromMs);
    for (const address of addresses) this.queue.addGap(address, { cause, ...period });
    this.sender.wake();
  }

  #listAll(signal: AbortSignal): Promise<void> {
    const { observer, clock, log } = this.#parts;
    const onError = (error: unknown): void => log.warn({ error }, "could not list the connections: trying again");
    return retry(() => observer().listAll(), { signal, initialMs: tickMs, maxMs: pauseReportMs, clock, onError });
  }

  /** After a failure, the next run only reports a longer gap. */
  async #save(run: Run): Promise<void> {
    try {
      await this.#parts.file.write(run);
      this.#hasFileFault = false;
    } catch (error) {
      if (!this.#hasFileFault) this.#parts.log.warn({ error }, "could not save how far connection events are complete");
      this.#hasFileFault = true;
    }
  }
}

/** A host that has had connection events under version 0.5.0 keeps its sysctl as it is. */
function countedByDefault(saved: Run | undefined): boolean {
  return saved === undefined || saved.countsBytes === true;
}
