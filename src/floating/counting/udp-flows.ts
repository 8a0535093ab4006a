/** Reads and fills the set in which the rules keep the UDP flows of floating addresses. */

import { type AddressFamily, familyOf, type IpAddress } from "../../core/flow/address.ts";
import type { FlowKey } from "../../core/flow/flow.ts";
import type { SetChange } from "../../host/dataplane/agent/flow-sets.ts";
import { floatingTable } from "../../host/dataplane/floating/layout.ts";
import { udpSet } from "../../host/dataplane/floating/sets.ts";
import { KernelError } from "../../host/kernel/kernel-error.ts";
import type { NetlinkSocket } from "../../host/kernel/netlink/netlink.ts";
import { flowKeys } from "../../host/kernel/nftables/flow-keys.ts";
import { absentFrom, commit, SetFull, transactionsOf } from "../../host/kernel/nftables/set-changes.ts";
import { streamSetKeys } from "../../host/kernel/nftables/set-elements.ts";
import { TableWatch } from "../../host/kernel/nftables/table-watch.ts";
import { addressFromRaw } from "../../host/kernel/routing/rtnetlink.ts";

export interface UdpFlow {
  readonly address: IpAddress;
  readonly client: IpAddress;
  readonly clientPort: number;
  readonly port: number;
}

/** Decodes a key of the set of UDP flows. */
export function udpFlowOf(family: AddressFamily, key: Uint8Array): UdpFlow | undefined {
  // Each field of a key takes a multiple of four bytes.
  const size = family === 4 ? 4 : 16;
  const [address, client] = [0, size].map((at) => addressFromRaw(key.subarray(at, at + size)));
  const portAt = (at: number): number => ((key[at] ?? 0) << 8) | (key[at + 1] ?? 0);
  return address && client && { address, client, clientPort: portAt(2 * size), port: portAt(2 * size + 4) };
}

export function hasUdpFlow(netfilter: NetlinkSocket, key: FlowKey): boolean {
  return absentFrom(netfilter, floatingTable(familyOf(key.address)), udpSet, [key], flowKeys).length === 0;
}

/** Flows that the set has keep their time. Those for which it has no room are left out. @throws KernelError */
export function addUdpFlows(
  netfilter: NetlinkSocket,
  family: AddressFamily,
  keys: readonly FlowKey[],
  times: Pick<SetChange, "timeoutSeconds" | "expiresSeconds">,
): void {
  const table = floatingTable(family);
  const flows = absentFrom(netfilter, table, udpSet, keys, flowKeys);
  try {
    for (const transaction of transactionsOf(
      [{ action: "add", set: udpSet, flows, ...times }],
      () => [table],
      flowKeys,
    ))
      TableWatch.own(() => commit(netfilter, transaction));
  } catch (error) {
    if (!(error instanceof SetFull || isMissing(error))) throw error;
  }
}

export const isMissing = (error: unknown): boolean => error instanceof KernelError && error.errno === "ENOENT";

/** None if the kernel lacks the set. */
export function* streamUdpFlows(netfilter: NetlinkSocket, family: AddressFamily): Generator<UdpFlow> {
  try {
    for (const key of streamSetKeys(netfilter, floatingTable(family), udpSet)) {
      const flow = udpFlowOf(family, key);
      if (flow !== undefined) yield flow;
    }
  } catch (error) {
    if (!isMissing(error)) throw error;
  }
}
