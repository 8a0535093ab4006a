/**
 * Reads the flows in the kernel's sets of a link. Nothing else shows what an earlier run of the agent has added and
 * what the kernel has learnt from packets. The sets are read only to compare them with a snapshot.
 */
import { flowOfElement } from "../../dataplane/agent/flow-sets.ts";
import { setName, tableName } from "../../dataplane/nft/names.ts";
import type { IpAddress } from "../../flow/address.ts";
import type { FlowKey } from "../../flow/flow.ts";
import { NetlinkSocket, netlinkFamily } from "../../kernel/netlink/netlink.ts";
import { streamSetKeys } from "../../kernel/nftables/set-elements.ts";
import type { LinkId } from "../../node/state.ts";
import { eachInSlices } from "../../runtime/slices.ts";

const sliceMs = 4;
const entriesPerLook = 64;
/** Learnt UDP flows are left out, because they expire by themselves. */
const sets = [
  ["follow", "tcp"],
  ["learnt", "tcp"],
  ["udp", "udp"],
] as const;
const table = tableName.split(" ").at(-1) ?? tableName;

/**
 * Reads in slices, between which other tasks run.
 * @throws KernelError ENOENT if the link is no longer followed
 */
export async function visitEntries(
  link: LinkId,
  address: IpAddress,
  visit: (key: FlowKey) => void,
  signal: AbortSignal,
): Promise<void> {
  using socket = new NetlinkSocket(netlinkFamily.netfilter);
  for (const [kind, protocol] of sets) {
    const visitElement = (element: Uint8Array) => {
      const key = flowOfElement(address, protocol, element);
      if (key !== undefined) visit(key);
    };
    const keys = streamSetKeys(socket, table, setName.ofLink(kind, link));
    await eachInSlices(keys, visitElement, { sliceMs, itemsPerLook: entriesPerLook, signal });
  }
}
