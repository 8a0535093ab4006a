/**
 * Removes keys from the store that are no longer needed, as long as this coordinator leads: records of earlier steps,
 * old finished remaps, replaced inventory entries, old leases.
 *
 * Removing is slow compared to creating keys, and never urgent: at most {@link removedAtOnce} removals run at a time.
 * NATS flushes the writes of a bucket one after the other. So removals wait for a while if an address is about to move.
 */

import type { KvBucket } from "../../cluster/bus/kv.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { Logger } from "../../runtime/log.ts";
import { nextPulse } from "../../runtime/pulse.ts";
import { isAbort } from "../../runtime/retry.ts";
import type { Mirror } from "./mirror.ts";

const removedAtOnce = 16;
/** Pause between two looks for obsolete keys. */
const pauseMs = 500;
/** Pauses in a row while addresses move. A remap that is stuck must not stop the removals. */
const pausesMax = 10;
/** Pause after a removal has failed. */
const retryMs = 5_000;

export interface ObsoleteKeysOptions {
  readonly bucket: Pick<KvBucket, "remove" | "removeMarkers">;
  readonly mirror: Pick<Mirror, "stored">;
  /** Time before the first removal, in which the nodes connect to a new leader. */
  readonly delayMs: number;
  /** Whether a remap has not reached its drain yet. */
  isMoving(): boolean;
  readonly signal: AbortSignal;
  readonly clock: Clock;
  readonly log: Logger;
}

/** Resolves when the signal aborts. */
export async function removeObsoleteKeys(options: ObsoleteKeysOptions): Promise<void> {
  const { bucket, mirror, delayMs, signal, clock, log } = options;
  try {
    await clock.sleep(delayMs, signal);
    for (;;) {
      const keys = mirror.stored.takeObsolete(removedAtOnce);
      const removed = await Promise.allSettled(keys.map((key) => bucket.remove([key], signal)));
      mirror.stored.putBack(keys.filter((_, index) => removed[index]?.status === "rejected"));
      signal.throwIfAborted();
      const [markers] = await Promise.allSettled([bucket.removeMarkers()]);
      const isMoreDue = keys.length === removedAtOnce || (markers.status === "fulfilled" && markers.value);
      const failed = [...removed, markers].find((result) => result.status === "rejected");
      if (failed !== undefined) {
        log.warn({ error: failed.reason }, "could not remove obsolete keys from the store; trying again");
        await clock.sleep(retryMs, signal);
      } else if (!isMoreDue) await pause(options);
    }
  } catch (error) {
    if (!isAbort(error, signal)) throw error;
  }
}

async function pause({ isMoving, clock, signal }: ObsoleteKeysOptions): Promise<void> {
  for (let pauses = 0; pauses < pausesMax; pauses++) {
    await nextPulse(clock, pauseMs, signal);
    if (!isMoving()) return;
  }
}
