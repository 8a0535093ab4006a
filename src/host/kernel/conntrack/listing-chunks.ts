/** Reads the kernel's connections of a local address in small steps: first conntrack entries, then TCP sockets. */

import type { IpAddress } from "../../../core/flow/address.ts";
import { PackedSockets } from "../sockets/socket-list.ts";
import { scanTcpSockets } from "../sockets/socket-scan.ts";
import { openConntrack, streamConntrack } from "./conntrack.ts";
import type { ConntrackFilter, MaskedMark } from "./conntrack-request.ts";
import type { PackedConntrackRows } from "./conntrack-row.ts";

export type ListingChunk =
  | { readonly kind: "connections"; readonly rows: PackedConntrackRows }
  /** The fixed parts of sock_diag's answers, one after the other. */
  | { readonly kind: "sockets"; readonly heads: Uint8Array<ArrayBuffer> };

/**
 * With `local` it leaves out the entries that say no more than their socket. Without, it lists everything of all addresses.
 * @throws KernelError
 */
export function* listingChunks(local?: IpAddress, notableMark?: MaskedMark): Generator<ListingChunk> {
  using conntrack = openConntrack();
  for (const rows of streamConntrack(conntrack, entryFilter(local, notableMark)))
    yield { kind: "connections", rows: rows.packed };
  yield* socketChunks(local);
}

export function entryFilter(local?: IpAddress, notableMark?: MaskedMark): ConntrackFilter {
  return local === undefined ? {} : { localAddress: local, notable: "beyond-sockets", notableMark };
}

export function* socketChunks(local?: IpAddress): Generator<ListingChunk> {
  let sockets = new PackedSockets();
  const takeChunks = (): ListingChunk[] => {
    const { pages } = sockets;
    sockets = new PackedSockets();
    return pages.map((heads) => ({ kind: "sockets", heads }));
  };
  for (const _ of scanTcpSockets(local === undefined ? {} : { localAddress: local }, (row) => sockets.add(row)))
    yield* takeChunks();
  yield* takeChunks();
}
