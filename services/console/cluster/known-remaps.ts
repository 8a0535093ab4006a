/** The newest state and the curve of each remap that the console has heard of. */
import type { Clock } from "../../../src/runtime/clock.ts";
import type { Board } from "../board.ts";
import { isEnded, isNoOlder, merged, type Sample, samplesOf } from "../model/curve.ts";
import type { RemapRow } from "../model/tables.ts";

/** Remaps that have ended stay, because they correct the list of addresses until that is read again. */
const endedMax = 500;

interface Known {
  readonly remap: RemapRow;
  readonly curve: readonly Sample[];
}

export class KnownRemaps {
  readonly #board: Board;
  readonly #clock: Clock;
  readonly #onPhase: () => void;
  readonly #known = new Map<string, Known>();
  readonly #ended = new Set<string>();

  /** `onPhase` is called when a remap begins or changes its phase. */
  constructor(board: Board, clock: Clock, onPhase: () => void) {
    this.#board = board;
    this.#clock = clock;
    this.#onPhase = onPhase;
  }

  open(): readonly RemapRow[] {
    return [...this.#known.values()].map(({ remap }) => remap).filter((remap) => !isEnded(remap));
  }

  phaseOf(id: string): RemapRow["phase"] | undefined {
    return this.#known.get(id)?.remap.phase;
  }

  curveOf(id: string): readonly Sample[] {
    return this.#known.get(id)?.curve ?? [];
  }

  /** `isCurrent`: the state is newer than all earlier ones of its phase, whatever its counters say. */
  take({ samples = [], ...remap }: RemapRow, isCurrent = false): void {
    const known = this.#known.get(remap.id);
    const isSamePhase = known?.remap.phase === remap.phase;
    if (known !== undefined && !isNoOlder(remap, known.remap) && !(isCurrent && isSamePhase)) return;
    const ofLeader = samples.map(({ atMs, remaining, newAtTarget }): Sample => [atMs, remaining, newAtTarget]);
    const curve = merged(known?.curve ?? [], [...ofLeader, ...samplesOf(remap, this.#clock.nowMs())]);
    this.#known.set(remap.id, { remap, curve });
    this.#board.set("remaps", remap.id, remap);
    if (isEnded(remap)) this.#ended.add(remap.id);
    const [oldest] = this.#ended;
    if (oldest !== undefined && this.#ended.size > endedMax) this.forget(oldest);
    if (!isSamePhase && (known !== undefined || !isEnded(remap))) this.#onPhase();
  }

  forget(id: string): void {
    this.#known.delete(id);
    this.#ended.delete(id);
    this.#board.set("remaps", id, null);
  }
}
