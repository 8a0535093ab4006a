/** Presents what a kernel reader has listed as flows. Pure. */
import type { IpAddress } from "../../core/flow/address.ts";
import type { Flow, FlowKey } from "../../core/flow/flow.ts";
import { flowStateOfConntrack, flowStateOfSocket } from "../../core/flow/observe.ts";
import type { Connections, UdpFlow } from "../kernel-reader.ts";

/** A flow without times, because the kernel does not say when a connection has opened. */
export type HostFlow = Pick<Flow, "key" | "state">;

export function udpKey({ address, client, clientPort, port }: UdpFlow): FlowKey {
  return { address, protocol: "udp", peer: client, peerPort: clientPort, port };
}

export function* flowsOf(address: IpAddress, { sockets, translated, udp }: Connections): Generator<HostFlow> {
  for (const { remote: peer, remotePort: peerPort, localPort: port, state } of sockets)
    yield { key: { address, protocol: "tcp", peer, peerPort, port }, state: flowStateOfSocket(state) ?? "open" };
  for (const record of translated) {
    const inbound = record.original.destination === address ? record.original : record.reply;
    const { source: peer, sourcePort: peerPort, destinationPort: port } = inbound;
    yield { key: { address, protocol: "tcp", peer, peerPort, port }, state: flowStateOfConntrack(record) ?? "open" };
  }
  for (const flow of udp) yield { key: udpKey(flow), state: "open" };
}
