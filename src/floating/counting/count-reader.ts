/** Gives a command the counts of this host. It reuses only large counts, so "free" always rests on a complete listing of its own. */
import type { IpAddress } from "../../core/flow/address.ts";
import type { FloatingAddress } from "../../host/dataplane/floating/layout.ts";
import { countTcpSockets } from "../../host/kernel/sockets/socket-count.ts";
import type { Clock } from "../../runtime/clock.ts";
import { ProcessorBudget } from "../../runtime/processor-budget.ts";
import type { FloatingKernelReader } from "../kernel-reader.ts";
import { manyConnections } from "../schedule.ts";
import { CountPace } from "./count-pace.ts";
import { type Count, type Counts, CountsFile, sumOf } from "./counts-file.ts";

export interface Reading {
  readonly counts: Counts;
  /** The addresses that this call has listed. The other counts may be some seconds old. */
  readonly listed: readonly IpAddress[];
}

export class CountReader {
  readonly #file: CountsFile;
  readonly #pace: CountPace;
  #own: Counts = new Map();

  constructor(directory: { readonly stateDirectory: string }, clock: Clock) {
    this.#file = new CountsFile(directory);
    this.#pace = new CountPace(new ProcessorBudget(clock));
  }

  read(
    kernelReader: Pick<FloatingKernelReader, "count" | "isResting">,
    addresses: readonly FloatingAddress[],
  ): Reading {
    // The agent is idle for a resting address, whatever sockets remain.
    const ofAgent = partOf(
      this.#file.read(),
      addresses.filter((entry) => !kernelReader.isResting(entry)),
    );
    const earlier = partOf(new Map([...(this.#pace.isAffordable() ? [] : this.#own), ...ofAgent]), addresses);
    const known: Counts = sumOf(earlier) >= manyConnections && !haveEnded(earlier) ? earlier : new Map();
    const unknown = addresses.filter(({ address }) => !known.has(address));
    const listed = this.#pace.measure(() => kernelReader.count(unknown));
    this.#own = new Map([...this.#own, ...listed].filter(([address]) => !ofAgent.has(address)));
    return { counts: partOf(new Map([...known, ...listed]), addresses), listed: [...listed.keys()] };
  }
}

/** Returns the counts of these addresses, in their order. */
function partOf(counts: Counts, addresses: readonly FloatingAddress[]): Counts {
  return new Map(
    addresses.flatMap(({ address }): [IpAddress, Count][] => {
      const count = counts.get(address);
      return count === undefined ? [] : [[address, count]];
    }),
  );
}

/** The whole host has fewer than half of the counted sockets, as after a cut. */
function haveEnded(counts: Counts): boolean {
  const counted = [...counts.values()].reduce((sum, { sockets }) => sum + sockets, 0);
  return (countTcpSockets() ?? counted) < counted / 2;
}
