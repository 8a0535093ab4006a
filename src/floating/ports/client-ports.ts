/** Finds the listeners at which clients of floating addresses arrive, among those that matter only with clients. */
import type { IpAddress } from "../../core/flow/address.ts";
import type { FlowKey } from "../../core/flow/flow.ts";
import { flowStateOfConntrack } from "../../core/flow/observe.ts";
import type { Port } from "../../core/flow/port.ts";
import { ArrivalCount } from "../../core/serving/arrivals.ts";
import type { Arrivals } from "../../core/serving/server-ports.ts";
import type { HostListener } from "../../host/connections/listeners.ts";
import { conntrackUsage, openConntrack, streamConntrack } from "../../host/kernel/conntrack/conntrack.ts";
import { scanTcpSockets } from "../../host/kernel/sockets/socket-scan.ts";
import { atOnce } from "../../runtime/slices.ts";
import type { FloatingKernelReader } from "../kernel-reader.ts";

type Add = (kind: keyof Arrivals, flow: FlowKey) => void;

/** These steps read about 100,000 tracking entries in 0.2 s. They are a random sample of a larger table. */
const trackingStepsMax = 800;
/** More flows of one port change no decision. */
const flowsPerPortMax = 64;

/**
 * Reads the sockets, baton's UDP flows and the host's connection tracking.
 * @param watched what `watchArrivals` has returned
 */
export function findClientPorts(
  kernelReader: FloatingKernelReader,
  listeners: ReadonlyMap<IpAddress, readonly HostListener[]>,
  watched: readonly FlowKey[] = [],
): ReadonlyMap<IpAddress, readonly Port[]> {
  const all = [...listeners.values()].flat();
  const numbers = new Set(all.map(({ port }) => port));
  const counts = new Map(Array.from(listeners, ([address, own]) => [address, new ArrivalCount(own)]));
  // Several sources may have the same flow.
  const peers = new Map<string, Set<string>>();
  const add: Add = (kind, { address, protocol, port, peer, peerPort }) => {
    if (!numbers.has(port) || peer === address) return;
    const [key, end] = [`${address} ${protocol} ${port}`, `${peer} ${peerPort}`];
    const known = peers.get(key) ?? new Set();
    if (known.size >= flowsPerPortMax || known.has(end)) return;
    peers.set(key, known.add(end));
    counts.get(address)?.add(kind, protocol, port, peerPort);
  };
  if (all.some(({ protocol }) => protocol === "tcp")) addSockets(numbers, add);
  // These flows have no direction. In IPv6, the host's own programs send from a floating address too.
  if (all.some(({ protocol }) => protocol === "udp"))
    for (const { address, port, client, clientPort } of kernelReader.udpFlows(4))
      add("open", { address, protocol: "udp", port, peer: client, peerPort: clientPort });
  if (all.length > 0 && conntrackUsage()?.count) addTracked(add);
  for (const flow of watched) add(flow.protocol === "udp" ? "open" : "ended", flow);
  return new Map(Array.from(counts, ([address, { ports }]) => [address, ports]));
}

function addSockets(ports: ReadonlySet<number>, add: Add): void {
  const scan = scanTcpSockets({ states: ["ESTABLISHED", "TIME_WAIT"] }, (row) => {
    if (!ports.has(row.localPort)) return;
    const { local: address, localPort: port, remote: peer, remotePort: peerPort } = row;
    add(row.state === "ESTABLISHED" ? "open" : "ended", { address, protocol: "tcp", port, peer, peerPort });
  });
  atOnce(scan);
}

function addTracked(add: Add): void {
  using netfilter = openConntrack();
  let steps = 0;
  for (const records of streamConntrack(netfilter)) {
    for (const record of records) {
      const { destination: address, destinationPort: port, source: peer, sourcePort: peerPort } = record.original;
      const flow = { address, protocol: record.protocol, port, peer, peerPort };
      if (record.tcpState === "TIME_WAIT") add("ended", flow);
      else if (flowStateOfConntrack(record) === "open") add("open", flow);
    }
    if (++steps >= trackingStepsMax) return;
  }
}
