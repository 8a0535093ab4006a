/**
 * The public addresses with their remaps, found by address, by instance and by link. Each change costs time in the number
 * of remaps of that address alone.
 */

import type { IpAddress } from "../../core/flow/address.ts";
import type { Reservation } from "../../core/inventory/inventory.ts";
import type { LinkId } from "../../core/node/state.ts";
import {
  type AddressRemaps,
  holderOf,
  instancesOf,
  linksInUse,
  reservationsOf,
  stayingAt,
} from "../../core/remap/address-remaps.ts";
import { hasEnded } from "../../core/remap/phase.ts";
import type { RemapState } from "../../core/remap/record.ts";

interface Entry {
  addressRemaps: AddressRemaps;
  readonly reserved: readonly Reservation[];
  readonly instances: ReadonlySet<string>;
  readonly links: readonly LinkId[];
}

export class AddressIndex {
  readonly #entries = new Map<IpAddress, Entry>();
  readonly #byInstance = new Map<string, Set<IpAddress>>();
  /** Of these, the addresses with an open remap. */
  readonly #movingByInstance = new Map<string, Set<IpAddress>>();
  /** Number of addresses that use each link. */
  readonly #links = new Map<LinkId, number>();

  usesLink(link: LinkId): boolean {
    return this.#links.has(link);
  }

  get(address: IpAddress): AddressRemaps | undefined {
    return this.#entries.get(address)?.addressRemaps;
  }

  /** `own`: all remaps of the address that are remembered. */
  set(addressRemaps: AddressRemaps, own: readonly RemapState[]): void {
    const { address } = addressRemaps.base;
    // Deleting a key and adding it again would make a large map slower each time.
    this.#release(address);
    const reserved = reservationsOf(addressRemaps, own);
    const instances = new Set([...instancesOf(addressRemaps), ...reserved.map(({ instance }) => instance)]);
    const links = linksInUse(addressRemaps, own);
    this.#entries.set(address, { addressRemaps, reserved, instances, links });
    const isMoving = own.some(({ record }) => !hasEnded(record));
    for (const index of isMoving ? [this.#byInstance, this.#movingByInstance] : [this.#byInstance])
      for (const instance of instances) index.set(instance, (index.get(instance) ?? new Set<IpAddress>()).add(address));
    for (const link of links) this.#links.set(link, (this.#links.get(link) ?? 0) + 1);
  }

  /** For remaps that differ from the present ones only in what the leader has observed of them. */
  replace(addressRemaps: AddressRemaps): void {
    const entry = this.#entries.get(addressRemaps.base.address);
    if (entry !== undefined) entry.addressRemaps = addressRemaps;
  }

  delete(address: IpAddress): void {
    this.#release(address);
    this.#entries.delete(address);
  }

  /** Removes the address from the indexes by instance and by link. */
  #release(address: IpAddress): void {
    const entry = this.#entries.get(address);
    if (entry === undefined) return;
    for (const index of [this.#byInstance, this.#movingByInstance])
      for (const instance of entry.instances) {
        const addresses = index.get(instance);
        addresses?.delete(address);
        if (addresses?.size === 0) index.delete(instance);
      }
    for (const link of entry.links) {
      const count = (this.#links.get(link) ?? 0) - 1;
      if (count > 0) this.#links.set(link, count);
      else this.#links.delete(link);
    }
  }

  /** The reverse of {@link addressesAt}. */
  instancesAt(address: IpAddress): Iterable<string> {
    return this.#entries.get(address)?.instances ?? [];
  }

  /** Addresses that the instance may hold, is to hold, or may own flows of. */
  addressesAt(instance: string): readonly AddressRemaps[] {
    const addresses = Array.from(this.#byInstance.get(instance) ?? [], (address) => this.get(address));
    return addresses.filter((addressRemaps) => addressRemaps !== undefined);
  }

  /** Those of {@link addressesAt} that have an open remap. */
  movingAt(instance: string): ReadonlySet<IpAddress> {
    return this.#movingByInstance.get(instance) ?? new Set();
  }

  /** Addresses that are mapped to the instance, wholly or with some ports. */
  heldBy(instance: string): readonly IpAddress[] {
    return this.addressesAt(instance)
      .filter(
        (addressRemaps) =>
          holderOf(addressRemaps).instance === instance || stayingAt(addressRemaps, instance) !== undefined,
      )
      .map(({ base }) => base.address);
  }

  /** Private addresses of the instance that are taken. */
  reservedAt(instance: string): readonly Reservation[] {
    const addresses = [...(this.#byInstance.get(instance) ?? [])];
    const reserved = addresses.flatMap((address) => this.#entries.get(address)?.reserved ?? []);
    return reserved.filter((reservation) => reservation.instance === instance);
  }
}
