/**
 * Reads the flows in the kernel's sets of a link. Nothing else shows what an earlier run of the agent has added and
 * what the kernel has learnt from packets.
 */

import type { IpAddress } from "../../core/flow/address.ts";
import type { FlowKey } from "../../core/flow/flow.ts";
import { type Port, sortedPorts } from "../../core/flow/port.ts";
import type { LinkId } from "../../core/node/state.ts";
import { flowOfElement } from "../../host/dataplane/agent/flow-sets.ts";
import { portOfElement } from "../../host/dataplane/agent/untracked-ports.ts";
import { setName } from "../../host/dataplane/nft/names.ts";
import { eachInSlices } from "../../runtime/slices.ts";
import type { PooledSets } from "../kernel/pooled-sets.ts";

type Kernel = Pick<PooledSets, "listFlows">;

const sliceMs = 4;
const entriesPerLook = 64;
/** Learnt UDP flows are left out, because they expire by themselves. */
const sets = [
  ["follow", "tcp"],
  ["learnt", "tcp"],
  ["udp", "udp"],
] as const;

/**
 * Reads in slices, between which other tasks run.
 * @throws KernelError ENOENT if the link is no longer followed
 */
export async function visitEntries(
  kernel: Kernel,
  link: LinkId,
  address: IpAddress,
  visit: (key: FlowKey) => void,
  signal: AbortSignal,
): Promise<void> {
  for (const [kind, protocol] of sets)
    await visitSet(await kernel.listFlows(setName.ofLink(kind, link)), { address, protocol }, visit, signal);
}

/** The same for the UDP flows in which this owner has sent within the idle time. */
export async function visitSent(
  kernel: Kernel,
  link: LinkId,
  address: IpAddress,
  visit: (key: FlowKey) => void,
  signal?: AbortSignal,
): Promise<void> {
  await visitSet(await kernel.listFlows(setName.ofLink("udp_sent", link)), { address, protocol: "udp" }, visit, signal);
}

async function visitSet(
  keys: Iterable<Uint8Array>,
  { address, protocol }: Pick<FlowKey, "address" | "protocol">,
  visit: (key: FlowKey) => void,
  signal: AbortSignal | undefined,
): Promise<void> {
  signal?.throwIfAborted();
  const visitElement = (element: Uint8Array) => {
    const key = flowOfElement(address, protocol, element);
    if (key !== undefined) visit(key);
  };
  await eachInSlices(keys, visitElement, { sliceMs, itemsPerLook: entriesPerLook, ...(signal && { signal }) });
}

/** None if another program has just removed the set. */
export function untrackedPorts(kernel: Pick<PooledSets, "keysOf">, own: IpAddress): readonly Port[] {
  return sortedPorts(kernel.keysOf(setName.ofAddress("untracked", own)).flatMap((key) => portOfElement(key) ?? []));
}
