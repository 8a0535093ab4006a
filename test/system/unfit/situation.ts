/** What a row of the table of drains consists of. */
import type { Cause } from "../../../src/core/api/cause.ts";
import type { Scene } from "./scene.ts";
import type { Service, Step } from "./site.ts";

/** The columns: a pair's command, a cluster's command, and `baton/client`. */
export const drainWays = ["pair", "cluster", "library"] as const;
export type DrainWay = (typeof drainWays)[number];

interface Situation {
  readonly name: string;
  /** Default: HTTP at port 80. */
  readonly service?: Service;
  /** It exists only in a pair, or only where each instance is a control host. */
  readonly needs?: "pair" | "control";
  /** Starts the servers. Default: the service runs on both hosts. */
  serve?(scene: Scene): Promise<unknown>;
  /** Runs when the servers listen. */
  prepare?(scene: Scene): Promise<unknown>;
}

export interface Healthy extends Situation {
  /** The soak has the other ways. */
  readonly inCi: DrainWay | undefined;
  /** No client comes before the source is off. */
  readonly isIdle?: true;
  /** What the drain must say. */
  readonly says?: RegExp;
}

export interface Refusal {
  /** As the library names it. */
  readonly cause: Cause;
  readonly says: RegExp;
}

export interface Broken extends Situation {
  /** The soak has the other cells. */
  readonly inCi: readonly [DrainWay, Step] | undefined;
  /** For each step that the fault must stop. */
  readonly refusals: Partial<Record<Step, Refusal>>;
  /** Only real clients show the fault, after the move. */
  readonly isHidden?: true;
  /** Breaks the host that the step relies on: the target of a drain, or the resuming source. Disposing the result mends it. */
  harm(scene: Scene, host: string): Promise<AsyncDisposable>;
}
