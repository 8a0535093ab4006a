/** Messages between the listing thread and the main thread. */
import type { IpAddress } from "../../flow/address.ts";
import type { PackedConntrackRows } from "./conntrack-row.ts";

export interface ListingStart {
  /** Number of chunks that the main thread has taken, over all listings. The listing thread waits for it to change. */
  readonly taken: Int32Array<SharedArrayBuffer>;
}

/** Requests a listing of the connections with this local address, or of all. */
export interface ListingOrder {
  readonly local: IpAddress | undefined;
}

export type ListingChunk =
  | { readonly kind: "connections"; readonly rows: PackedConntrackRows }
  /** The fixed parts of sock_diag's answers, one after the other. */
  | { readonly kind: "sockets"; readonly heads: Uint8Array<ArrayBuffer> }
  | { readonly kind: "end" }
  | { readonly kind: "failed"; readonly operation: string; readonly errno: string; readonly detail: string };

/** Maximum number of chunks that the main thread has not taken yet: some hundred kilobytes. */
export const chunksAheadMax = 32;
/** Number of sockets per chunk, which take the main thread less than a millisecond. */
export const socketsPerChunk = 128;
