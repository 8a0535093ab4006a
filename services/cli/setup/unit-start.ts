/** Waits for a unit whose start outlasts its job. systemd then reports a failure, but lets the unit continue. */
import type { Clock } from "../../../src/runtime/clock.ts";

export interface Waiter {
  readonly clock: Clock;
  readonly signal: AbortSignal;
}

const pollMs = 500;
/** systemd's own limit is 90 s, unless the host has changed it. */
const startMaxMs = 600_000;

/**
 * Returns whether the present attempt succeeds.
 * @param show the output of `systemctl show` for the unit
 */
export async function untilStarted(
  { clock, signal }: Waiter,
  show: () => string,
  onSlow: () => void,
): Promise<boolean> {
  const endMs = clock.monotonicMs() + startMaxMs;
  let first: string | undefined;
  while (clock.monotonicMs() < endMs) {
    const properties = show();
    const attempt = /^InvocationID=(.*)$/m.exec(properties)?.[1] ?? "";
    if (/^SubState=running$/m.test(properties)) return true;
    if (!/^SubState=start/m.test(properties) || attempt !== (first ?? attempt)) return false;
    if (first === undefined) onSlow();
    first = attempt;
    await clock.sleep(pollMs, signal);
  }
  return false;
}
