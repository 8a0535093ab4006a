/** This host's role for each floating address. Connections are counted only while they decide the role. */

import type { IpAddress } from "../core/flow/address.ts";
import { type FloatingAddress, familiesOf } from "../host/dataplane/floating/layout.ts";
import type { Role } from "../host/dataplane/floating/reports.ts";
import type { Clock } from "../runtime/clock.ts";
import type { Tally } from "./counting/tally.ts";
import { entryOf } from "./draining.ts";
import type { FloatingKernelReader, UdpFlow } from "./kernel-reader.ts";

type Kernel = Pick<FloatingKernelReader, "holds" | "bypassed" | "counting" | "addressesIn">;

/** Time for the peers' reports after this host has taken an address. */
const settlingMs = 2_000;

/** The steps of a count that one update takes: about 30,000 sockets, or 30 ms. The agent sends its reports between two updates. */
const stepsPerUpdate = 128;

interface Count {
  readonly entries: readonly FloatingAddress[];
  readonly steps: Iterator<void, ReadonlyMap<IpAddress, Tally>>;
}

export class Roles {
  readonly #kernelReader: Kernel;
  readonly #clock: Clock;
  readonly #addresses: () => readonly FloatingAddress[];
  readonly #isResting: (address: IpAddress) => boolean;
  /** Until the first count, the host may have connections of every address. */
  readonly #roles = new Map<IpAddress, Role>();
  readonly #changedMs = new Map<IpAddress, number>();
  #left: ReadonlyMap<IpAddress, Tally> = new Map();
  /** The host may have held these addresses since their last count began. */
  readonly #unsure = new Set<IpAddress>();
  #count: Count | undefined;
  /** The monotonic time at which the last count began. */
  countedMs = 0;

  /** @param isResting whether baton follows no move of the address now. Such an address never drains. */
  constructor(
    kernelReader: Kernel,
    addresses: () => readonly FloatingAddress[],
    clock: Clock,
    isResting = (_: IpAddress): boolean => false,
  ) {
    this.#clock = clock;
    this.#isResting = isResting;
    this.#kernelReader = kernelReader;
    this.#addresses = addresses;
  }

  of(address: IpAddress): Role {
    return this.#roles.get(address) ?? (this.#isResting(address) ? "idle" : "draining");
  }

  /** Whether this host has held the address long enough to know its peers' roles. */
  hasSettled(address: IpAddress): boolean {
    return (
      this.of(address) === "holder" && this.#clock.monotonicMs() - (this.#changedMs.get(address) ?? 0) > settlingMs
    );
  }

  /** This host has the address, but clients send to a peer that has it too. */
  isBypassed(address: IpAddress): boolean {
    return this.of(address) === "holder" && this.#left.has(address);
  }

  /** Whether the next update would find a further address for which {@link isBypassed} holds. */
  hasNewBypass(): boolean {
    const addressed = this.#addresses().filter(
      ({ address }) => this.of(address) === "holder" && !this.isBypassed(address),
    );
    return this.#kernelReader.bypassed(addressed, "quick").length > 0;
  }

  /** This host has connections of the address, and their packets come through a peer. */
  isDraining(address: IpAddress): boolean {
    return this.of(address) === "draining" || this.left(address) > 0;
  }

  /** The address's connections at the last count. Undefined if they were not counted, as at the host to which clients send. */
  tally(address: IpAddress): Tally | undefined {
    return this.#left.get(address);
  }

  /** Connections and flows of an address that this host does not hold. */
  left(address: IpAddress): number {
    return this.#left.get(address)?.total ?? 0;
  }

  /** The next update continues a count, or begins one that can't wait. */
  get isCounting(): boolean {
    return this.#count !== undefined || this.#unsure.size > 0;
  }

  /** The address has left, and {@link left} does not know its connections yet. */
  isUncounted(address: IpAddress): boolean {
    return this.of(address) === "draining" && !this.#left.has(address);
  }

  /** The UDP flows of all addresses at the last count. */
  get udpFlows(): UdpFlow[] {
    return [...this.#left.values()].flatMap(({ udpFlows }) => udpFlows);
  }

  /**
   * Returns the addresses whose role has changed.
   * @param mayHaveHeld the host's addresses have changed, so it may have held an address for a moment
   * @param mayRecount also count the addresses that are known to have connections
   */
  update(mayHaveHeld: boolean, mayRecount = true): IpAddress[] {
    const addresses = this.#addresses();
    for (const address of this.#roles.keys())
      if (entryOf(address, addresses) === undefined)
        for (const map of [this.#roles, this.#changedMs]) map.delete(address);
    const held = new Set(addresses.filter(({ address }) => this.#kernelReader.holds(address)));
    const followed = addresses.filter(({ address }) => !this.#isResting(address));
    const hasMoved = addresses.some((each) => held.has(each) !== (this.of(each.address) === "holder"));
    if (hasMoved || this.#count?.entries.some((each) => !followed.includes(each))) this.stopCounting();
    if (mayHaveHeld) for (const { address } of followed) this.#unsure.add(address);
    const mayHaveConnections = (each: FloatingAddress): boolean =>
      this.of(each.address) !== "idle" ||
      this.#unsure.has(each.address) ||
      this.#count?.entries.includes(each) === true;
    const doubtful = [
      ...followed.filter((each) => !held.has(each) && mayHaveConnections(each)),
      ...this.#kernelReader.bypassed(
        followed.filter((each) => held.has(each)),
        "quick",
      ),
    ];
    const counted = this.#advance(doubtful.filter(({ address }) => mayRecount || this.left(address) === 0));
    // Another program has just removed the rules, so this count may lack the UDP flows. The previous count stays, because the agent
    // restores the flows from it.
    if (familiesOf(doubtful).some((family) => this.#kernelReader.addressesIn(family, "strays") === undefined)) {
      this.stopCounting();
      return [];
    }
    const left = new Map<IpAddress, Tally>();
    for (const each of doubtful) {
      const earlier = held.has(each) || this.left(each.address) > 0 ? this.#left.get(each.address) : undefined;
      const tally = counted?.get(each.address) ?? earlier;
      if (tally !== undefined) left.set(each.address, tally);
    }
    this.#left = left;
    return addresses.flatMap((each) => {
      const { address } = each;
      // Only a complete count makes a host idle.
      const awaitsCount = doubtful.includes(each) && !left.has(address) && this.of(address) !== "idle";
      const role = held.has(each) ? "holder" : awaitsCount || this.left(address) > 0 ? "draining" : "idle";
      const isSame = this.#roles.get(address) === role;
      this.#roles.set(address, role);
      if (!isSame) this.#changedMs.set(address, this.#clock.monotonicMs());
      return isSame ? [] : [address];
    });
  }

  /** Closes the sockets of a count that is under way. The next update begins it again. */
  stopCounting(): void {
    for (const { address } of this.#count?.entries ?? []) this.#unsure.add(address);
    this.#count?.steps.return?.();
    this.#count = undefined;
  }

  /** Continues the count, or begins one of these entries. Returns its result if it is complete. */
  #advance(entries: readonly FloatingAddress[]): ReadonlyMap<IpAddress, Tally> | undefined {
    if (this.#count === undefined) {
      this.#unsure.clear();
      this.countedMs = this.#clock.monotonicMs();
    }
    const count = this.#count ?? { entries, steps: this.#kernelReader.counting(entries) };
    // A step that throws ends the count.
    this.#count = undefined;
    for (let steps = 0; steps < stepsPerUpdate; steps++) {
      const step = count.steps.next();
      if (step.done === true) return step.value;
    }
    this.#count = count;
    return undefined;
  }
}
