/** An actor with servers that answer with a name, and with clients that report the name or the error that they get. */
import { createSocket, type Socket as UdpSocket } from "node:dgram";
import { once } from "node:events";
import { connect, createServer, isIPv6, type Server } from "node:net";
import { type IpAddress, ipAddressToBytes } from "../../../src/core/flow/address.ts";
import type { Protocol } from "../../../src/core/flow/flow.ts";
import { RawIpSocket } from "../../../src/host/kernel/sockets/raw-socket.ts";
import { serveCalls } from "./actor.ts";

const patienceMs = 6_000;
const repeatMs = 200;
const servers = new Map<number, readonly [Server, UdpSocket]>();
let sessions = new DisposableStack();

/** The first answer, or the code of the first error. A UDP client repeats its datagram until then, `sendsMax` times. */
function ask(protocol: Protocol, address: string, port: number, resources: DisposableStack, sendsMax: number) {
  return new Promise<string>((resolve) => {
    const fail = ({ code }: NodeJS.ErrnoException) => resolve(`${code}`);
    const take = (answer: Buffer) => resolve(answer.toString());
    resources.adopt(setTimeout(resolve, sendsMax === 1 ? 2 * repeatMs : patienceMs, "no answer"), clearTimeout);
    if (protocol === "tcp") {
      const socket = connect(port, address).on("data", take).on("error", fail);
      return resources.defer(() => void socket.destroy());
    }
    const socket = createSocket(isIPv6(address) ? "udp6" : "udp4");
    resources.defer(() => void socket.close());
    let sends = 0;
    const send = () => sends++ < sendsMax && socket.send("who", (error) => error && fail(error));
    socket.on("message", take).on("error", fail).connect(port, address, send);
    resources.adopt(setInterval(send, repeatMs), clearInterval);
  });
}

const calls = {
  /** Serves TCP and UDP in both families. */
  async serve(port: number, name: string): Promise<void> {
    const tcp = createServer((socket) => socket.on("error", () => undefined).write(name));
    const udp = createSocket("udp6").on("message", (_, from) => udp.send(name, from.port, from.address));
    servers.set(port, [tcp, udp]);
    await Promise.all([once(tcp.listen(port), "listening"), once(udp.bind(port), "listening")]);
  },
  /** Stops listening. Open connections stay. */
  stop(port: number): void {
    for (const server of servers.get(port) ?? []) server.close();
  },
  async ask(protocol: Protocol, address: string, port: number, sendsMax = Infinity): Promise<string> {
    using resources = new DisposableStack();
    return await ask(protocol, address, port, resources, sendsMax);
  },
  /** Like `ask`, but the connection or flow stays in use until `leave`. */
  join: (protocol: Protocol, address: string, port: number) => ask(protocol, address, port, sessions, Infinity),
  leave(): void {
    sessions.dispose();
    sessions = new DisposableStack();
  },
  /** Sends a packet of an IP protocol. */
  sendRaw(protocol: number, source: string, destination: string): void {
    const payload = [0, 0, 1, 1, 0, 0, 0, 1];
    const octets = (address: string) => [...ipAddressToBytes(address as IpAddress).subarray(isIPv6(address) ? 0 : 12)];
    const start = isIPv6(source)
      ? [0x60, 0, 0, 0, 0, payload.length, protocol, 64]
      : [0x45, 0, 0, 0, 0, 0, 0, 0, 64, protocol, 0, 0];
    using socket = new RawIpSocket();
    const packet = Uint8Array.from([...start, ...octets(source), ...octets(destination), ...payload]);
    const outcome = socket.send(packet, destination as IpAddress);
    if (!outcome.ok) throw new Error(`could not send a packet: ${outcome.errno}`);
  },
};

export type NamedServerCalls = typeof calls;

serveCalls(calls);
