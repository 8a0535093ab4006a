/** Samples the connections of the addresses that drain at this host, and lets go of those that make no progress. */

import { type AddressFamily, familyOf, type IpAddress } from "../../core/flow/address.ts";
import { floatingLimits, HungServers } from "../../core/flow/hung-servers.ts";
import type { ConntrackRecord } from "../../core/flow/observe.ts";
import type { Signs } from "../../core/flow/signs.ts";
import type { TcpConnections } from "../../host/connections/open-connections.ts";
import { type FloatingAddress, familiesOf } from "../../host/dataplane/floating/layout.ts";
import { flowsMax } from "../../host/dataplane/nft/kernel-set.ts";
import { SharedListings } from "../../host/kernel/shared-listings.ts";
import { progressStates } from "../../host/kernel/sockets/sock-diag.ts";
import type { TcpSocket } from "../../host/kernel/sockets/sock-diag-codec.ts";
import { scanTcpSockets } from "../../host/kernel/sockets/socket-scan.ts";
import { nextTurn } from "../../runtime/clock.ts";
import type { Account, ProcessorBudget } from "../../runtime/processor-budget.ts";
import { atOnce, inSlices } from "../../runtime/slices.ts";
import type { Tally } from "../counting/tally.ts";
import type { FloatingKernelReader } from "../kernel-reader.ts";
import type { Roles } from "../roles.ts";
import { drainBudget, manyAddresses } from "../schedule.ts";
import { type Confirmation, confirmHung, confirmLost } from "./confirmations.ts";
import { Containers } from "./containers.ts";
import { Cuts, type CutsParts } from "./cuts.ts";
import { noticeOf, readNotices } from "./lost-flows.ts";
import { LostReplies } from "./lost-replies.ts";
import { MoveTimes } from "./move-times.ts";
import { isSampledWhole, SocketSamples } from "./socket-samples.ts";
import { TranslatedSamples } from "./translated-samples.ts";
import { UdpServers } from "./udp-servers.ts";

interface Parts extends CutsParts {
  readonly kernelReader: FloatingKernelReader;
  readonly roles: Roles;
  readonly budget: ProcessorBudget;
  readonly hungMs?: number | undefined;
  /** {@link StallWatch.suspectedReplies} has grown. */
  onSuspicion(): void;
}

/** The time between two rounds of samples. It makes a round due at every fifth tick of the agent. */
const intervalMs = 225;
/** With many addresses, this is the time between two samples of an address without a sign of a stall. */
const calmIntervalMs = 900;
/** An address is not calm for this long after its move or a retransmission, because the next retransmission may take seconds. */
const attentiveMs = 4_000;
/** A longer time between two ticks is a pause of this process or of the machine. */
const pauseMs = 1_000;
/** A round lets the agent's other work run after this time. */
const sliceMs = 4;

const newJudges = ({ hungMs = floatingLimits.hungMs }: Parts) => ({
  tcp: new HungServers({ ...floatingLimits, hungMs }),
  udp: new HungServers({ ...floatingLimits, hungMs }),
  replies: new LostReplies(),
});

type TcpSigns = Signs & { readonly socket?: TcpSocket; readonly record?: ConntrackRecord };

interface Drain {
  readonly sockets: SocketSamples;
  readonly translated: TranslatedSamples;
  /**
   * The hashes of the flows that the holder has let go. They are kept here until the next search, because they expire in the
   * kernel's set.
   */
  readonly notices: Set<number>;
  readonly udp: UdpServers;
  judges: ReturnType<typeof newJudges>;
  calmFromMs: number;
  suspectedMs?: number;
}

/** What the addresses of a round share. */
interface Reading {
  readonly listings: SharedListings;
  readonly notices: ReadonlyMap<AddressFamily, readonly number[]>;
  readonly steady: ReadonlySet<FloatingAddress>;
}

export class StallWatch implements Disposable {
  readonly #parts: Parts;
  readonly #closed = new AbortController();
  readonly #cuts: Cuts;
  readonly #moves: MoveTimes;
  readonly #samples: Account;
  readonly #searches: Account;
  readonly #drains = new Map<IpAddress, Drain>();
  #containers = new Containers();
  #tickedMs = 0;
  #dueMs = 0;
  #calmDueMs = 0;
  #fault: string | undefined;

  constructor(parts: Parts) {
    this.#parts = parts;
    this.#samples = parts.budget.open(drainBudget.samples);
    this.#searches = parts.budget.open(drainBudget.searches);
    this.#moves = new MoveTimes(parts.roles);
    this.#cuts = new Cuts(parts, this.#closed.signal);
  }

  /** Addresses whose direct replies don't seem to arrive. Each stays until its drain ends. */
  get suspectedReplies(): ReadonlySet<IpAddress> {
    return new Set(
      [...this.#drains].flatMap(([address, { suspectedMs }]) => (suspectedMs === undefined ? [] : [address])),
    );
  }

  /** Starts a round of samples if one is due. */
  tick(addresses: readonly FloatingAddress[]): void {
    const nowMs = this.#parts.clock.monotonicMs();
    const draining = addresses.filter(({ address }) => this.#parts.roles.left(address) > 0);
    for (const [address, drain] of this.#drains) {
      if (this.#parts.roles.left(address) === 0) this.#drains.delete(address);
      else if (nowMs - this.#tickedMs > pauseMs) drain.judges = newJudges(this.#parts);
    }
    this.#tickedMs = nowMs;
    this.#moves.note(addresses, nowMs);
    this.#cuts.forgetOld(nowMs);
    if (draining.length > 0 && nowMs >= this.#dueMs && this.#samples.waitMs() === 0) void this.#round(draining, nowMs);
  }

  [Symbol.dispose](): void {
    this.#closed.abort(new Error("the agent is stopping"));
  }

  async #round(draining: readonly FloatingAddress[], beganMs: number): Promise<void> {
    this.#dueMs = Number.POSITIVE_INFINITY;
    if (draining.some(({ address }) => !this.#drains.has(address))) this.#containers = new Containers();
    using _cost = this.#samples.measure();
    try {
      const due = await this.#dueAmong(draining, beganMs);
      for (let next = 0; next < due.length;) next += await this.#watchSome(due.slice(next));
      this.#fault = undefined;
    } catch (error) {
      if (!this.#closed.signal.aborted && String(error) !== this.#fault)
        this.#parts.log.error({ error }, "could not sample the progress of connections");
      this.#fault = String(error);
    }
    this.#dueMs = beganMs + intervalMs;
  }

  /** One listing without details shows which of many addresses have sockets that wait. It can't show a client's retransmission. */
  async #dueAmong(draining: readonly FloatingAddress[], nowMs: number): Promise<readonly FloatingAddress[]> {
    const { kernelReader, clock } = this.#parts;
    const calm = new Set(draining.flatMap(({ address }) => (this.#isCalm(address, nowMs) ? address : [])));
    const hasNotices = (family: AddressFamily): boolean => readNotices(kernelReader, family).length > 0;
    if (calm.size < manyAddresses || nowMs >= this.#calmDueMs || familiesOf(draining).some(hasNotices)) {
      this.#calmDueMs = nowMs + calmIntervalMs;
      return draining;
    }
    const listing = scanTcpSockets({ states: progressStates }, (row) => {
      if (row.unreadBytes > 0 || row.unanswered > 0) calm.delete(row.local);
    });
    await inSlices(listing, clock, this.#closed.signal);
    return draining.filter(({ address }) => !calm.has(address));
  }

  /** Whether the address has only a few sockets, and no sign of a stall. Outside a planned drain, a late sample would delay a cut. */
  #isCalm(address: IpAddress, nowMs: number): boolean {
    const drain = this.#drains.get(address);
    const tally = this.#parts.roles.tally(address);
    if (drain === undefined || tally === undefined || !this.#parts.isPlanned(address)) return false;
    const hasNoSign = drain.suspectedMs === undefined && drain.notices.size === 0 && nowMs >= drain.calmFromMs;
    return hasNoSign && tally.total === tally.sockets && isSampledWhole(tally);
  }

  /** Watches the first of these addresses with one reading of the kernel, while that is recent. Returns their number. */
  async #watchSome(entries: readonly FloatingAddress[]): Promise<number> {
    const { roles, clock } = this.#parts;
    const endMs = clock.monotonicMs() + intervalMs;
    const reading = this.#read(entries);
    const tallies = entries.flatMap(({ address }) => roles.tally(address) ?? []);
    using _shared = reading.listings.share(tallies.filter(isSampledWhole).map(({ entry }) => entry.address));
    let sliceEndMs = clock.monotonicMs() + sliceMs;
    for (const [index, entry] of entries.entries()) {
      await this.#watch(entry, reading);
      if (clock.monotonicMs() >= sliceEndMs) {
        await nextTurn(clock);
        sliceEndMs = clock.monotonicMs() + sliceMs;
      }
      if (clock.monotonicMs() >= endMs) return index + 1;
    }
    return entries.length;
  }

  #read(entries: readonly FloatingAddress[]): Reading {
    const { kernelReader } = this.#parts;
    return {
      listings: new SharedListings(),
      notices: new Map(familiesOf(entries).map((family) => [family, readNotices(kernelReader, family)])),
      steady: new Set(entries.filter((entry) => this.#isSteady(entry))),
    };
  }

  async #watch(entry: FloatingAddress, reading: Reading): Promise<void> {
    const { address } = entry;
    const { roles, clock } = this.#parts;
    const tally = roles.tally(address);
    if (tally === undefined) return;
    const drain = this.#drainOf(address);
    const { judges } = drain;
    await this.#followNotices(entry, drain, reading);
    const udp = await drain.udp.find(tally.udpFlows, judges.udp);
    // With hundreds of addresses, turns of the event loop would take longer than the samples.
    const isListed = reading.listings.hasSockets(address);
    const steps = drain.sockets.take(tally, reading.listings);
    const { isComplete, random, waiting, alive } = isListed
      ? atOnce(steps)
      : await inSlices(steps, clock, this.#closed.signal);
    const sample: TcpSigns[] = [...random, ...(await drain.translated.take(tally))];
    if (!isListed) await nextTurn(clock);
    this.#closed.signal.throwIfAborted();
    const nowMs = this.#parts.clock.monotonicMs();
    // The address may have come back, or a pause may have interrupted the sample.
    if (roles.left(address) === 0 || judges !== drain.judges || nowMs - this.#tickedMs > pauseMs) return;
    if (sample.some(({ repeats, unanswered }) => repeats || unanswered > 0)) drain.calmFromMs = nowMs + attentiveMs;
    this.#cuts.start(address, { udp: udp.gone });
    for (const [port, flows] of Map.groupBy(udp.hung, (flow) => flow.port))
      this.#cuts.suspect(address, { udp: flows }, { cause: "server-hung", port });
    const movedMs = this.#moves.of(address) ?? Number.NEGATIVE_INFINITY;
    const hung = connectionsOf(judges.tcp.judge([...sample, ...waiting], nowMs, movedMs));
    if (!reading.steady.has(entry)) judges.replies = new LostReplies();
    const { isSuspect, lost: lostSigns } = judges.replies.judge([...sample, ...alive], nowMs, drain.suspectedMs);
    const lost = connectionsOf(lostSigns);
    if (!isComplete && hung.sockets.length > 0)
      hung.sockets = await this.#confirm(tally, confirmHung(hung.sockets, judges.tcp.limits.hungMs, nowMs - movedMs));
    if (!isComplete && lost.sockets.length > 0)
      lost.sockets = await this.#confirm(tally, confirmLost(lost.sockets, nowMs - (drain.suspectedMs ?? nowMs)));
    if (roles.left(address) === 0 || judges !== drain.judges) return;
    for (const [port, some] of byPort(hung)) this.#cuts.suspect(address, some, { cause: "server-hung", port });
    this.#cuts.suspect(address, lost, { cause: "replies-lost" });
    if (!isSuspect || drain.suspectedMs !== undefined) return;
    drain.suspectedMs = nowMs;
    this.#parts.log.warn({ address }, "replies don't seem to reach the clients, so they now go through the holder");
    this.#parts.onSuspicion();
    // Only retransmissions from now on take the new way. A further sample tells them from the earlier ones.
    drain.suspectedMs = this.#parts.clock.monotonicMs();
    await this.#watch(entry, this.#read([entry]));
  }

  /**
   * Tests a verdict against all sockets of the address. Returns no socket while the budget allows no search. A later round then
   * repeats the verdict.
   */
  async #confirm({ entry, ports }: Tally, confirmation: Confirmation): Promise<TcpSocket[]> {
    if (this.#searches.waitMs() > 0) return [];
    using _cost = this.#searches.measure();
    const query = { localAddress: entry.address, states: progressStates, withInfo: true };
    const listing = scanTcpSockets(query, (row) => ports.tcp.has(row.localPort) && confirmation.visit(row));
    await inSlices(listing, this.#parts.clock, this.#closed.signal);
    return confirmation.confirmed();
  }

  /** Ends the connections that the holder has let go. */
  async #followNotices(entry: FloatingAddress, { notices }: Drain, reading: Reading): Promise<void> {
    const { kernelReader, clock } = this.#parts;
    for (const hash of reading.notices.get(familyOf(entry.address)) ?? [])
      if (notices.size < flowsMax) notices.add(hash);
    if (notices.size === 0 || this.#searches.waitMs() > 0) return;
    using _cost = this.#searches.measure();
    const named = await inSlices(
      kernelReader.selecting([entry], (key) => notices.has(noticeOf(key))),
      clock,
      this.#closed.signal,
    );
    notices.clear();
    for (const [address, some] of named)
      if (this.#parts.roles.left(address) > 0) this.#cuts.start(address, some, { cause: "holder-let-go" });
  }

  #drainOf(address: IpAddress): Drain {
    const from = [
      address,
      this.#containers,
      { sliceMs, itemsPerLook: 32, clock: this.#parts.clock, signal: this.#closed.signal },
    ] as const;
    const drain = this.#drains.get(address) ?? {
      sockets: new SocketSamples(),
      translated: new TranslatedSamples(...from),
      notices: new Set<number>(),
      udp: new UdpServers(...from),
      judges: newJudges(this.#parts),
      calmFromMs: this.#parts.clock.monotonicMs() + attentiveMs,
    };
    this.#drains.set(address, drain);
    return drain;
  }

  /** Whether a peer holds the address and returns all reports. */
  #isSteady({ address, peers }: FloatingAddress): boolean {
    const { kernelReader } = this.#parts;
    const holders = peers.filter((peer) => kernelReader.ofPeer("holding", peer)?.has(address));
    return holders.length > 0 && !holders.some((peer) => kernelReader.ofPeer("lossy", peer)?.has(address));
  }
}

function connectionsOf(signs: readonly TcpSigns[]): { sockets: TcpSocket[]; translated: ConntrackRecord[] } {
  return {
    sockets: signs.flatMap(({ socket }) => socket ?? []),
    translated: signs.flatMap(({ record }) => record ?? []),
  };
}

/** Groups connections that this host has accepted by their port at the floating address. */
function byPort(all: TcpConnections): Map<number, TcpConnections> {
  const sockets = Map.groupBy(all.sockets, ({ localPort }) => localPort);
  const translated = Map.groupBy(all.translated, ({ original }) => original.destinationPort);
  const ports = [...sockets.keys(), ...translated.keys()];
  return new Map(
    ports.map((port) => [port, { sockets: sockets.get(port) ?? [], translated: translated.get(port) ?? [] }]),
  );
}
