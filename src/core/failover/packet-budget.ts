/**
 * Limits the ARP and neighbour discovery that a host sends on each device (SPEC X14). A switch with ARP inspection counts the
 * packets of each second, so the limit holds for any second and not only on average.
 */

export const defaultProbesPerSecond = 10;

/** How many packets of the limit each kind of probe leaves to the more urgent kinds. */
export const probeReserves = { failover: 0, announcement: 1, ordinary: 2 } as const;
export type ProbeKind = keyof typeof probeReserves;

const windowMs = 1_000;

export class PacketBudget {
  readonly perSecond: number;
  readonly #nowMs: () => number;
  /** The packets of the last second, oldest first. */
  #sent: { readonly device: number; readonly atMs: number }[] = [];

  /** @param perSecond may be infinite */
  constructor(perSecond: number, monotonicMs: () => number) {
    this.perSecond = perSecond;
    this.#nowMs = monotonicMs;
  }

  /** Calls `send` if the packets fit into the budget of the device with this index. Returns whether they did. */
  spend(
    device: number,
    { packets = 1, reserve = 0 }: { packets?: number; reserve?: number },
    send: () => void,
  ): boolean {
    const sinceMs = this.#nowMs() - windowMs;
    this.#sent = this.#sent.filter(({ atMs }) => atMs > sinceMs);
    if (this.#sent.filter((one) => one.device === device).length + packets + reserve > this.perSecond) return false;
    send();
    // The time after sending counts, because the process may have paused meanwhile.
    const packet = { device, atMs: this.#nowMs() };
    if (Number.isFinite(this.perSecond)) this.#sent.push(...Array.from({ length: packets }, () => packet));
    return true;
  }
}

/** All parts of an agent share these. */
export interface LanBudgets {
  readonly probes: PacketBudget;
  readonly announcements: PacketBudget;
}

export interface LanRates {
  readonly probesPerSecond?: number | undefined;
  readonly announcementsPerSecond?: number | undefined;
}

export function lanBudgets(rates: LanRates, monotonicMs: () => number): LanBudgets {
  return {
    probes: new PacketBudget(rates.probesPerSecond ?? defaultProbesPerSecond, monotonicMs),
    announcements: new PacketBudget(rates.announcementsPerSecond ?? Number.POSITIVE_INFINITY, monotonicMs),
  };
}
