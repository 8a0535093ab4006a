/** Opens connections to the test server, and looks each up as soon as it has carried data. See owner-probe.ts. */
import { createSocket } from "node:dgram";
import { once } from "node:events";
import { type AddressInfo, connect, isIPv6 } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import { ports } from "../../services/lab/traffic/protocol.ts";
import { BatonClient, type Protocol } from "../../src/sdk/client/client.ts";
import type { Probe, ProbeOptions } from "./owner-probe.ts";

const options: ProbeOptions = JSON.parse(process.argv[2] ?? "");
const { endpoint, identity, addresses, rounds, fresh, pauseMs = 0, udpPort = ports.datagrams } = options;
using client = new BatonClient(endpoint, { ...(identity && { identity }) });
const probes: Probe[] = [];

async function lookUp(address: string, protocol: Protocol, own: AddressInfo, greeting: Buffer): Promise<void> {
  const port = protocol === "tcp" ? ports.echo : udpPort;
  const ends = { address, protocol, port, peer: own.address, peerPort: own.port };
  const beganMs = performance.now();
  const answer = await client.lookupOwner(ends, { fresh });
  probes.push({ ends, answer, ms: performance.now() - beganMs, server: String(greeting).split(/\s/)[0] ?? "" });
  await sleep(pauseMs);
}

for (let round = 0; round < rounds; round++)
  for (const address of addresses) {
    const stream = connect(ports.echo, address);
    const [greeting] = await once(stream, "data");
    await lookUp(address, "tcp", stream.address() as AddressInfo, greeting);
    await once(stream.end(), "close");

    await using socket = createSocket(isIPv6(address) ? "udp6" : "udp4");
    socket.connect(udpPort, address, () => socket.send("hello"));
    const [reply] = await once(socket, "message");
    await lookUp(address, "udp", socket.address(), reply);
  }
console.log(JSON.stringify(probes));
