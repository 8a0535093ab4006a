/**
 * Decides when an accepted remap begins to prepare. Pure.
 *
 * If hundreds of remaps ran together, the messages of each switch would wait behind those of all others. So a few run up to
 * their switch, and the others wait in the order of their arrival. The time limits of a remap begin when it is admitted.
 */
import { hasReached, isPending } from "../../core/remap/phase.ts";
import type { RemapRecord } from "../../core/remap/record.ts";

/** Maximum number of remaps that have a place. */
export const placesMax = 4;
/** After this time a remap continues without its place, so that one that waits for a slow node delays no others. */
export const placeMs = 250;

export class RemapAdmission {
  readonly #waiting = new Set<string>();
  /** When each remap with a place was admitted. */
  readonly #placedAtMs = new Map<string, number>();

  enqueue(id: string): void {
    this.#waiting.add(id);
  }

  isWaiting(id: string): boolean {
    return this.#waiting.has(id);
  }

  /** Takes note of a remap's new step. */
  note(record: RemapRecord): void {
    const { id, phase } = record;
    if (phase.kind !== "preparing") this.#waiting.delete(id);
    const needsPlace = phase.kind === "switching" ? !hasReached(phase, "barrier") : isPending(record);
    if (!needsPlace) this.#placedAtMs.delete(id);
  }

  /** Admits the next remap and returns its id; undefined if none waits or no place is free. */
  admit(nowMs: number): string | undefined {
    const [next] = this.#waiting;
    if (next === undefined) return undefined;
    for (const [id, atMs] of this.#placedAtMs) if (nowMs - atMs >= placeMs) this.#placedAtMs.delete(id);
    if (this.#placedAtMs.size >= placesMax) return undefined;
    this.#waiting.delete(next);
    this.#placedAtMs.set(next, nowMs);
    return next;
  }
}
