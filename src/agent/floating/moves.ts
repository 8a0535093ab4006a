/** Finds the moves of floating addresses to this host in successive looks at the holders. Pure. */
import type { IpAddress } from "../../core/flow/address.ts";

export interface Holders {
  readonly address: IpAddress;
  readonly holdsHere: boolean;
  /** The peers that report that they hold the address. */
  readonly peers: readonly IpAddress[];
}

export interface ObservedMove {
  readonly address: IpAddress;
  /** The peer that held the address last; undefined if none is known. */
  readonly from: IpAddress | undefined;
}

export class Moves {
  readonly #last = new Map<IpAddress, { readonly holdsHere: boolean; readonly peer: IpAddress | undefined }>();

  keepOnly(addresses: Pick<ReadonlySet<IpAddress>, "has">): void {
    for (const address of this.#last.keys()) if (!addresses.has(address)) this.#last.delete(address);
  }

  /** The first look at an address shows no move: the host may have held it before the agent started. */
  look({ address, holdsHere, peers }: Holders): ObservedMove | undefined {
    const before = this.#last.get(address);
    // During a move two peers may hold the address. The one that is new keeps it.
    const from = peers.find((peer) => peer !== before?.peer) ?? before?.peer;
    this.#last.set(address, { holdsHere, peer: holdsHere && peers.length === 0 ? undefined : from });
    return holdsHere && before?.holdsHere === false ? { address, from } : undefined;
  }
}
