/** The global `mutation`, through which mutated code chooses between an original value and a mutated one. */

const choicesPerCheck = 10_000;

export function processorMs(): number {
  const { user, system } = process.cpuUsage();
  return (user + system) / 1_000;
}

export class Switches {
  active: number | undefined;
  /** The mutants that would have changed a value. A test can't notice any other. */
  reached = new Set<number>();
  /** An endless loop that passes the active mutant ends at this processor time, which saves a new worker. */
  deadlineMs = Number.POSITIVE_INFINITY;
  left: unknown;
  right: unknown;
  #choices = 0;

  /** Keeps operands, so that the code evaluates them only once. */
  hold(left: unknown, right?: unknown): void {
    this.left = left;
    this.right = right;
  }

  choose(mutant: number, original: unknown, mutated: unknown): unknown {
    if (this.active === undefined && original !== mutated) this.reached.add(mutant);
    if (mutant !== this.active) return original;
    if (++this.#choices % choicesPerCheck === 0 && processorMs() > this.deadlineMs) throw new Error("endless loop");
    return mutated;
  }
}
