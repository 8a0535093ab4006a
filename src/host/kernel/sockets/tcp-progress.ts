/** Reads from the kernel how far the TCP connections of an address have come (sock_diag, tcp_info). */
import { familyOf, type IpAddress } from "../../../core/flow/address.ts";
import type { SocketProgress } from "../../../core/flow/progress.ts";
import { concatBytes } from "../netlink/attributes.ts";
import type { NetlinkSocket } from "../netlink/netlink.ts";
import type { ConnectionState } from "./sock-diag.ts";
import {
  activityRequest,
  decodeProgress,
  localAddressFilter,
  sockDiagMessage,
  type TcpSocket,
} from "./sock-diag-codec.ts";

/** Without handshakes, because scans leave them unanswered. */
export const progressStates: readonly ConnectionState[] = [
  "ESTABLISHED",
  "FIN_WAIT1",
  "FIN_WAIT2",
  "CLOSE_WAIT",
  "LAST_ACK",
  "CLOSING",
];

/**
 * Yields the sockets in the order of the kernel's hash table, so the first ones are a random sample that stays the same.
 * `netlink` must not be used otherwise until the generator ends.
 */
export function* streamTcpProgress(netlink: NetlinkSocket, local: IpAddress): Generator<TcpSocket & SocketProgress> {
  for (const family of familyOf(local) === 6 ? ([6] as const) : ([4, 6] as const)) {
    const request = concatBytes([activityRequest(family, progressStates), localAddressFilter(local)]);
    for (const { payload } of netlink.stream(sockDiagMessage.byFamily, request, "list the progress of TCP sockets")) {
      const socket = decodeProgress(payload);
      if (socket !== undefined) yield socket;
    }
  }
}
