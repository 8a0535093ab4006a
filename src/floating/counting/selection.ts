/** Collects the wanted connections of one floating address. */
import type { FlowKey } from "../../core/flow/flow.ts";
import type { ConntrackRecord, Tuple } from "../../core/flow/observe.ts";
import type { FloatingAddress } from "../../host/dataplane/floating/layout.ts";
import type { TcpSocket } from "../../host/kernel/sockets/sock-diag-codec.ts";
import type { SocketRow } from "../../host/kernel/sockets/socket-row.ts";
import type { UdpFlow } from "./udp-flows.ts";
import type { ConnectionVisitor } from "./walk.ts";

export type FlowTest = (key: FlowKey, kind: "sockets" | "translated" | "udp") => boolean;

export class Selection implements ConnectionVisitor {
  readonly entry: FloatingAddress;
  readonly sockets: TcpSocket[] = [];
  readonly translated: ConntrackRecord[] = [];
  readonly udp: UdpFlow[] = [];
  readonly #isWanted: FlowTest;

  constructor(entry: FloatingAddress, isWanted: FlowTest) {
    this.entry = entry;
    this.#isWanted = isWanted;
  }

  onSocket(row: SocketRow): void {
    const { local: address, remote: peer, remotePort: peerPort, localPort: port } = row;
    if (this.#isWanted({ address, protocol: "tcp", peer, peerPort, port }, "sockets"))
      this.sockets.push(row.toSocket());
  }

  onTranslated(record: ConntrackRecord, inbound: Tuple): void {
    const { destination: address, source: peer, sourcePort: peerPort, destinationPort: port } = inbound;
    if (this.#isWanted({ address, protocol: "tcp", peer, peerPort, port }, "translated")) this.translated.push(record);
  }

  onUdp(flow: UdpFlow): void {
    const { address, client: peer, clientPort: peerPort, port } = flow;
    if (this.#isWanted({ address, protocol: "udp", peer, peerPort, port }, "udp")) this.udp.push(flow);
  }
}
