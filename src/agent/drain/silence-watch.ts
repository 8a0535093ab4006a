/**
 * Measures how long connections are silent around a switch. It samples the kernel's idle times every {@link sampleMs},
 * from the setup of a channel until shortly after the replies have moved into it.
 *
 * If sampling would cost the host too much, there is no figure.
 */
import type { IpAddress } from "../../core/flow/address.ts";
import { SilenceMeter, type SilenceSample } from "../../core/flow/silence.ts";
import { type AgentAddress, type AgentState, hasSwitched } from "../../core/node/state.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { Logger } from "../../runtime/log.ts";

export interface SilenceWatchParts {
  /** Idle time of each connection between this private address and an external peer. */
  activity(address: AgentAddress, state: AgentState): readonly SilenceSample[];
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
/** Largest share of the time that sampling may take. */
const costShareMax = 0.4;
/** The cost is not judged during the first samples. The number of sockets is checked at this interval. */
const firstSamples = 20;

interface Watch {
  readonly meter: SilenceMeter;
  readonly generation: bigint;
  readonly startMs: number;
  address: AgentAddress;
  state: AgentState;
  switchedMs?: number;
  samples: number;
  costMs: number;
  timer?: NodeJS.Timeout;
  longestMs?: number;
}

export class SilenceWatch implements Disposable {
  readonly #parts: SilenceWatchParts;
  readonly #watches = new Map<IpAddress, Watch>();

  constructor(parts: SilenceWatchParts) {
    this.#parts = parts;
  }

  /** Starts and ends measurements as the state requires. Repeating a state has no effect. */
  watch(state: AgentState): void {
    for (const [address, watch] of this.#watches) {
      const now = state.addresses.find((entry) => entry.address === address);
      if (now?.generation === watch.generation && now.egress.kind !== "relayed" && isOwner(now, state)) continue;
      clearTimeout(watch.timer);
      this.#watches.delete(address);
    }
    for (const address of state.addresses) {
      const watch = this.#watches.get(address.address) ?? this.#begin(address, state);
      if (watch === undefined) continue;
      watch.address = address;
      watch.state = state;
      const nowMs = this.#parts.clock.monotonicMs();
      if (address.egress.kind === "armed") watch.meter.arm(nowMs);
      if (!hasSwitched(address.egress) || watch.switchedMs !== undefined) continue;
      watch.switchedMs = nowMs;
      watch.meter.switched(nowMs);
    }
  }

  /** Longest silence around the switch; undefined until it is measured. */
  longestMs(address: IpAddress): number | undefined {
    return this.#watches.get(address)?.longestMs;
  }

  [Symbol.dispose](): void {
    for (const watch of this.#watches.values()) clearTimeout(watch.timer);
    this.#watches.clear();
  }

  /** Starts a measurement, unless the address has already switched. */
  #begin(address: AgentAddress, state: AgentState): Watch | undefined {
    if (hasSwitched(address.egress) || address.egress.kind === "relayed" || !isOwner(address, state)) return undefined;
    const { generation } = address;
    const startMs = this.#parts.clock.monotonicMs();
    const watch: Watch = { meter: new SilenceMeter(), generation, startMs, address, state, samples: 0, costMs: 0 };
    this.#watches.set(address.address, watch);
    this.#takeSample(watch);
    return watch;
  }

  #takeSample(watch: Watch): void {
    const { clock, log } = this.#parts;
    const beganMs = clock.monotonicMs();
    try {
      const why = this.#sample(watch, beganMs);
      if (why === "done") return;
      if (why !== undefined) {
        log.info({ address: watch.address.address, why }, "the silence around the switch was not measured");
        return;
      }
    } catch (error) {
      log.warn({ error, address: watch.address.address }, "the silence around the switch was not measured");
      return;
    }
    const tookMs = clock.monotonicMs() - beganMs;
    watch.costMs += tookMs;
    watch.timer = setTimeout(() => this.#takeSample(watch), Math.max(0, sampleMs - tookMs));
  }

  /** Takes a sample. Returns why sampling ends, or undefined if it continues. */
  #sample(watch: Watch, nowMs: number): string | undefined {
    if (++watch.samples % firstSamples === 1 && (this.#parts.sockets() ?? socketsMax + 1) > socketsMax)
      return `more than ${socketsMax} sockets`;
    if (watch.samples > firstSamples && watch.costMs > costShareMax * (nowMs - watch.startMs))
      return "sampling takes too long";
    watch.meter.note(this.#parts.activity(watch.address, watch.state), nowMs);
    if (watch.switchedMs === undefined)
      return nowMs - watch.startMs > watchMaxMs ? `no switch within ${watchMaxMs} ms` : undefined;
    const sinceMs = nowMs - watch.switchedMs;
    if (sinceMs < afterMs || (sinceMs < unheardMs && !watch.meter.complete)) return undefined;
    const { longestMs } = watch.meter;
    if (longestMs !== undefined) watch.longestMs = Math.round(longestMs);
    return "done";
  }
}

/** Whether this host is the owner's end of a link for the address. */
function isOwner(address: AgentAddress, state: AgentState): boolean {
  return state.links.some((link) => link.ownerEnd && link.localPrivate === address.private);
}
