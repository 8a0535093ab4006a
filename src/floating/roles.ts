/** This host's role for each floating address. Connections are counted only while they decide the role. */

import type { IpAddress } from "../core/flow/address.ts";
import { type FloatingAddress, familiesOf } from "../host/dataplane/floating/layout.ts";
import type { Role } from "../host/dataplane/floating/reports.ts";
import type { Clock } from "../runtime/clock.ts";
import { type Census, type Connections, countOf, type UdpFlow } from "./census.ts";
import { entryOf } from "./draining.ts";

type Kernel = Pick<Census, "holds" | "bypassed" | "connections" | "addressesIn">;

/** Time for the peers' reports after this host has taken an address. */
const settlingMs = 2_000;

export class Roles {
  readonly #census: Kernel;
  readonly #clock: Clock;
  readonly #addresses: () => readonly FloatingAddress[];
  readonly #isResting: (address: IpAddress) => boolean;
  /** Until the first count, the host may have connections of every address. */
  readonly #roles = new Map<IpAddress, Role>();
  readonly #changedMs = new Map<IpAddress, number>();
  #left: ReadonlyMap<IpAddress, Connections> = new Map();

  /** @param isResting such an address never drains */
  constructor(
    census: Kernel,
    addresses: () => readonly FloatingAddress[],
    clock: Clock,
    isResting = (_: IpAddress): boolean => false,
  ) {
    this.#clock = clock;
    this.#isResting = isResting;
    this.#census = census;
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

  /** Whether the next update would find a further such address. */
  hasNewBypass(): boolean {
    const addressed = this.#addresses().filter(
      ({ address }) => this.of(address) === "holder" && !this.isBypassed(address),
    );
    return this.#census.bypassed(addressed, "quick").length > 0;
  }

  /** This host has connections of the address, and their packets come through a peer. */
  isDraining(address: IpAddress): boolean {
    return this.of(address) === "draining" || this.left(address) > 0;
  }

  /** As of the last count. Undefined if they were not counted, as at the host to which clients send. */
  connections(address: IpAddress): Connections | undefined {
    return this.#left.get(address);
  }

  /** Connections and flows of an address that this host does not hold. */
  left(address: IpAddress): number {
    const left = this.#left.get(address);
    return left === undefined ? 0 : countOf(left);
  }

  /** As of the last count. */
  get udpFlows(): UdpFlow[] {
    return [...this.#left.values()].flatMap(({ udp }) => udp);
  }

  /**
   * Returns the addresses whose role has changed.
   * @param mayHaveHeld the host's addresses have changed, so it may have held an address for a moment
   */
  update(mayHaveHeld: boolean): IpAddress[] {
    const addresses = this.#addresses();
    for (const address of this.#roles.keys())
      if (entryOf(address, addresses) === undefined)
        for (const map of [this.#roles, this.#changedMs]) map.delete(address);
    const held = new Set(addresses.filter(({ address }) => this.#census.holds(address)));
    const followed = addresses.filter(({ address }) => !this.#isResting(address));
    const doubtful = followed.filter((each) => !held.has(each) && (mayHaveHeld || this.of(each.address) !== "idle"));
    doubtful.push(
      ...this.#census.bypassed(
        followed.filter((each) => held.has(each)),
        "quick",
      ),
    );
    const left = this.#census.connections(doubtful);
    // Another program has just removed the rules, so this count may lack the UDP flows. The last one restores them.
    if (familiesOf(doubtful).some((family) => this.#census.addressesIn(family, "strays") === undefined)) return [];
    this.#left = left;
    return addresses.flatMap((each) => {
      const { address } = each;
      const role = held.has(each) ? "holder" : this.left(address) > 0 ? "draining" : "idle";
      const isSame = this.#roles.get(address) === role;
      this.#roles.set(address, role);
      if (!isSame) this.#changedMs.set(address, this.#clock.monotonicMs());
      return isSame ? [] : [address];
    });
  }
}
