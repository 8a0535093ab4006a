/** Reads from the kernel how long the connections of some addresses have been idle. */
import type { IpAddress } from "../../core/flow/address.ts";
import { isExternal } from "../../core/flow/observe.ts";
import type { SilenceSample } from "../../core/flow/silence.ts";
import type { SocketRow } from "../kernel/sockets/socket-row.ts";
import { scanTcpSockets } from "../kernel/sockets/socket-scan.ts";
import { flowScopeOf, type ServedAddress } from "./served-address.ts";

/** States in which the peer may still send. */
const states = ["ESTABLISHED", "FIN_WAIT1", "FIN_WAIT2", "CLOSE_WAIT"] as const;

/** Those with an external peer, by private address. Synchronous: about 3 ms for 1,000 sockets of this network namespace. */
export function externalActivity(
  addresses: readonly ServedAddress[],
): ReadonlyMap<IpAddress, readonly SilenceSample[]> {
  const watched = new Map(addresses.map((address) => [address.private, { address, flowScope: flowScopeOf(address) }]));
  const samples = new Map(addresses.map((address): [IpAddress, SilenceSample[]] => [address.private, []]));
  const take = (row: SocketRow): void => {
    const own = watched.get(row.local);
    if (own !== undefined && isExternal(row.remote, own.address, own.flowScope))
      samples.get(row.local)?.push({ flow: row.cookie, idleMs: row.idleMs });
  };
  Array.from(scanTcpSockets({ states, withInfo: true }, take));
  return samples;
}
