/**
 * A receipt is a sealed copy of the store's records about one address. Nodes keep receipts without reading them, and show
 * them to a leader whose store has lost writes (SPEC F12). The types are those of proto/baton/v1/node.proto.
 */

export interface Receipt {
  readonly address: string;
  readonly data: Uint8Array;
}

/** One message of receipts, in either direction. */
export interface Receipts {
  readonly receipts: readonly Receipt[];
  /** Says up to which write of the store the node's receipts are complete. Empty: as before. */
  readonly watermark: Uint8Array;
  /** The node forgets all earlier receipts, and their watermark. */
  readonly reset: boolean;
  /** Further messages follow. */
  readonly more: boolean;
}

/** Receipts that a leader owes a node. Each is made only when it is sent. */
export interface DueReceipts {
  readonly addresses: Iterable<string>;
  readonly read: (address: string) => Uint8Array;
  readonly watermark: Uint8Array;
  readonly reset: boolean;
}

export const noWatermark: Uint8Array = new Uint8Array();
export const partReceiptsMax = 500;
const partBytesMax = 1_048_576;
/** Receipts of addresses that were removed or have left stay until there are this many. */
const receiptsMax = 200_000;

/** Takes as many of the addresses as fit into one message, and removes them from the set. */
export function takeReceipts(addresses: Set<string>, read: (address: string) => Uint8Array): readonly Receipt[] {
  const receipts: Receipt[] = [];
  let bytes = 0;
  for (const address of addresses) {
    const data = read(address);
    addresses.delete(address);
    bytes += data.length;
    if (receipts.push({ address, data }) === partReceiptsMax || bytes >= partBytesMax) break;
  }
  return receipts;
}

/** The newest receipt of each address that a node was sent. */
export class ReceiptBook {
  readonly #receipts = new Map<string, Uint8Array>();
  #watermark = noWatermark;

  get watermark(): Uint8Array {
    return this.#watermark;
  }

  add({ receipts, watermark, reset }: Receipts): void {
    if (reset) this.#receipts.clear();
    if (reset || watermark.length > 0) this.#watermark = Uint8Array.from(watermark);
    for (const { address, data } of receipts) {
      this.#receipts.delete(address);
      // A copy: the data is a part of everything that was received with it.
      this.#receipts.set(address, Uint8Array.from(data));
    }
    if (this.#receipts.size <= receiptsMax) return;
    for (const oldest of this.#receipts.keys()) {
      this.#receipts.delete(oldest);
      if (this.#receipts.size === receiptsMax) return;
    }
  }

  /** The present receipts of these addresses, by default of all. The last message has the watermark. */
  parts(of: Iterable<string> = this.#receipts.keys()): Generator<Receipts> {
    const present = new Map<string, Uint8Array>();
    for (const address of of) {
      const data = this.#receipts.get(address);
      if (data !== undefined) present.set(address, data);
    }
    return partsOf(present, this.#watermark);
  }
}

function* partsOf(all: ReadonlyMap<string, Uint8Array>, watermark: Uint8Array): Generator<Receipts> {
  const left = new Set(all.keys());
  do {
    const receipts = takeReceipts(left, (address) => all.get(address) as Uint8Array);
    const more = left.size > 0;
    yield { receipts, watermark: more ? noWatermark : watermark, reset: false, more };
  } while (left.size > 0);
}
