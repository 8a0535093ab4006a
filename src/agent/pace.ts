/**
 * Decides how often the agent looks at its host. While it forwards connections, and for a second after an order or a change,
 * it checks the kernel many times between two ticks. Otherwise it rests until the kernel reports a change, an order arrives or a
 * tick is due. A resting agent ticks every two seconds, or four times a second if it drains an address or watches another host.
 */
import { monitorEventLoopDelay } from "node:perf_hooks";
import { KernelNotices } from "../host/kernel/notices.ts";
import { nextPulseMs, systemClock } from "../runtime/clock.ts";
import { processorMs } from "../runtime/processor-budget.ts";
import { News, nextPulse } from "../runtime/pulse.ts";
import { sleep } from "../runtime/retry.ts";
import type { Agent } from "./agent.ts";

/** Time between two looks for notifications that the kernel's rules or routing have changed. */
const checkMs = 25;
/** Measured on the clock, because a busy agent takes fewer looks, and a failover counts ticks. */
const tickMs = 250;
const ticksPerRest = 8;
const restMs = tickMs * ticksPerRest;
/** Checks after an order or a change. The watch of the rules needs 20 to settle. */
const checksAfterChange = 40;
const delayResolutionMs = 5;
const pauseMaxMs = 1_000;

/** With hundreds of addresses, ticks would otherwise leave the remaps too little processor time. */
function pauseAfterTickMs(costMs: number): number {
  return Math.min(Math.max(tickMs, 3 * costMs), pauseMaxMs);
}

type PacedAgent = Pick<Agent, "tick" | "restore" | "isBusy" | "needsChecks">;

interface DueTick {
  readonly dueMs: number;
  /** Quarters of a second since the last tick. */
  readonly ticks: number;
}

export class Pace {
  readonly #delay = monitorEventLoopDelay({ resolution: delayResolutionMs });
  #lateMs = 0;
  #checksLeft = checksAfterChange;
  /** When a busy agent takes its next tick. It outlasts the end of a rest, so that no order or change delays a failover. */
  #tickDueMs = 0;
  #rest: AbortController | undefined;

  /** Call it when an order has arrived. */
  wake(): void {
    this.#checksLeft = checksAfterChange;
    this.#rest?.abort();
  }

  /** Longest delay of the event loop since the last call. At rest it is sampled at each tick. */
  takeDelayMs(): number {
    const longestMs = Math.max(this.#lateMs, this.#delay.max / 1e6 - delayResolutionMs);
    this.#delay.reset();
    this.#lateMs = 0;
    return longestMs;
  }

  /** Throws the abort reason. */
  async run(agent: PacedAgent, signal: AbortSignal): Promise<void> {
    signal.addEventListener("abort", () => this.wake(), { once: true });
    this.#tickDueMs = performance.now() + tickMs;
    for (;;) {
      await this.#work(agent, signal);
      await this.#idle(agent);
    }
  }

  async #work(agent: PacedAgent, signal: AbortSignal): Promise<void> {
    this.#delay.enable();
    try {
      while (this.#checksLeft-- > 0 || agent.needsChecks) {
        await sleep(checkMs, signal);
        if (performance.now() < this.#tickDueMs) agent.restore();
        else this.#tick(agent);
      }
    } finally {
      this.#lateMs = this.takeDelayMs();
      this.#delay.disable();
    }
  }

  async #idle(agent: PacedAgent): Promise<void> {
    const rest = new AbortController();
    using notices = new KernelNotices();
    this.#rest = rest;
    void notices.first.then(() => rest.abort());
    // For a change since the last check.
    agent.restore();
    while (!agent.needsChecks && !rest.signal.aborted) {
      const { dueMs, ticks } = await (agent.isBusy ? this.#awaitTick(rest.signal) : this.#awaitPulse(rest.signal));
      if (rest.signal.aborted) break;
      this.#lateMs = Math.max(this.#lateMs, performance.now() - dueMs);
      this.#tick(agent, ticks);
    }
    this.#checksLeft = checksAfterChange;
  }

  /** Takes no pulse: after a late tick, the next pulse would leave a watched host no time to answer. */
  async #awaitTick(rest: AbortSignal): Promise<DueTick> {
    const waitMs = Math.max(0, Math.ceil(this.#tickDueMs - performance.now()));
    await new News().waitAtMost(systemClock, waitMs, rest).catch(() => undefined);
    return { dueMs: this.#tickDueMs, ticks: 1 };
  }

  async #awaitPulse(rest: AbortSignal): Promise<DueTick> {
    const dueMs = nextPulseMs(restMs);
    // The first pulse comes early.
    const ticks = Math.min(ticksPerRest, Math.ceil((dueMs - performance.now()) / tickMs));
    await nextPulse(systemClock, restMs, rest).catch(() => undefined);
    // If an order has ended the rest, a tick would delay its remap.
    this.#tickDueMs = performance.now() + tickMs;
    return { dueMs, ticks };
  }

  #tick(agent: PacedAgent, ticks = 1): void {
    const beforeMs = processorMs();
    agent.tick(ticks);
    this.#tickDueMs = performance.now() + pauseAfterTickMs(processorMs() - beforeMs);
  }
}
