/**
 * Decides how often the agent looks at its host. While it has work it looks many times a second. Otherwise it waits until
 * the kernel reports a change or an order arrives, and looks every two seconds for what the kernel does not report.
 */
import { monitorEventLoopDelay } from "node:perf_hooks";
import { KernelNotices } from "../host/kernel/notices.ts";
import { nextPulseMs, systemClock } from "../runtime/clock.ts";
import { processorMs } from "../runtime/processor-budget.ts";
import { nextPulse } from "../runtime/pulse.ts";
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

export class Pace {
  readonly #delay = monitorEventLoopDelay({ resolution: delayResolutionMs });
  #lateMs = 0;
  #checksLeft = checksAfterChange;
  #rest: AbortController | undefined;

  /** Call it when an order has arrived. */
  wake(): void {
    this.#checksLeft = checksAfterChange;
    this.#rest?.abort();
  }

  /** Longest delay of the event loop since the last call. At rest it is sampled every two seconds. */
  takeDelayMs(): number {
    const longestMs = Math.max(this.#lateMs, this.#delay.max / 1e6 - delayResolutionMs);
    this.#delay.reset();
    this.#lateMs = 0;
    return longestMs;
  }

  /** Throws the abort reason. */
  async run(agent: Pick<Agent, "tick" | "restore" | "isBusy">, signal: AbortSignal): Promise<void> {
    signal.addEventListener("abort", () => this.wake(), { once: true });
    for (;;) {
      await this.#work(agent, signal);
      await this.#idle(agent);
    }
  }

  async #work(agent: Pick<Agent, "tick" | "restore" | "isBusy">, signal: AbortSignal): Promise<void> {
    this.#delay.enable();
    try {
      let dueMs = performance.now() + tickMs;
      while (this.#checksLeft-- > 0 || agent.isBusy) {
        await sleep(checkMs, signal);
        if (performance.now() < dueMs) agent.restore();
        else {
          const beforeMs = processorMs();
          agent.tick();
          dueMs = performance.now() + pauseAfterTickMs(processorMs() - beforeMs);
        }
      }
    } finally {
      this.#lateMs = this.takeDelayMs();
      this.#delay.disable();
    }
  }

  async #idle(agent: Pick<Agent, "tick" | "restore" | "isBusy">): Promise<void> {
    const rest = new AbortController();
    using notices = new KernelNotices();
    this.#rest = rest;
    void notices.first.then(() => rest.abort());
    // For a change since the last check.
    agent.restore();
    while (!agent.isBusy) {
      const dueMs = nextPulseMs(restMs);
      // The first pulse comes early.
      const ticks = Math.min(ticksPerRest, Math.ceil((dueMs - performance.now()) / tickMs));
      await nextPulse(systemClock, restMs, rest.signal).catch(() => undefined);
      if (rest.signal.aborted) break;
      this.#lateMs = Math.max(this.#lateMs, performance.now() - dueMs);
      agent.tick(ticks);
    }
    this.#checksLeft = checksAfterChange;
  }
}
