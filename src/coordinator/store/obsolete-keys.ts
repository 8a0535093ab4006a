/**
 * Removes keys from the store that are no longer needed, as long as this coordinator leads: records of earlier steps,
 * old finished remaps, replaced inventory entries, old leases.
 *
 * Removing is slow compared to creating keys, and never urgent: at most {@link removedAtOnce} removals run at a time.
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
/** Pause after a removal has failed. */
const retryMs = 5_000;

export interface ObsoleteKeysOptions {
  readonly bucket: Pick<KvBucket, "remove" | "removeMarkers">;
  readonly mirror: Pick<Mirror, "stored">;
  /** Time before the first removal, in which the nodes connect to a new leader. */
  readonly delayMs: number;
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
      } else if (!isMoreDue) await nextPulse(clock, pauseMs, signal);
    }
  } catch (error) {
    if (!isAbort(error, signal)) throw error;
  }
}
