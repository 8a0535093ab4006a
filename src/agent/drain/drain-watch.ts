/**
 * Counts the connections that a source still serves, and resets them on demand.
 *
 * Connections are counted by their sockets, because connection tracking drops half-closed connections that are still
 * open (SPEC R8). Connections that this host translates itself, such as those of containers, have no socket here, so
 * their tracking entries count, as do those of UDP. Listings run in slices, and a report shows the result of the last complete one.
 */

import type { IpAddress } from "../../core/flow/address.ts";
import type { FlowKey } from "../../core/flow/flow.ts";
import type { ConntrackRecord } from "../../core/flow/observe.ts";
import { type AgentAddress, type AgentState, cutsSome, hasSwitched, type LinkId } from "../../core/node/state.ts";
import type { DrainReport } from "../../core/node/status.ts";
import type { OpenConnections } from "../../host/connections/open-connections.ts";
import { PartialCuts } from "../../host/connections/partial-cuts.ts";
import { spreadMs } from "../../host/connections/socket-cuts.ts";
import { Timeouts, type TimeoutsParts } from "../../host/connections/timeouts.ts";
import type { TranslatedResets } from "../../host/connections/translated-resets.ts";
import { directRouting } from "../../host/kernel/ipvs.ts";
import { KernelError } from "../../host/kernel/kernel-error.ts";
import { type SharedListings, sharedFrom } from "../../host/kernel/shared-listings.ts";
import type { TcpSocket } from "../../host/kernel/sockets/sock-diag-codec.ts";
import type { SocketList } from "../../host/kernel/sockets/socket-list.ts";
import type { SynCookies } from "../../host/kernel/syn-cookies.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { Logger } from "../../runtime/log.ts";
import { eachInSlices } from "../../runtime/slices.ts";
import { WorkCost } from "../../runtime/work-cost.ts";
import { drainBudget, leastPeriodMs, shareOf } from "./budget.ts";
import type { DatagramFlows } from "./datagram-flows.ts";
import { DrainEnds, type Ends } from "./drain-ends.ts";
import { discardedAddress, servedAddress } from "./served-addresses.ts";
import type { SilenceWatch } from "./silence-watch.ts";
import type { SupersededSockets } from "./superseded-sockets.ts";

export interface DrainWatchParts {
  readonly connections: OpenConnections;
  /** Those of `connections` and `datagrams`. */
  readonly listings?: Pick<SharedListings, "share">;
  readonly superseded: SupersededSockets;
  readonly datagrams: Pick<DatagramFlows, "count">;
  readonly silence: Pick<SilenceWatch, "watch" | "longestMs">;
  readonly timeouts: TimeoutsParts;
  readonly ends: Ends;
  readonly synCookies: Pick<SynCookies, "areValid">;
  /** Connections opened here since the address has had its current generation. */
  opened(address: IpAddress): number;
  /** The number of the address's flows, as the kernel's events show it. */
  flows(address: IpAddress): number;
  /** Drops all further packets that this host sends on these connections. Throws if the kernel refuses. */
  mute(link: LinkId, sockets: readonly TcpSocket[]): void;
  /** Resets a connection. False if it no longer existed. */
  destroy(socket: TcpSocket): boolean;
  readonly translatedResets: Pick<TranslatedResets, "cut" | "keepOnly" | "resetCount">;
  /** Whether this kernel can reset sockets. */
  readonly resets: boolean;
  /** Called when a listing is complete. */
  readonly onCounted: () => void;
  /** Called when a listing shows no connection of the address. */
  readonly onEmpty: (address: IpAddress) => void;
  readonly clock: Clock;
  readonly log: Logger;
}

/** Largest share of the time that listings may take during a cut. Connections without a socket are cut only right after a listing. */
const cuttingShare = 0.4;
/** Likewise if there are many sockets and nothing else. Their resets go on between the listings. */
const cuttingSocketsShare = 0.1;
/** Counting translated connections requires reading the whole connection table, so it happens less often. */
const translatedIntervalMs = 2_000;

/**
 * The time of a listing includes waits for the tracker, the processor and the agent's other work. They must not delay the end of a
 * small drain for longer.
 */
const periodMaxMs = { own: 10_000, shared: 3_000 } as const;

/** The count of SYN cookies is read this often at rest, so that a drain can tell old cookies from new ones. */
const synCookiesPeriodMs = 10_000;
/** The listings of many addresses share one count that is at most this old. */
const synCookiesAgeMs = 100;

/** From this number of flows on, the time between two listings is long enough to notice. */
const manyFlows = 1_000;
const resetSlices = { sliceMs: 10, itemsPerLook: 32 } as const;

interface Drain {
  readonly generation: bigint;
  readonly timeouts: Timeouts;
  readonly ends: DrainEnds;
  readonly partial: PartialCuts;
  /** Set when the first listing has ended. Until then the sockets alone could pass for all connections. */
  isCounted?: boolean;
  atSwitch?: number;
  /** As of the last listing after the switch that found no connection. */
  hasSynCookies?: boolean;
  cut: number;
  superseded: number;
  /** Result of the last complete listing; absent before the first one. */
  sockets?: number;
  translated: number;
  /** Translated connections that were reset, and those of the open ones whose ends don't answer. */
  translatedCut: number;
  unanswered: number;
  datagrams: number;
  readonly socketsCost: WorkCost;
  readonly translatedCost: WorkCost;
  socketsDueMs: number;
  translatedDueMs: number;
  /** The size of the flow table when the last listing began. */
  flows: number;
  /** Whether the last listing has seen a cut of all connections, and one of some. */
  cutting: boolean;
  cutsPart: boolean;
  /** Sockets in the last listing that the kernel has reported as reset, by cookie. */
  reset: ReadonlySet<bigint>;
  /** Of these, the ones that the listing after the reset still contained. */
  survivors: number;
}

export class DrainWatch {
  readonly #parts: DrainWatchParts;
  readonly #drains = new Map<IpAddress, Drain>();
  /** Private addresses whose connections were already reset. */
  #discarded: readonly IpAddress[] = [];
  #reports: readonly DrainReport[] = [];
  #listing: Promise<void> | undefined;
  readonly #sharedCost = new WorkCost();
  /** Many addresses have one budget, and are listed together. */
  #sharedDueMs = 0;

  constructor(parts: DrainWatchParts) {
    this.#parts = parts;
  }

  /** Starts the listings that the state asks for and that are due. Returns whether the reports have changed. */
  count(state: AgentState): boolean {
    this.#parts.silence.watch(state);
    this.#parts.synCookies.areValid(synCookiesPeriodMs);
    const watched = state.addresses.filter(
      ({ watchDrain, follows, egress }) => watchDrain || follows.length > 0 || egress.kind === "relayed",
    );
    const names = new Set(watched.map(({ address }) => address));
    for (const [address, { ends }] of this.#drains) {
      if (names.has(address)) continue;
      ends[Symbol.dispose]();
      this.#drains.delete(address);
    }
    for (const address of watched) this.#drainOf(address);
    this.#listing ??= this.#listDue(watched, state);
    const reports = watched.flatMap((address) => this.#report(address));
    const same =
      reports.length === this.#reports.length && reports.every((report, i) => isSame(report, this.#reports[i]));
    this.#reports = reports;
    return !same;
  }

  reports(): readonly DrainReport[] {
    return this.#reports;
  }

  /** Whether the last listing of an address had UDP flows, or its first listing has not ended. */
  mayHaveUdpFlows(address: IpAddress): boolean {
    const drain = this.#drains.get(address);
    return drain?.isCounted !== true || drain.datagrams > 0;
  }

  /** Whether the last listing of the address had translated connections. */
  translates(address: IpAddress): boolean {
    return (this.#drains.get(address)?.translated ?? 0) > 0;
  }

  #report(address: AgentAddress): DrainReport[] {
    const drain = this.#drainOf(address);
    if (address.watchDrain && !drain.isCounted) return [];
    const longestSilenceMs = this.#parts.silence.longestMs(address.address);
    const unresettable = address.cut
      ? drain.unanswered + (this.#parts.resets ? drain.survivors : (drain.sockets ?? 0))
      : 0;
    const report = {
      address: address.address,
      generation: drain.generation,
      open: (drain.sockets ?? 0) + drain.translated + drain.datagrams,
      opened: this.#parts.opened(address.address),
      cut: drain.cut + drain.translatedCut,
      superseded: drain.superseded,
      unresettable,
      ...(drain.timeouts.count > 0 && { timedOut: drain.timeouts.count }),
      ...(drain.ends.counts && { ended: drain.ends.counts, interrupted: drain.ends.interrupted }),
      ...(drain.partial.done.length > 0 && { cutsDone: drain.partial.done }),
      ...(drain.atSwitch !== undefined && { atSwitch: drain.atSwitch }),
      ...(drain.hasSynCookies !== undefined && { hasSynCookies: drain.hasSynCookies }),
      ...(longestSilenceMs !== undefined && { longestSilenceMs }),
    };
    return [report];
  }

  #drainOf(address: AgentAddress): Drain {
    const known = this.#drains.get(address.address);
    if (known?.generation === address.generation) return known;
    known?.ends[Symbol.dispose]();
    const drain = {
      generation: address.generation,
      timeouts: new Timeouts(address.private, this.#parts.timeouts),
      ends: new DrainEnds(address.private, this.#parts.ends),
      partial: new PartialCuts(this.#parts),
      cut: 0,
      superseded: 0,
      translated: 0,
      translatedCut: 0,
      unanswered: 0,
      datagrams: 0,
      socketsCost: new WorkCost(),
      translatedCost: new WorkCost(),
      socketsDueMs: 0,
      translatedDueMs: 0,
      flows: 0,
      cutting: false,
      cutsPart: false,
      reset: new Set<bigint>(),
      survivors: 0,
    };
    this.#drains.set(address.address, drain);
    return drain;
  }

  #listDue(watched: readonly AgentAddress[], state: AgentState): Promise<void> | undefined {
    const nowMs = this.#parts.clock.monotonicMs();
    const cutting = watched.filter((address) => address.cut || cutsSome(address)).map((address) => address.private);
    this.#parts.translatedResets.keepOnly([...cutting, ...(state.discards ?? [])]);
    for (const address of watched) this.#hastenIfHalved(address);
    const draining = watched.filter((address) => address.watchDrain);
    const isWaiting = (address: AgentAddress): boolean =>
      this.#drainOf(address).atSwitch !== undefined && !address.cut && !cutsSome(address);
    const areMany = draining.length >= sharedFrom;
    const isShared = areMany && nowMs >= this.#sharedDueMs;
    const due = draining.filter((address) =>
      areMany && isWaiting(address) ? isShared : isDue(this.#drainOf(address), address, nowMs),
    );
    const listed = new Set(due);
    const stepping = watched.filter((address) => this.#drainOf(address).cutsPart && !listed.has(address));
    const discarded = (state.discards ?? []).filter((own) => !this.#discarded.includes(own));
    this.#discarded = state.discards ?? [];
    if (due.length + stepping.length + discarded.length === 0) return undefined;
    const work = async () => {
      using _ = this.#parts.listings?.share(due.map((address) => address.private));
      for (const address of due) {
        const drain = this.#drainOf(address);
        try {
          await this.#list(address, state).catch(ignoreRemovedSet);
        } finally {
          drain.isCounted = drain.sockets !== undefined;
        }
      }
      if (isShared) {
        const tookMs = this.#parts.clock.monotonicMs() - nowMs;
        const flows = due.reduce((sum, address) => sum + this.#drainOf(address).flows, 0);
        const periodMs = this.#sharedCost.periodMs(tookMs, drainBudget.sockets);
        this.#sharedDueMs = nowMs + Math.max(Math.min(periodMs, periodMaxMs.shared), leastPeriodMs("sockets", flows));
      }
      for (const address of stepping) await this.#cutDueSockets(address);
      for (const own of discarded) await this.#discard(own, state);
    };
    return work()
      .catch((error: unknown) => this.#parts.log.error({ error }, "could not list connections"))
      .finally(() => {
        this.#listing = undefined;
        this.#parts.onCounted();
      });
  }

  /** A large drain is listed rarely. It would report its end late if it did not follow the kernel's events. */
  #hastenIfHalved(address: AgentAddress): void {
    const drain = this.#drainOf(address);
    const flows = this.#parts.flows(address.address);
    if (drain.flows < manyFlows || flows > drain.flows / 2) return;
    drain.socketsDueMs = 0;
    drain.translatedDueMs = 0;
  }

  async #list(address: AgentAddress, state: AgentState): Promise<void> {
    const { clock } = this.#parts;
    const drain = this.#drainOf(address);
    drain.flows = this.#parts.flows(address.address);
    drain.cutsPart = false;
    const beginsCut = address.cut && !drain.cutting;
    if (beginsCut) drain.ends.count(this.#ownResets(address), "cut");
    const isCutting = beginsCut || drain.partial.isBusy(address);
    const sockets = await this.#listSockets(address, state, isCutting);
    drain.cutting = address.cut;
    // A drain may end a second after the first count of 0, so that count includes nothing from before the switch.
    const mayBeEmpty = hasSwitched(address.egress) && drain.atSwitch === undefined && sockets.length === 0;
    if (isCutting || mayBeEmpty || clock.monotonicMs() >= drain.translatedDueMs) {
      const startMs = clock.monotonicMs();
      await this.#listTranslated(address, state, sockets);
      const cutFlows = (keys: readonly FlowKey[]): readonly FlowKey[] => {
        const chosen = drain.partial.datagrams(keys, address);
        drain.cut += chosen.length;
        return chosen;
      };
      drain.datagrams = await this.#parts.datagrams.count(address, state, address.cuts && cutFlows);
      const isUrgent = address.cut ? drain.translated > 0 : drain.partial.isBusy(address);
      const intervalMs = isUrgent ? 0 : Math.max(translatedIntervalMs, leastPeriodMs("entries", drain.flows));
      const entriesMs = clock.monotonicMs() - startMs;
      const share = isUrgent ? cuttingShare : shareOf("entries", entriesMs);
      const periodMs = drain.translatedCost.periodMs(entriesMs, share, intervalMs);
      drain.translatedDueMs = startMs + limitIfSmall(periodMs, Math.max(drain.flows, drain.translated));
    }
    drain.cutsPart = drain.partial.isBusy(address);
    // A cut drops the owner's datagrams, so nothing is left to wait for.
    if (beginsCut) drain.cut += drain.datagrams;
    if (address.cut) drain.datagrams = 0;
    const open = sockets.length + drain.translated + drain.datagrams;
    if (hasSwitched(address.egress)) drain.atSwitch ??= open;
    drain.ends.count(this.#ownResets(address), open === drain.datagrams ? "none" : "some");
    if (open > 0) return;
    if (hasSwitched(address.egress)) drain.hasSynCookies = this.#parts.synCookies.areValid(synCookiesAgeMs);
    this.#parts.onEmpty(address.address);
  }

  /** Includes resets that were sent after the last listing, because the kernel's counters have those too. */
  #ownResets(address: AgentAddress): number {
    const { cut, translatedCut, superseded, timeouts } = this.#drainOf(address);
    const translated = Math.max(translatedCut, this.#parts.translatedResets.resetCount(address.private));
    return cut + translated + superseded + timeouts.count;
  }

  async #listSockets(address: AgentAddress, state: AgentState, isCutting: boolean): Promise<SocketList> {
    const { clock, connections } = this.#parts;
    const drain = this.#drainOf(address);
    const startMs = clock.monotonicMs();
    const waiting = drain.partial.sockets;
    waiting.beginListing(address);
    const isChoosing = !address.cut && (isCutting || address.closeIdleMs !== undefined);
    const sockets = await connections.sockets(
      servedAddress(address, state),
      isChoosing ? (row) => waiting.add(row) : undefined,
    );
    drain.sockets = sockets.length;
    if (address.cut && this.#parts.resets) await this.#cut(sockets, drain);
    else if (hasSwitched(address.egress)) {
      drain.ends.note("sockets", sockets);
      const superseded = await this.#parts.superseded.among(sockets, address);
      drain.superseded += await this.#resetSuperseded(superseded, address);
      await drain.timeouts.noteSockets(sockets, superseded);
    }
    const tookMs = clock.monotonicMs() - startMs;
    const areMany = sockets.length >= manyFlows;
    const hasOnlyMany = areMany && !address.cut && drain.translated + drain.datagrams === 0;
    const periodMs = isCutting
      ? drain.socketsCost.periodMs(tookMs, hasOnlyMany ? cuttingSocketsShare : cuttingShare)
      : drain.socketsCost.periodMs(tookMs, shareOf("sockets", tookMs), leastPeriodMs("sockets", sockets.length));
    drain.socketsDueMs = startMs + limitIfSmall(periodMs, sockets.length);
    await this.#cutDueSockets(address, areMany ? tookMs : 0);
    return sockets;
  }

  /** The first step of an order sets its end, and leaves room for listings that take `listingMs`. */
  async #cutDueSockets(address: AgentAddress, listingMs = 0): Promise<void> {
    if (!hasSwitched(address.egress)) return;
    const { clock, connections, resets } = this.#parts;
    const drain = this.#drainOf(address);
    const wasBusy = drain.partial.isBusy(address);
    const cuts = (address.cuts ?? []).map((order) => ({ ...order, overMs: spreadMs(order.overMs, listingMs) }));
    const lookUp = connections.lookUp.bind(connections, address.private);
    for (const sockets of drain.partial.sockets.due(lookUp, { cuts }, clock.monotonicMs())) {
      drain.timeouts.noteReset(sockets);
      if (resets) drain.cut += (await this.#reset(sockets)).size;
    }
    if (wasBusy && !drain.partial.isBusy(address)) drain.socketsDueMs = 0;
  }

  async #listTranslated(address: AgentAddress, state: AgentState, sockets: SocketList): Promise<void> {
    const drain = this.#drainOf(address);
    const translated = await this.#parts.connections.translated(servedAddress(address, state), sockets);
    if (address.cut) return await this.#cutTranslated(address.private, translated, drain);
    const chosen = new Set(cutsSome(address) ? drain.partial.translated(translated, address) : []);
    if (cutsSome(address)) await this.#cutTranslated(address.private, [...chosen], drain);
    const isDirect = directRouting();
    if (hasSwitched(address.egress)) {
      const watched = translated.filter((one) => !chosen.has(one) && !isDirect(one));
      drain.ends.note("translated", watched);
      await drain.timeouts.noteTranslated(watched);
    }
    drain.translated = translated.length;
  }

  /**
   * Resets all sockets, and counts how many more are gone than after the last call. Linux before 6.6.84 reports success
   * for sockets that no process has open, but keeps them. They are reset again, and do not count as cut.
   */
  async #cut(sockets: SocketList, drain: Drain): Promise<void> {
    const survivors = sockets.filter(({ cookie }) => drain.reset.has(cookie));
    const reset = await this.#reset(sockets);
    for (const { cookie } of survivors) reset.add(cookie);
    const returned = survivors.length - drain.survivors;
    drain.cut += reset.size - survivors.length - returned;
    drain.survivors = survivors.length;
    drain.reset = reset;
  }

  async #cutTranslated(own: IpAddress, records: readonly ConntrackRecord[], drain: Drain): Promise<void> {
    const { open, reset, unanswered } = await this.#parts.translatedResets.cut(own, records);
    drain.translated = open;
    drain.translatedCut = reset;
    drain.unanswered = unanswered;
  }

  /** Resets connections of a private address that the gateways no longer translate. Their packets are dropped there. */
  async #discard(own: IpAddress, state: AgentState): Promise<void> {
    const everything = discardedAddress(own, state);
    const sockets = await this.#parts.connections.sockets(everything);
    const ended = this.#parts.resets ? (await this.#reset(sockets)).size : 0;
    const translated = await this.#parts.connections.translated(everything, sockets);
    await this.#parts.translatedResets.cut(own, translated);
    this.#parts.log.info(
      { private: own, ended, left: sockets.length - ended, translated: translated.length },
      "reset the released connections of a private address",
    );
  }

  /**
   * With a direct return path the reset must not leave this host, because the client already talks to the holder from
   * the same port.
   */
  async #resetSuperseded(sockets: readonly TcpSocket[], { egress }: AgentAddress): Promise<number> {
    if (egress.kind === "direct" && sockets.length > 0) this.#parts.mute(egress.link, sockets);
    return (await this.#reset(sockets)).size;
  }

  /** Returns the cookies of the sockets that the kernel reports as reset. The agent's other work continues meanwhile. */
  async #reset(sockets: Iterable<TcpSocket>): Promise<Set<bigint>> {
    const ended = new Set<bigint>();
    const reset = (socket: TcpSocket): void => {
      try {
        if (this.#parts.destroy(socket)) ended.add(socket.cookie);
      } catch (error) {
        this.#parts.log.error({ error }, "could not reset a connection");
      }
    };
    await eachInSlices(sockets, reset, { ...resetSlices, clock: this.#parts.clock });
    return ended;
  }
}

function limitIfSmall(periodMs: number, connections: number): number {
  return connections < manyFlows ? Math.min(periodMs, periodMaxMs.own) : periodMs;
}

/** A new cut is due at once. */
function isDue(drain: Drain, address: AgentAddress, nowMs: number): boolean {
  if (drain.partial.isBusy(address) && !(drain.cutsPart && drain.partial.sockets.hasListed(address))) return true;
  return drain.sockets === undefined || nowMs >= drain.socketsDueMs || (address.cut && !drain.cutting);
}

function isSame(left: DrainReport, right: DrainReport | undefined): boolean {
  return (
    left.address === right?.address &&
    left.generation === right.generation &&
    left.open === right.open &&
    left.opened === right.opened &&
    left.atSwitch === right.atSwitch &&
    left.hasSynCookies === right.hasSynCookies &&
    left.cut === right.cut &&
    left.superseded === right.superseded &&
    left.unresettable === right.unresettable &&
    JSON.stringify(left.ended) === JSON.stringify(right.ended) &&
    left.timedOut === right.timedOut &&
    left.cutsDone?.join() === right.cutsDone?.join() &&
    left.longestSilenceMs === right.longestSilenceMs
  );
}

/** A drain can end during its listing, and the agent then removes its sets. A drain that goes on is listed again. */
function ignoreRemovedSet(error: unknown): void {
  if (!(error instanceof KernelError && error.errno === "ENOENT")) throw error;
}
