/** Runs jobs side by side, as far as their demands fit into the processors. */
import { setTimeout as delay } from "node:timers/promises";
import { idleProcessors, processorTimes } from "../../src/runtime/processor-times.ts";
import { type Capacity, type Job, nextJob } from "./schedule.ts";

const lookMs = 8_000;
const idleProcessorsMin = 0.3;

/** If `run` rejects, no further job starts, and the result rejects when the others have ended. */
export async function runPool<J extends Job, Result>(
  jobs: readonly J[],
  capacity: Capacity,
  run: (job: J) => Promise<Result>,
): Promise<Result[]> {
  const { processors, share, jobsMax } = capacity;
  const results: Result[] = [];
  const waiting = new Set(jobs);
  const running = new Map<Job, Promise<unknown>>();
  let hasRoom = false;
  try {
    while (waiting.size + running.size > 0) {
      const mayStart = running.size < Math.min(jobsMax, hasRoom ? jobsMax : capacity.jobs);
      const job = mayStart ? nextJob([...waiting], [...running.keys()], processors, share) : undefined;
      if (job === undefined) hasRoom = await staysIdle(Promise.race(running.values()));
      else {
        waiting.delete(job);
        const ended = run(job).then((result) => {
          results.push(result);
          running.delete(job);
        });
        running.set(job, ended);
        hasRoom = false;
      }
    }
    return results;
  } finally {
    await Promise.allSettled(running.values());
  }
}

/** Reports whether the processors had room for some seconds. Returns false at once when `change` comes first. */
async function staysIdle(change: Promise<unknown>): Promise<boolean> {
  const before = processorTimes();
  const hasLasted = await Promise.race([delay(lookMs, true, { ref: false }), change.then(() => false)]);
  return hasLasted && idleProcessors(before, processorTimes(), lookMs) > idleProcessorsMin;
}
