/**
 * The public addresses with their remaps, found by address, by instance and by link. Each change costs time in the number
 * of remaps of that address alone.
 */
import type { IpAddress } from "../../flow/address.ts";
import type { Reservation } from "../../inventory/inventory.ts";
import type { LinkId } from "../../node/state.ts";
import {
  type Chain,
  holderOf,
  instancesOf,
  linksInUse,
  reservationsOf,
  stayingAt,
} from "../../remap/address-remaps.ts";
import type { RemapState } from "../../remap/record.ts";

interface Entry {
  chain: Chain;
  readonly reserved: readonly Reservation[];
  readonly instances: ReadonlySet<string>;
  readonly links: readonly LinkId[];
}

export class AddressIndex {
  readonly #entries = new Map<IpAddress, Entry>();
  readonly #byInstance = new Map<string, Set<IpAddress>>();
  /** Number of addresses that use each link. */
  readonly #links = new Map<LinkId, number>();

  get usedLinks(): ReadonlySet<LinkId> {
    return new Set(this.#links.keys());
  }

  get(address: IpAddress): Chain | undefined {
    return this.#entries.get(address)?.chain;
  }

  /** `own`: all remaps of the address that are remembered. */
  set(chain: Chain, own: readonly RemapState[]): void {
    const { address } = chain.base;
    // Deleting a key and adding it again would make a large map slower each time.
    this.#release(address);
    const reserved = reservationsOf(chain, own);
    const instances = new Set([...instancesOf(chain), ...reserved.map(({ instance }) => instance)]);
    const links = linksInUse(chain, own);
    this.#entries.set(address, { chain, reserved, instances, links });
    for (const instance of instances) {
      const addresses = this.#byInstance.get(instance);
      if (addresses === undefined) this.#byInstance.set(instance, new Set([address]));
      else addresses.add(address);
    }
    for (const link of links) this.#links.set(link, (this.#links.get(link) ?? 0) + 1);
  }

  /** For a chain that differs from the present one only in what the leader has observed of its remaps. */
  replace(chain: Chain): void {
    const entry = this.#entries.get(chain.base.address);
    if (entry !== undefined) entry.chain = chain;
  }

  delete(address: IpAddress): void {
    this.#release(address);
    this.#entries.delete(address);
  }

  /** Removes the address from the indexes by instance and by link. */
  #release(address: IpAddress): void {
    const entry = this.#entries.get(address);
    if (entry === undefined) return;
    for (const instance of entry.instances) {
      const addresses = this.#byInstance.get(instance);
      addresses?.delete(address);
      if (addresses?.size === 0) this.#byInstance.delete(instance);
    }
    for (const link of entry.links) {
      const count = (this.#links.get(link) ?? 0) - 1;
      if (count > 0) this.#links.set(link, count);
      else this.#links.delete(link);
    }
  }

  /** Addresses that the instance may hold, is to hold, or may own flows of. */
  chainsAt(instance: string): readonly Chain[] {
    const chains = Array.from(this.#byInstance.get(instance) ?? [], (address) => this.get(address));
    return chains.filter((chain) => chain !== undefined);
  }

  /** Addresses that are mapped to the instance, wholly or with some ports. */
  heldBy(instance: string): readonly IpAddress[] {
    return this.chainsAt(instance)
      .filter((chain) => holderOf(chain).instance === instance || stayingAt(chain, instance) !== undefined)
      .map(({ base }) => base.address);
  }

  /** Private addresses of the instance that are taken. */
  reservedAt(instance: string): readonly Reservation[] {
    const addresses = [...(this.#byInstance.get(instance) ?? [])];
    const reserved = addresses.flatMap((address) => this.#entries.get(address)?.reserved ?? []);
    return reserved.filter((reservation) => reservation.instance === instance);
  }
}
