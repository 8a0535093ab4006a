/** Which flows of each address belong to a shard, by the newest layout that any message has named (SPEC K3, K5). */
import type { IpAddress } from "../core/flow/address.ts";
import type { FlowKey } from "../core/flow/flow.ts";
import { slotOf } from "../core/flow/key-digest.ts";
import { type AddressPlace, belongsTo, type ShardPart } from "../core/flow/layout.ts";

export class ShardPlaces {
  readonly #places = new Map<IpAddress, ShardPart>();

  /** Undefined: the address has the default layout, and all of its flows belong to the shard. */
  of(address: IpAddress): ShardPart | undefined {
    return this.#places.get(address);
  }

  *all(): Generator<AddressPlace> {
    for (const [address, place] of this.#places) yield { address, ...place };
  }

  /** Ignores a place that is not newer than the known one. */
  take({ address, ...place }: AddressPlace): void {
    if (place.generation > this.#generationOf(address)) this.#places.set(address, place);
  }

  belongsElsewhere(key: FlowKey): boolean {
    const place = this.#places.get(key.address);
    return place !== undefined && !belongsTo(place, slotOf(key));
  }

  /** No message has named a newer place for this address. */
  isNewest({ address, generation }: AddressPlace): boolean {
    return generation >= this.#generationOf(address);
  }

  #generationOf(address: IpAddress): number {
    return this.#places.get(address)?.generation ?? 0;
  }
}
