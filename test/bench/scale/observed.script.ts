/**
 * Loaded into a coordinator before its own code: writes the longest time that the event loop was held, and the memory, to
 * the file in BATON_OBSERVED, every 250 ms.
 */
import { appendFileSync } from "node:fs";
import { isMainThread } from "node:worker_threads";
import { ownTimeMs } from "../../support/loop-holds.ts";

const file = process.env["BATON_OBSERVED"];
/** Often enough to see a hold, and so seldom that it costs nothing. */
const lookMs = 10;
const looksPerRow = 25;
/** A longer hold ends its row. Otherwise the time in which the process loads its code would hide the holds after it. */
const ownRowMs = 20;

if (file !== undefined && isMainThread) {
  let [atMs, heldMs, looks] = [ownTimeMs(), 0, 0];
  let rowBeganMs = Date.now();
  setInterval(() => {
    const nowMs = ownTimeMs();
    heldMs = Math.max(heldMs, nowMs - atMs - lookMs);
    atMs = nowMs;
    if (++looks < looksPerRow && heldMs < ownRowMs) return;
    const row = { pid: process.pid, atMs: rowBeganMs, heldMs, memoryBytes: process.memoryUsage.rss() };
    appendFileSync(file, `${JSON.stringify(row)}\n`);
    [heldMs, looks, rowBeganMs] = [0, 0, Date.now()];
  }, lookMs).unref();
}
