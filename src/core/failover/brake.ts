/** Stops failovers when many holders fail at once. The cause is then more likely in the network or in a check. */

export interface BrakeLimits {
  readonly hostsMax: number;
  readonly withinMs: number;
}

export const defaultBrake: BrakeLimits = { hostsMax: 2, withinMs: 60_000 };

export class Brake {
  readonly #limits: BrakeLimits;
  /** When an address last failed over from each holder. */
  readonly #leftAtMs = new Map<string, number>();

  constructor(limits: BrakeLimits) {
    this.#limits = limits;
  }

  noteFailover(holder: string, nowMs: number): void {
    this.#leftAtMs.set(holder, nowMs);
  }

  /** The failed holders that block all failovers, sorted; empty if failovers are allowed. `failing`: those that fail now. */
  heldBy(failing: readonly string[], nowMs: number): readonly string[] {
    const { hostsMax, withinMs } = this.#limits;
    for (const [holder, atMs] of this.#leftAtMs) if (nowMs - atMs >= withinMs) this.#leftAtMs.delete(holder);
    const hosts = new Set([...failing, ...this.#leftAtMs.keys()]);
    return failing.length > 0 && hosts.size > hostsMax ? [...hosts].sort() : [];
  }
}
