/** Opens a connection to each port, and prints the ports of the notable entries: in a small table, and then in a large one. */
import { createSocket } from "node:dgram";
import { once } from "node:events";
import { connect, createServer } from "node:net";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import { type ConntrackRecord, reversed } from "../../../src/core/flow/observe.ts";
import { createConntrack, openConntrack, streamConntrack } from "../../../src/host/kernel/conntrack/conntrack.ts";
import { KernelListing } from "../../../src/host/kernel/conntrack/listing.ts";

const own = "127.0.0.1" as IpAddress;
const conntrack = openConntrack();
const portsOf = (rows: Iterable<ConntrackRecord>) => [...rows].map(({ original }) => original.destinationPort);

async function list() {
  const beyondSockets: number[] = [];
  await new KernelListing().walk(own, {
    notableMark: { mark: 0x100, mask: 0xf00 },
    connections: (rows) => beyondSockets.push(...portsOf(rows)),
    sockets: () => undefined,
  });
  const translated = [...streamConntrack(conntrack, { localAddress: own, protocol: "tcp", notable: "translated" })];
  return { beyondSockets: [...new Set(beyondSockets)].sort(), translated: translated.flatMap(portsOf).sort() };
}

connect(6, own);
await new Promise((resolve) => createSocket("udp4").send("?", 7, own, resolve));
for (const port of [1, 2, 3, 4, 5]) {
  await once(createServer((socket) => socket.write("!")).listen(port, own), "listening");
  await once(connect(port, own), "data");
}
const small = await list();
for (let sourcePort = 1; sourcePort <= 10_000; sourcePort++) {
  const original = { source: "192.0.2.1" as IpAddress, sourcePort, destination: own, destinationPort: 1 };
  createConntrack(conntrack, { protocol: "tcp", original, reply: reversed(original), mark: 0, timeoutSeconds: 600 });
}
console.log(JSON.stringify([small, await list()]));
process.exit();
