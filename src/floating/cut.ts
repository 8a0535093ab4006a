/** Ends connections and UDP flows of floating addresses, with or without a running agent. */
import { familyOf, type IpAddress } from "../core/flow/address.ts";
import { isTranslatedByIpvs } from "../core/flow/observe.ts";
import { type CutContext, type CutOutcome, cutTcp } from "../host/connections/cut.ts";
import { floatingTable } from "../host/dataplane/floating/layout.ts";
import { udpSet } from "../host/dataplane/floating/sets.ts";
import { conntrackUsage, openConntrack, setConntrackMark } from "../host/kernel/conntrack/conntrack.ts";
import { Nftables } from "../host/kernel/nftables/nftables.ts";
import { TableWatch } from "../host/kernel/nftables/table-watch.ts";
import { eachInSlices } from "../runtime/slices.ts";
import { udpKey } from "./drain/flows.ts";
import { disown } from "./ipvs/takeover.ts";
import { type Connections, FloatingKernelReader, type UdpFlow } from "./kernel-reader.ts";
import { udpElement } from "./tables.ts";

const flowsPerTransaction = 1_000;

/**
 * Resets the TCP connections. A UDP flow reaches the holder with its next datagram.
 * @param chosen any part of what a kernel reader has listed
 * @throws KernelError, or Error with nft's message
 */
export async function cutConnections(
  chosen: ReadonlyMap<IpAddress, Connections>,
  context: CutContext,
): Promise<CutOutcome> {
  const [outcome] = await Promise.all([cutTcp(chosen, context), endFlows(chosen, context)]);
  disownIpvs(chosen);
  return outcome;
}

/** IPVS keeps the entry of a connection whose ends have not answered. */
function disownIpvs(chosen: ReadonlyMap<IpAddress, Connections>): void {
  for (const [address, { translated }] of chosen) {
    const ofIpvs = translated.filter(isTranslatedByIpvs).map(({ original }) => original);
    if (ofIpvs.length === 0) continue;
    using kernelReader = new FloatingKernelReader();
    if (kernelReader.keysIn(familyOf(address), "ipvs_listed") !== undefined) disown(address, ofIpvs);
  }
}

async function endFlows(chosen: ReadonlyMap<IpAddress, Connections>, { clock, signal }: CutContext): Promise<void> {
  await announceCut(chosen, { clock, signal });
  using nftables = new Nftables();
  const apply = (commands: string): void => void TableWatch.own(() => nftables.apply(commands));
  await eachInSlices(transactions(chosen), apply, { sliceMs: 4, clock, signal });
}

/** Updates the flows' tracking entries without changing them. The kernel's events tell a cluster's agent why they end. */
async function announceCut(chosen: ReadonlyMap<IpAddress, Connections>, { clock, signal }: CutContext): Promise<void> {
  if (!conntrackUsage()?.count) return;
  using conntrack = openConntrack();
  const touch = (flow: UdpFlow): void => {
    const { peer: source, peerPort: sourcePort, address: destination, port: destinationPort } = udpKey(flow);
    setConntrackMark(
      conntrack,
      { protocol: "udp", original: { source, sourcePort, destination, destinationPort } },
      0,
      0,
    );
  };
  for (const { udp } of chosen.values()) await eachInSlices(udp, touch, { sliceMs: 4, clock, signal });
}

function* transactions(chosen: ReadonlyMap<IpAddress, Connections>): Generator<string> {
  for (const [address, { udp }] of chosen)
    for (let start = 0; start < udp.length; start += flowsPerTransaction) {
      const elements = udp.slice(start, start + flowsPerTransaction).map(udpElement);
      const set = `${floatingTable(familyOf(address))} ${udpSet} { ${elements.join(", ")} }`;
      // A flow may have expired meanwhile, and deleting a missing element fails.
      yield `add element ${set}\ndelete element ${set}\n`;
    }
}
