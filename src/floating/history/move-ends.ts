/** Turns the ends of the connections that this host had when an address left into observations for the history. */

import { endCountsOf, noEnds, sumOfEnds } from "../../core/api/end-counts.ts";
import { type AddressFamily, familyOf, type IpAddress } from "../../core/flow/address.ts";
import type { EndWatch, SeenEnds } from "../../host/connections/end-watch.ts";
import type { Tally } from "../counting/tally.ts";
import type { Observation } from "./moves.ts";

/** The last count of each address that has left this host. */
type Draining = ReadonlyMap<IpAddress, Pick<Tally, "tcp" | "first">>;

export class MoveEnds {
  readonly #watch: Pick<EndWatch, "add" | "read" | "forget">;
  /** What the history has of each watched address. */
  readonly #noted = new Map<IpAddress, SeenEnds>();

  constructor(watch: Pick<EndWatch, "add" | "read" | "forget">) {
    this.#watch = watch;
  }

  /** Returns the new ends. The watch of an address ends with its last TCP connection, or when it returns. */
  collect(draining: Draining): Observation[] {
    const families = new Set<AddressFamily>();
    const over: IpAddress[] = [];
    const observations = [...this.#noted].flatMap(([address, noted]): Observation[] => {
      // A family's first address reads the kernel for the others too.
      const seen = this.#watch.read(address, !families.has(familyOf(address))) ?? { ...noted, isUndecided: false };
      families.add(familyOf(address));
      const added = endCountsOf((kind) => seen.counts[kind] - noted.counts[kind]);
      const stopped = seen.stopped - noted.stopped;
      const tcp = draining.get(address)?.tcp;
      const isWatched = tcp !== undefined && (tcp > 0 || seen.isUndecided);
      this.#noted.set(address, seen);
      if (!isWatched) over.push(address);
      return isWatched && sumOfEnds(added) + stopped === 0
        ? []
        : [{ kind: "ended", address, added, stopped, isWatched }];
    });
    for (const address of over) this.#noted.delete(address);
    if (over.length > 0) this.#watch.forget(...over);
    return observations;
  }

  /** Begins to watch the addresses that have just left. */
  begin(draining: Draining): Observation[] {
    return [...draining].flatMap(([address, { tcp, first }]): Observation[] => {
      if (tcp === 0 || this.#noted.has(address)) return [];
      this.#watch.add(address, first);
      this.#noted.set(address, { counts: noEnds, stopped: 0, isUndecided: false });
      return [{ kind: "ended", address, added: noEnds, stopped: 0, isWatched: true }];
    });
  }
}
