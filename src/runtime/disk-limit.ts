/** The time limit of a write that tests a disk. A stalled disk returns no error, so only the time shows it. */
import { stalledDisk } from "../core/status/disk-trouble.ts";
import type { Clock } from "./clock.ts";

const tickMs = 500;
/** A step is overdue after 7 s. Ticks measure them, because a process that is paused or gets no processor time misses its ticks. */
const overdueTicks = 14;

/** Returns the trouble of the directory: the cause that `write` returns, or that a step of it is overdue. */
export async function limitWrite(
  clock: Clock,
  directory: string,
  write: (onProgress: () => void) => Promise<string | undefined>,
): Promise<string | undefined> {
  const overdue = Promise.withResolvers<string>();
  let ticks = 0;
  using _timer = clock.every(tickMs, () => {
    if (++ticks === overdueTicks) overdue.resolve(stalledDisk);
  });
  const onProgress = (): void => {
    ticks = 0;
  };
  const cause = await Promise.race([write(onProgress), overdue.promise]);
  return cause && `can't write to ${directory}: ${cause}`;
}
