/**
 * Which instance forwards the flows of which owner, as reported by the forwarders. If two instances report the same
 * owner, the later report counts.
 */
import type { IpAddress } from "../core/flow/address.ts";
import type { Forward } from "../core/flow/events.ts";

export class Forwarders {
  /** Address → owner → forwarder. */
  readonly #addresses = new Map<IpAddress, Map<string, string>>();

  /** Replaces the previous report of this instance. */
  set(instance: string, forwards: readonly Forward[]): void {
    for (const [address, forwarders] of this.#addresses) {
      for (const [owner, forwarder] of forwarders) if (forwarder === instance) forwarders.delete(owner);
      if (forwarders.size === 0) this.#addresses.delete(address);
    }
    for (const { address, owner } of forwards) {
      const forwarders = this.#addresses.get(address) ?? new Map<string, string>();
      this.#addresses.set(address, forwarders.set(owner, instance));
    }
  }

  /** The forwarder for each owner whose flows at this address are forwarded. Undefined: none are. */
  at(address: IpAddress): ReadonlyMap<string, string> | undefined {
    return this.#addresses.get(address);
  }

  via(address: IpAddress, owner: string): string | undefined {
    return this.#addresses.get(address)?.get(owner);
  }
}
