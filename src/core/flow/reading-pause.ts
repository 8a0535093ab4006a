/** The time between two readings of the kernel's connection events. Each reading has a fixed cost, whatever it finds. */
import type { FlushLimits } from "./flush-window.ts";

const pauseMs = { moving: 5, atRest: 50, busy: 250 } as const;
/** Events in one reading. With more, the fixed cost is small, and a long pause could overflow the kernel's buffer. */
const busyEvents = { min: 100, max: 5_000 } as const;
/** Readings in a row from which the traffic counts as steady. The events of a single connection stay below that. */
const steadyReadings = 8;

export function readingPauseMs(
  { windowMinMs, windowMaxMs }: Pick<FlushLimits, "windowMinMs" | "windowMaxMs">,
  isAtRest: boolean,
  lastEvents: number,
  readingsInRow = 1,
): number {
  if (!isAtRest) return pauseMs.moving;
  if (windowMinMs < pauseMs.atRest) return Math.max(pauseMs.moving, windowMinMs);
  const isBusy = (lastEvents >= busyEvents.min || readingsInRow >= steadyReadings) && lastEvents <= busyEvents.max;
  return isBusy ? Math.min(pauseMs.busy, windowMaxMs) : pauseMs.atRest;
}
