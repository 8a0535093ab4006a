/**
 * Measures how long connections are silent around a switch. It samples the kernel's idle times every {@link sampleMs},
 * from the setup of a channel until shortly after the replies have moved into it.
 *
 * One sample serves all addresses. If sampling would cost the host too much, there is no figure.
 */
import type { IpAddress } from "../../core/flow/address.ts";
import { SilenceMeter, type SilenceSample } from "../../core/flow/silence.ts";
import { type AgentAddress, type AgentState, hasSwitched } from "../../core/node/state.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { Logger } from "../../runtime/log.ts";

export interface SilenceWatchParts {
  /** By private address: the idle time of each of its connections with an external peer. */
  activity(addresses: readonly AgentAddress[], state: AgentState): ReadonlyMap<IpAddress, readonly SilenceSample[]>;
  /** Number of TCP sockets on this host, all of which each sample reads; undefined if the kernel does not report it. */
  sockets(): number | undefined;
  readonly clock: Clock;
  readonly log: Logger;
}

const sampleMs = 10;
/** Sampling continues for this long after the switch, to learn each flow's usual gaps between packets. */
const afterMs = 1_500;
/** Sampling ends after this time even if a flow has had no packet since the switch. */
const unheardMs = 5_000;
/** Sampling ends if no switch happens within this time. */
const watchMaxMs = 60_000;
/** Reading this many sockets takes about 3 ms. Hosts with more are not measured. */
const socketsMax = 1_000;
/** With more, the agent writes rules for so long that it can't take regular samples. */
const addressesMax = 16;
/** Largest share of the time that sampling may take. */
const costShareMax = 0.4;
/** The cost is not judged during the first samples. The number of sockets is checked at this interval. */
const firstSamples = 20;

interface Watch {
  readonly meter: SilenceMeter;
  readonly generation: bigint;
  readonly startMs: number;
  address: AgentAddress;
  switchedMs?: number;
  samples: number;
  costMs: number;
  /** Sampling has ended. */
  isOver?: true;
  longestMs?: number;
}

export class SilenceWatch implements Disposable {
  readonly #parts: SilenceWatchParts;
  readonly #watches = new Map<IpAddress, Watch>();
  #state: AgentState | undefined;
  #timer: NodeJS.Timeout | undefined;

  constructor(parts: SilenceWatchParts) {
    this.#parts = parts;
  }

  /** Starts and ends measurements as the state requires. Repeating a state has no effect. */
  watch(state: AgentState): void {
    if (state === this.#state) return;
    this.#state = state;
    const nowMs = this.#parts.clock.monotonicMs();
    const owned = new Set(state.links.flatMap(({ ownerEnd, localPrivate }) => (ownerEnd ? localPrivate : [])));
    const leaving = state.addresses.filter(
      (address) => owned.has(address.private) && address.egress.kind !== "relayed",
    );
    const generations = new Map(leaving.map(({ address, generation }) => [address, generation]));
    for (const [address, { generation }] of this.#watches)
      if (generations.get(address) !== generation) this.#watches.delete(address);
    const fresh = leaving.filter(({ address, egress }) => !this.#watches.has(address) && !hasSwitched(egress));
    for (const address of fresh) {
      const { generation } = address;
      this.#watches.set(address.address, {
        meter: new SilenceMeter(),
        generation,
        startMs: nowMs,
        address,
        samples: 0,
        costMs: 0,
      });
    }
    if (fresh.length > 0) this.#takeSample(state);
    for (const address of leaving) {
      const watch = this.#watches.get(address.address);
      if (watch !== undefined) this.#follow(watch, address);
    }
  }

  /** Longest silence around the switch; undefined until it is measured. */
  longestMs(address: IpAddress): number | undefined {
    return this.#watches.get(address)?.longestMs;
  }

  [Symbol.dispose](): void {
    clearTimeout(this.#timer);
    this.#watches.clear();
  }

  #follow(watch: Watch, address: AgentAddress): void {
    const nowMs = this.#parts.clock.monotonicMs();
    watch.address = address;
    if (address.egress.kind === "armed") watch.meter.arm(nowMs);
    if (!hasSwitched(address.egress) || watch.switchedMs !== undefined) return;
    watch.switchedMs = nowMs;
    watch.meter.switched(nowMs);
  }

  #takeSample(state: AgentState): void {
    const { clock, log, activity, sockets } = this.#parts;
    clearTimeout(this.#timer);
    const beganMs = clock.monotonicMs();
    const running = (): Watch[] => [...this.#watches.values()].filter(({ isOver }) => !isOver);
    const counting = running().filter((watch) => ++watch.samples % firstSamples === 1);
    if (counting.length > 0 && (sockets() ?? socketsMax + 1) > socketsMax)
      this.#giveUp(running(), `more than ${socketsMax} sockets`);
    if (running().length > addressesMax) this.#giveUp(running(), `more than ${addressesMax} addresses move at once`);
    const isCostly = ({ samples, costMs, startMs }: Watch): boolean =>
      samples > firstSamples && costMs > costShareMax * (beganMs - startMs);
    this.#giveUp(running().filter(isCostly), "sampling takes too long");
    const isLate = ({ switchedMs, startMs }: Watch): boolean =>
      switchedMs === undefined && beganMs - startMs > watchMaxMs;
    this.#giveUp(running().filter(isLate), `no switch within ${watchMaxMs} ms`);
    const watches = running();
    if (watches.length === 0) return;
    try {
      const samples = activity(
        watches.map(({ address }) => address),
        state,
      );
      for (const watch of watches) note(watch, samples.get(watch.address.private) ?? [], beganMs);
    } catch (error) {
      for (const watch of watches) watch.isOver = true;
      log.warn({ error }, "the silence around the switch was not measured");
    }
    const tookMs = clock.monotonicMs() - beganMs;
    for (const watch of watches) watch.costMs += tookMs;
    this.#timer = setTimeout(() => this.#takeSample(this.#state ?? state), Math.max(0, sampleMs - tookMs));
  }

  #giveUp(watches: readonly Watch[], why: string): void {
    for (const watch of watches) {
      watch.isOver = true;
      this.#parts.log.info({ address: watch.address.address, why }, "the silence around the switch was not measured");
    }
  }
}

function note(watch: Watch, samples: readonly SilenceSample[], nowMs: number): void {
  watch.meter.note(samples, nowMs);
  if (watch.switchedMs === undefined) return;
  const sinceMs = nowMs - watch.switchedMs;
  if (sinceMs < afterMs || (sinceMs < unheardMs && !watch.meter.complete)) return;
  const { longestMs } = watch.meter;
  if (longestMs !== undefined) watch.longestMs = Math.round(longestMs);
  watch.isOver = true;
}
