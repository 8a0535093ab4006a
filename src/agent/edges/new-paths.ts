/** The addresses without gateways whose old connections now pass another instance. */

import type { AgentState } from "../../core/node/state.ts";
import type { NewPath } from "../../host/connections/firewall-keep-alives.ts";
import type { KernelConnections } from "../../host/connections/kernel-connections.ts";
import { servedAddress } from "../drain/served-addresses.ts";

/** The end of the guard counts as a change, because the guard has dropped the resets of clients that were gone. */
export function newPaths(state: AgentState, kernel: KernelConnections): NewPath[] {
  return state.addresses.flatMap((address): NewPath[] => {
    const { egress, onHost, packetSize, cut, returning, guarded = false } = address;
    const hasGateways = onHost === undefined && packetSize === undefined;
    if (hasGateways || egress.kind !== "channel" || cut || returning) return [];
    const served = servedAddress(address, state);
    const sockets: NewPath["sockets"] = () => kernel.socketTest(served);
    const translated: NewPath["translated"] = () => kernel.translated(served);
    return [{ own: address.private, key: `${address.generation} ${egress.link} ${guarded}`, sockets, translated }];
  });
}
