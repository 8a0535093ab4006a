/**
 * Decides when an accepted remap begins to prepare. Pure.
 *
 * If hundreds of remaps ran together, the messages of each switch would wait behind those of all others. So a few run up to
 * their switch, and the others wait in the order of their arrival. Remaps from one host to another share a place, so that
 * they take their steps together. The time limits of a remap begin when it is admitted.
 */
import { hasReached, isPending } from "../../core/remap/phase.ts";
import type { RemapRecord } from "../../core/remap/record.ts";

/** Maximum number of pairs of hosts that have a place. */
export const placesMax = 4;
/** After this time a remap continues without its place, so that one that waits for a slow node delays no others. */
export const placeMs = 250;

export class RemapAdmission {
  /** The source and the target of each remap that waits. */
  readonly #waiting = new Map<string, string>();
  /** By source and target. */
  readonly #places = new Map<string, { readonly atMs: number; readonly remaps: Set<string> }>();

  enqueue(record: RemapRecord): void {
    this.#waiting.set(record.id, hostsOf(record));
  }

  isWaiting(id: string): boolean {
    return this.#waiting.has(id);
  }

  /** Takes note of a remap's new step. */
  note(record: RemapRecord): void {
    const { id, phase } = record;
    if (phase.kind !== "preparing") this.#waiting.delete(id);
    const needsPlace = phase.kind === "switching" ? !hasReached(phase, "barrier") : isPending(record);
    const remaps = this.#places.get(hostsOf(record))?.remaps;
    if (!needsPlace && remaps?.delete(id) && remaps.size === 0) this.#places.delete(hostsOf(record));
  }

  /** Admits the next remap and returns its id; undefined if none waits or no place is free. */
  admit(nowMs: number): string | undefined {
    if (this.#waiting.size === 0) return undefined;
    for (const [hosts, { atMs }] of this.#places) if (nowMs - atMs >= placeMs) this.#places.delete(hosts);
    for (const [id, hosts] of this.#waiting) {
      if (!this.#places.has(hosts) && this.#places.size >= placesMax) continue;
      const place = this.#places.get(hosts) ?? { atMs: nowMs, remaps: new Set<string>() };
      this.#places.set(hosts, place);
      place.remaps.add(id);
      this.#waiting.delete(id);
      return id;
    }
    return undefined;
  }
}

function hostsOf({ source, target }: RemapRecord): string {
  return `${source} ${target}`;
}
