/** Reads from the kernel how long the TCP connections of an address have been idle (sock_diag, tcp_info). */
import { readFileSync } from "node:fs";
import { familyOf, type IpAddress } from "../../../core/flow/address.ts";
import type { NetlinkSocket } from "../netlink/netlink.ts";
import type { ConnectionState } from "./sock-diag.ts";
import {
  activityRequest,
  decodeActivity,
  localAddressMatcher,
  sockDiagMessage,
  type TcpActivity,
} from "./sock-diag-codec.ts";

/** States in which the peer may still send. */
const receivingStates: readonly ConnectionState[] = ["ESTABLISHED", "FIN_WAIT1", "FIN_WAIT2", "CLOSE_WAIT"];

/** Synchronous: about 3 ms for 1,000 sockets of this network namespace. */
export function listTcpActivity(netlink: NetlinkSocket, local: IpAddress): TcpActivity[] {
  return [...streamTcpActivity(netlink, local)].filter((activity) => activity !== undefined);
}

/** Yields undefined for the sockets of other addresses. `netlink` must not be used otherwise until the generator ends. */
function* streamTcpActivity(netlink: NetlinkSocket, local: IpAddress): Generator<TcpActivity | undefined> {
  const isLocal = localAddressMatcher(local);
  const families = familyOf(local) === 6 ? ([6] as const) : ([4, 6] as const);
  for (const family of families) {
    const request = activityRequest(family, receivingStates);
    for (const { payload } of netlink.stream(sockDiagMessage.byFamily, request, "list the activity of TCP sockets"))
      yield isLocal(payload) ? decodeActivity(payload) : undefined;
  }
}

/**
 * Number of TCP sockets in this network namespace that are not in TIME_WAIT; undefined if the kernel does not report
 * it.
 */
export function countTcpSockets(): number | undefined {
  const lines = ["sockstat", "sockstat6"].map((name) => readCounts(`/proc/self/net/${name}`));
  if (lines.every((count) => count === undefined)) return undefined;
  return lines.reduce<number>((sum, count) => sum + (count ?? 0), 0);
}

function readCounts(path: string): number | undefined {
  try {
    const inUse = /^TCP6?: inuse (\d+)/m.exec(readFileSync(path, "utf8"))?.[1];
    return inUse === undefined ? undefined : Number(inUse);
  } catch {
    return undefined;
  }
}
