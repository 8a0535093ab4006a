/** Ends connections and UDP flows of floating addresses, with or without a running agent. */
import { familyOf, type IpAddress } from "../core/flow/address.ts";
import { type CutContext, type CutOutcome, cutTcp } from "../host/connections/cut.ts";
import { floatingTable } from "../host/dataplane/floating/layout.ts";
import { udpSet } from "../host/dataplane/floating/sets.ts";
import { Nftables } from "../host/kernel/nftables/nftables.ts";
import type { Connections } from "./census.ts";
import { udpElement } from "./tables.ts";

/**
 * Resets the TCP connections. A UDP flow reaches the holder with its next datagram.
 * @param chosen any part of what a census has listed
 * @throws KernelError, or Error with nft's message
 */
export async function cutConnections(
  chosen: ReadonlyMap<IpAddress, Connections>,
  context: CutContext,
): Promise<CutOutcome> {
  using nftables = new Nftables();
  for (const [address, { udp }] of chosen) {
    if (udp.length === 0) continue;
    const set = `${floatingTable(familyOf(address))} ${udpSet} { ${udp.map(udpElement).join(", ")} }`;
    // A flow may have expired meanwhile, and deleting a missing element fails.
    nftables.apply(`add element ${set}\ndelete element ${set}\n`);
  }
  return await cutTcp(chosen, context);
}
