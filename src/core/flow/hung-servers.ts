/** Judges which connections wait for a server that reads nothing. Remaps and floating addresses both use it. */
import type { Signs } from "./signs.ts";

export interface HungLimits {
  /** A server hangs if data waits for this long. */
  readonly hungMs: number;
  /** `port`: only if the server at that port serves no other connection meanwhile. */
  readonly scope: "port" | "connection";
}

/** The verdict leads to a cut, which must come within the 4 s of SPEC Z10. */
export const floatingLimits: HungLimits = { hungMs: 1_900, scope: "port" };
export const remapLimits: HungLimits = { hungMs: 2_500, scope: "connection" };

/** So much unread data is a stream that the server may be holding back. A request is smaller. */
const backlogBytes = 32_768;
/** A server that was seen to read such a stream slowly may pause for this long. */
const throttledMs = 30_000;

type Reading = Pick<Signs, "id" | "port" | "unreadBytes" | "unsentBytes" | "isServed" | "sentAgoMs">;

interface Wait {
  readonly sinceMs: number;
  readonly hasBacklog: boolean;
  readonly isThrottled: boolean;
  /** When the client last sent a packet. */
  readonly sentMs: number;
}

interface Moment {
  readonly nowMs: number;
  /** A proxy stops reading while the same client, or the one to which it relays, reads slowly. */
  readonly hasSlowReader: boolean;
}

export class HungServers {
  readonly limits: HungLimits;
  #waits: ReadonlyMap<Signs["id"], Wait> = new Map();
  #servedMs: ReadonlyMap<number, number> = new Map();

  constructor(limits: HungLimits = floatingLimits) {
    this.limits = limits;
  }

  /**
   * Takes successive samples of the same connections. Returns those with unread data whose server hangs.
   * @param movedMs leave out the clients that have sent nothing since then. Without baton they would get no reset either, and
   * they may be waiting in the queue of a healthy server.
   */
  judge<Each extends Reading>(
    sample: readonly Each[],
    nowMs: number,
    movedMs: number = Number.NEGATIVE_INFINITY,
  ): Each[] {
    const { hungMs, scope } = this.limits;
    const waits = new Map<Signs["id"], Wait>();
    const servedMs = new Map<number, number>();
    const hung = [...Map.groupBy(sample, ({ port }) => port)].flatMap(([port, all]) => {
      if (port === undefined) return [];
      const lastMs = all.some(({ isServed }) => isServed) ? nowMs : (this.#servedMs.get(port) ?? nowMs);
      servedMs.set(port, lastMs);
      const moment = { nowMs, hasSlowReader: all.some(({ unsentBytes }) => unsentBytes > 0) };
      const blamed: Each[] = [];
      let isAnyOverdue = false;
      for (const each of all.filter(({ unreadBytes }) => unreadBytes > 0)) {
        const wait = extend(this.#waits.get(each.id), each, moment);
        waits.set(each.id, wait);
        if (wait.sentMs < movedMs) continue;
        const isOverdue = nowMs - wait.sinceMs >= Math.max(hungMs, wait.isThrottled ? throttledMs : 0);
        isAnyOverdue ||= isOverdue;
        if (isOverdue || scope === "port") blamed.push(each);
      }
      return scope === "connection" || (isAnyOverdue && nowMs - lastMs >= hungMs) ? blamed : [];
    });
    this.#waits = waits;
    this.#servedMs = servedMs;
    return hung;
  }
}

function extend(wait: Wait | undefined, now: Reading, { nowMs, hasSlowReader }: Moment): Wait {
  const hasBacklog = now.unreadBytes >= backlogBytes;
  const { sentAgoMs = Number.POSITIVE_INFINITY } = now;
  const sentMs = Math.max(wait?.sentMs ?? Number.NEGATIVE_INFINITY, nowMs - sentAgoMs);
  const isExcused = now.isServed || now.unsentBytes > 0 || (hasBacklog && hasSlowReader);
  const sinceMs = wait !== undefined && !isExcused ? wait.sinceMs : nowMs;
  const isThrottled = hasBacklog && wait !== undefined && (wait.isThrottled || (wait.hasBacklog && now.isServed));
  return { sinceMs, hasBacklog, isThrottled, sentMs };
}
