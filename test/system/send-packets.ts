/**
 * Sends packets from the namespace in which it runs. The argument is a JSON array of TcpPacket (see packets.ts), or
 * `scan TO PORT COUNT`, which sends ACKs of unknown connections from many sources of the clients' network.
 */

import { parseIpAddress } from "../../src/core/flow/address.ts";
import { RawIpSocket } from "../../src/host/kernel/sockets/raw-socket.ts";
import { type TcpPacket, tcpPacketBytes } from "../support/capture/packets.ts";

const firstSource = 20;
const sources = 200;
const firstPort = 20_000;

const [, , what = "[]", to = "", port = "0", count = "0"] = process.argv;
const packets = what === "scan" ? scan(to, Number(port), Number(count)) : (JSON.parse(what) as TcpPacket[]);
using socket = new RawIpSocket();
let refused = 0;
for (const packet of packets) {
  const destination = parseIpAddress(packet.destination);
  if (destination === undefined) throw new Error(`${packet.destination} is no address`);
  if (!socket.send(tcpPacketBytes(packet), destination).ok) refused++;
}
process.stdout.write(`${JSON.stringify({ refused })}\n`);

function* scan(destination: string, destinationPort: number, packetCount: number): Generator<TcpPacket> {
  for (let index = 0; index < packetCount; index++) {
    yield {
      source: `198.51.100.${firstSource + (index % sources)}`,
      destination,
      sourcePort: firstPort + Math.floor(index / sources),
      destinationPort,
      sequence: index * 1_000,
      acknowledgement: index * 7_919,
      flags: "A",
    };
  }
}
