/** Creates the next epoch for an operator's request, and tries again if another epoch is created first. */

import type { DetailedError } from "../../core/api/error.ts";
import type { Result } from "../../core/api/result.ts";
import type { Assignment } from "../../core/placement/assignment.ts";
import type { EpochLog } from "../../core/placement/epoch-log.ts";
import type { Clock } from "../../runtime/clock.ts";

/** Number of attempts. After that the operator should check the new assignment first. */
const attemptsMax = 8;
const createDeadlineMs = 5_000;

export type Next<T> = { readonly next: Assignment; readonly value: T } | DetailedError;

export interface Stored<T> {
  /** The epoch that contains the change. */
  readonly epoch: bigint;
  readonly value: T;
}

/** `compute` gets the newest epoch. It is called again if another epoch was created meanwhile. */
export async function createNext<T>(
  { epochs, clock }: { readonly epochs: EpochLog; readonly clock: Clock },
  compute: (current: Assignment) => Promise<Next<T>>,
  signal: AbortSignal,
): Promise<Result<Stored<T>>> {
  for (let attempt = 0; attempt < attemptsMax; attempt++) {
    const { current } = epochs;
    if (current === undefined) return refuse("no epoch is known yet: check that a tracker is running");
    const found = await compute(current);
    if (!("next" in found)) return { ok: false, error: found };
    const created = await create(epochs, found.next, clock.timeout(createDeadlineMs, signal));
    if (created === "timeout")
      return refuse("NATS did not store the next epoch in time: check that NATS is running, then retry");
    if (created === "taken") continue;
    return { ok: true, value: { epoch: epochs.current?.epoch ?? found.next.epoch, value: found.value } };
  }
  return refuse(
    `${attemptsMax} other epochs were created meanwhile: check them with "baton cluster shards", then retry`,
  );
}

async function create(epochs: EpochLog, next: Assignment, stop: AbortSignal): Promise<"created" | "taken" | "timeout"> {
  try {
    return await epochs.create(next, stop);
  } catch (error) {
    if (!stop.aborted) throw error;
    return "timeout";
  }
}

function refuse(message: string): Result<never> {
  return { ok: false, error: { code: "STORE_UNAVAILABLE", message } };
}
