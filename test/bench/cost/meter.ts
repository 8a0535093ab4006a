/**
 * Compares network paths by processor time.
 *
 * One pinned thread is client and server, in different namespaces. Over veth devices the kernel delivers a packet within the
 * sender's system call. So the thread's processor time contains the whole path, and no waiting for a processor. The paths take
 * turns in short rounds, in a new order each time.
 */
import { Actor } from "../../system/kernel/actor.ts";
import type { LoadName, Path } from "./loads.ts";
import type { MeterCalls } from "./meter.script.ts";
import { type Cost, costOf } from "./rounds.ts";

export class Meter implements AsyncDisposable {
  readonly #actor: Actor<MeterCalls>;
  readonly #baseline: string;

  private constructor(actor: Actor<MeterCalls>, baseline: string) {
    this.#actor = actor;
    this.#baseline = baseline;
  }

  /** Opens a TCP connection and a UDP flow on each path. They stay open, so the caller may change the network under them. */
  static async start(baseline: Path, others: readonly Path[]): Promise<Meter> {
    await using onFailure = new AsyncDisposableStack();
    const actor = onFailure.use(
      await Actor.start<MeterCalls>({ name: baseline.client }, "../../bench/cost/meter.script.ts"),
    );
    await actor.call("open", [baseline, ...others]);
    onFailure.move();
    return new Meter(actor, baseline.name);
  }

  /** Returns the cost of a path by its name. */
  async measure(load: LoadName, rounds: number): Promise<(path: string) => Cost> {
    const timesNs = await this.#actor.call("measure", load, rounds);
    return (path) => costOf(timesNs.get(path) ?? [], timesNs.get(this.#baseline) ?? []);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#actor[Symbol.asyncDispose]();
  }
}
