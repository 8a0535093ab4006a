/** Watches the flows of one owner at the trackers, and begins again whenever the watch fails. */
import type { WatchEvent, WatchQuery } from "../../cluster/rpc/client/tracker-queries.ts";
import type { Logger } from "../../runtime/log.ts";
import { isAbort, sleep } from "../../runtime/retry.ts";

export interface FlowWatcher {
  /** Yields the flows of an owner, then their changes, until aborted. Reconnects by itself. */
  watch(query: WatchQuery, signal: AbortSignal): AsyncIterable<WatchEvent>;
  readonly log: Logger;
}

const rewatchMs = 1_000;

/** Resolves when the signal aborts. */
export async function keepWatching(
  watcher: FlowWatcher,
  query: WatchQuery,
  take: (event: WatchEvent) => Promise<void>,
  signal: AbortSignal,
): Promise<void> {
  while (!signal.aborted) {
    try {
      for await (const event of watcher.watch(query, signal)) await take(event);
      signal.throwIfAborted();
      throw new Error("the tracker ended the watch");
    } catch (error) {
      if (isAbort(error, signal)) return;
      const { address, owner } = query;
      watcher.log.warn({ error, address, owner }, "can't watch the owner's flows: trying again");
    }
    await sleep(rewatchMs, signal).catch(() => undefined);
  }
}
