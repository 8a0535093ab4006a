/** Judges which servers read nothing from any of their clients. Pure. */
import type { Signs } from "./signs.ts";

/** A server hangs if data waits for this long while it serves nobody. */
export const hungMs = 1_900;
/** So much unread data is a stream that the server may be holding back. A request is smaller. */
const backlogBytes = 32_768;
/** A server that was seen to read such a stream slowly may pause for this long. */
const throttledMs = 30_000;

type Reading = Pick<Signs, "id" | "port" | "unreadBytes" | "unsentBytes" | "isServed">;

interface Wait {
  readonly sinceMs: number;
  readonly hasBacklog: boolean;
  readonly isThrottled: boolean;
}

export class HungServers {
  #waits: ReadonlyMap<Signs["id"], Wait> = new Map();
  #servedMs: ReadonlyMap<number, number> = new Map();

  /** Takes all connections of an address. Returns those with unread data whose server hangs. */
  judge<Each extends Reading>(sample: readonly Each[], nowMs: number): Each[] {
    const [waits, servedMs] = [new Map<Signs["id"], Wait>(), new Map<number, number>()];
    const hung = [...Map.groupBy(sample, ({ port }) => port)].flatMap(([port, all]) => {
      if (port === undefined) return [];
      const lastMs = all.some(({ isServed }) => isServed) ? nowMs : (this.#servedMs.get(port) ?? nowMs);
      servedMs.set(port, lastMs);
      // A proxy stops reading while the same client, or the one to which it relays, reads slowly.
      const hasSlowReader = all.some(({ unsentBytes }) => unsentBytes > 0);
      const unread = all.filter(({ unreadBytes }) => unreadBytes > 0);
      let isOverdue = false;
      for (const each of unread) {
        const wait = extend(this.#waits.get(each.id), each, hasSlowReader, nowMs);
        waits.set(each.id, wait);
        isOverdue ||= nowMs - wait.sinceMs >= (wait.isThrottled ? throttledMs : hungMs);
      }
      return isOverdue && nowMs - lastMs >= hungMs ? unread : [];
    });
    this.#waits = waits;
    this.#servedMs = servedMs;
    return hung;
  }
}

function extend(wait: Wait | undefined, now: Reading, hasSlowReader: boolean, nowMs: number): Wait {
  const hasBacklog = now.unreadBytes >= backlogBytes;
  if (wait === undefined) return { sinceMs: nowMs, hasBacklog, isThrottled: false };
  const isExcused = now.isServed || now.unsentBytes > 0 || (hasBacklog && hasSlowReader);
  return {
    sinceMs: isExcused ? nowMs : wait.sinceMs,
    hasBacklog,
    isThrottled: hasBacklog && (wait.isThrottled || (wait.hasBacklog && now.isServed)),
  };
}
