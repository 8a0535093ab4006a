/** Reads the kernel's connections of a local address in small steps: first conntrack entries, then TCP sockets. */
import type { IpAddress } from "../../../core/flow/address.ts";
import type { NetlinkSocket } from "../netlink/netlink.ts";
import { streamTcpSocketHeads } from "../sockets/sock-diag.ts";
import { streamConntrack } from "./conntrack.ts";
import type { PackedConntrackRows } from "./conntrack-row.ts";

export type ListingChunk =
  | { readonly kind: "connections"; readonly rows: PackedConntrackRows }
  /** The fixed parts of sock_diag's answers, one after the other. */
  | { readonly kind: "sockets"; readonly heads: Uint8Array<ArrayBuffer> };

export interface ListingSockets {
  readonly conntrack: NetlinkSocket;
  readonly diag: NetlinkSocket;
}

/** Number of sockets per chunk, which take the main thread less than a millisecond. */
const socketsPerChunk = 128;

/** Without `local` it lists the connections of all addresses. @throws KernelError */
export function* listingChunks({ conntrack, diag }: ListingSockets, local?: IpAddress): Generator<ListingChunk> {
  for (const rows of streamConntrack(conntrack, local && { localAddress: local }))
    yield { kind: "connections", rows: rows.packed };
  for (const heads of streamTcpSocketHeads(diag, local, socketsPerChunk)) yield { kind: "sockets", heads };
}
