/**
 * Finds standbys that are off the clients' segment (SPEC X12). A dead holder answers no proof, but its standbys have asked for the
 * address all the time. One that got no answers while another did is on another segment.
 */
import type { IpAddress } from "../flow/address.ts";
import { questionsMin } from "../node/claim.ts";
import type { World } from "../remap/world.ts";
import { claimAt } from "./claim-reports.ts";
import type { Guarded } from "./guarded.ts";

/** The standbys don't report a holder's death at the same moment. */
const skewMs = 3_000;

export class SegmentMemory {
  /** For each address: when each standby last had an answer, monotonic milliseconds. */
  #answeredMs: ReadonlyMap<IpAddress, ReadonlyMap<string, number>> = new Map();

  /** Call it with all guarded addresses. */
  note(all: readonly Guarded[], world: World, nowMs: number): void {
    const timesOf = ({ address, standbys }: Guarded): Map<string, number> => {
      const timeAt = (instance: string): number =>
        claimAt(instance, address, world)?.rival === undefined ? this.#lastMs(address, instance) : nowMs;
      return new Map(standbys.map(({ instance }) => [instance, timeAt(instance)]));
    };
    this.#answeredMs = new Map(all.filter(({ isOnLan }) => isOnLan).map((one) => [one.address, timesOf(one)]));
  }

  isOffSegment(address: IpAddress, instance: string, world: World): boolean {
    if ((claimAt(instance, address, world)?.unanswered ?? 0) < questionsMin) return false;
    const newestMs = Math.max(...(this.#answeredMs.get(address)?.values() ?? []));
    return newestMs > this.#lastMs(address, instance) + skewMs;
  }

  #lastMs(address: IpAddress, instance: string): number {
    return this.#answeredMs.get(address)?.get(instance) ?? Number.NEGATIVE_INFINITY;
  }
}
