/** What nodes have lately told a coordinator of their clocks and certificates; see ../clock-exchange.ts. */
import { type ClockDifference, clocksDiffer } from "../../../core/api/status.ts";
import type { Clock } from "../../../runtime/clock.ts";
import { isNodeRole } from "../../authority/role.ts";
import { faultAt } from "../../authority/validity.ts";
import { type ClockReading, exchangeIntervalMs } from "../clock-exchange.ts";

const keptMs = 1.5 * exchangeIntervalMs;

export class ClockReadings {
  readonly #clock: Clock;
  /** One for each node. `atMs` is monotonic, so that a step of this host's clock shows at once. */
  readonly #readings = new Map<string, ClockReading & { readonly atMs: number }>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  note(reading: ClockReading): void {
    const { role, name } = reading;
    if (isNodeRole(role)) this.#readings.set(`${role} ${name}`, { ...reading, atMs: this.#clock.monotonicMs() });
  }

  /** In whole seconds. */
  differences(): readonly ClockDifference[] {
    return this.#recent()
      .map(({ name, nowMs }) => ({ name, aheadMs: Math.round((nowMs - this.#clock.nowMs()) / 1_000) * 1_000 }))
      .filter(({ aheadMs }) => clocksDiffer(aheadMs));
  }

  /** Serial numbers. */
  notYetValid(): ReadonlySet<string> {
    const early = this.#recent().filter(({ validity }) => faultAt(validity, this.#clock.nowMs()) === "not-yet-valid");
    return new Set(early.map(({ serial }) => serial));
  }

  /** With the time that each clock shows by now. */
  #recent(): readonly ClockReading[] {
    const monotonicMs = this.#clock.monotonicMs();
    for (const [key, { atMs }] of this.#readings) if (monotonicMs - atMs > keptMs) this.#readings.delete(key);
    return [...this.#readings.values()].map((one) => ({ ...one, nowMs: one.nowMs + monotonicMs - one.atMs }));
  }
}
