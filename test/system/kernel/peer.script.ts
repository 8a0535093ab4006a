/** An actor with the sockets that the lab's clients and servers lack: unusual TCP, and UDP servers that misbehave. */
import { createSocket, type RemoteInfo, type Socket } from "node:dgram";
import { once } from "node:events";
import type { FlowKey } from "../../../src/core/flow/flow.ts";
import * as sockets from "../../support/blocking-sockets.ts";
import { serveCalls } from "./actor.ts";

type End = readonly [address: string, port: number];
type Priority = "normal" | "urgent";

const servers = new Map<number, { readonly socket: Socket; name: string | undefined; readonly peers: RemoteInfo[] }>();
const flagsOf = { normal: 0, urgent: sockets.messageFlags.urgent } as const;

const calls = {
  listen: (port: number) => sockets.listen(sockets.endpoint("::", port)),
  accept: (listener: number) => sockets.accept(listener) ?? -1,
  connect: (at: End, to: End, options: { readonly fastOpen?: boolean } = {}) =>
    sockets.beginConnection(sockets.endpoint(...at), sockets.endpoint(...to), options),
  associate: (at: End, to: End) => sockets.associate(sockets.endpoint(...at), sockets.endpoint(...to), 1),
  send: (fd: number, text: string, priority: Priority = "normal") =>
    sockets.send(fd, Buffer.from(text), flagsOf[priority]),
  /** What has arrived; does not wait. */
  receive(fd: number, priority: Priority = "normal"): string {
    const bytes = Buffer.alloc(65_536);
    sockets.receive(fd, bytes, flagsOf[priority] | sockets.messageFlags.dontWait);
    return bytes.subarray(0, bytes.indexOf(0)).toString();
  },
  close: sockets.close,
  acceptMany(listener: number, count: number): void {
    for (let done = 0; done < count; done++)
      if (sockets.accept(listener) === undefined) throw new Error(`accepted only ${done}`);
  },
  connectMany(to: End, count: number): void {
    for (let done = 0; done < count; done++)
      if (sockets.connect(sockets.endpoint(...to)) === undefined) throw new Error(`connected only ${done}`);
  },
  /** Sends a datagram from each of `count` ports, and waits for its answer. */
  askFromMany(own: string, to: End, count: number): void {
    const byte = new Uint8Array(1);
    for (let port = 1_024; port < 1_024 + count; port++) {
      const fd = sockets.associate(sockets.endpoint(own, port), sockets.endpoint(...to), 900);
      sockets.send(fd, byte);
      sockets.receive(fd, byte);
      sockets.close(fd);
    }
  },
  /** Answers datagrams of both families like the lab's server. Without a name it only receives. */
  async serve(port: number, name?: string): Promise<void> {
    const server = { socket: createSocket("udp6"), name, peers: [] as RemoteInfo[] };
    servers.set(port, server);
    server.socket.on("message", (message, from) => {
      server.peers.push({ ...from, address: from.address.replace("::ffff:", "") });
      if (server.name !== undefined) server.socket.send(`${server.name} ${message}`, from.port, from.address);
    });
    await once(server.socket.bind(port), "listening");
  },
  async lookUp(tracker: string, keys: readonly FlowKey[]) {
    // Most actors never need gRPC, which takes long to load.
    const { TrackerClient } = await import("../../../src/cluster/rpc/client/tracker-client.ts");
    using trackers = new TrackerClient([tracker]);
    return await trackers.lookup(keys);
  },
  /** The server at the port sends without being asked. */
  tell(port: number, [address, peerPort]: End, text: string): void {
    servers.get(port)?.socket.send(text, peerPort, address.includes(":") ? address : `::ffff:${address}`);
  },
  mute(port: number): void {
    const server = servers.get(port);
    if (server !== undefined) server.name = undefined;
  },
  stop: (port: number) => void servers.get(port)?.socket.close(),
  received: (port: number, from: string) =>
    servers.get(port)?.peers.filter(({ address }) => address === from).length ?? 0,
  /** The source port of the last datagram that the server at the port has got. */
  lastPort: (port: number) => servers.get(port)?.peers.at(-1)?.port ?? 0,
};

export type PeerCalls = typeof calls;

serveCalls(calls);
