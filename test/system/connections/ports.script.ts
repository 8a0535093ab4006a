/** An actor whose connections a test can find by their ports. */
import { createSocket } from "node:dgram";
import { once } from "node:events";
import { connect, createServer, type Socket } from "node:net";
import { serveCalls } from "../kernel/actor.ts";

/** By the client's port. */
const sockets = new Map<number, Socket>();

const calls = {
  /** Echoes TCP and UDP. Two ports higher, it answers with a reset. */
  async serve(port: number, address: string): Promise<void> {
    const datagrams = createSocket("udp4", (data, from) => datagrams.send(data, from.port, from.address));
    await once(datagrams.bind(port, address), "listening");
    const echoing = createServer((socket) => {
      sockets.set(socket.remotePort ?? 0, socket);
      socket.on("error", () => undefined).pipe(socket);
    });
    await once(echoing.listen(port), "listening");
    const resetting = createServer((socket) => socket.on("data", () => socket.resetAndDestroy()));
    await once(resetting.listen(port + 2), "listening");
  },
  /** One after the other, each with an exchange of 1,000 bytes. */
  async open(host: string, port: number, localPorts: readonly number[], end?: "close" | "reset"): Promise<void> {
    for (const localPort of localPorts) {
      const socket = connect({ host, port, localPort, allowHalfOpen: true }).on("error", () => undefined);
      sockets.set(localPort, socket);
      socket.write(Buffer.alloc(1_000));
      await once(socket, "data");
      if (end !== undefined) await calls.end([localPort], end);
    }
  },
  async end(localPorts: readonly number[], how: "close" | "reset"): Promise<void> {
    for (const socket of localPorts.flatMap((port) => sockets.get(port) ?? []))
      await once(how === "close" ? socket.end() : socket.resetAndDestroy(), "close");
  },
  sendByte: (clientPort: number): void => void sockets.get(clientPort)?.write("x"),
  sendFin: (clientPort: number): void => void sockets.get(clientPort)?.end(),
  async ask(host: string, port: number, localPort: number): Promise<void> {
    await using socket = createSocket("udp4").bind(localPort);
    socket.send("hello", port, host);
    await once(socket, "message");
  },
};

export type PortCalls = typeof calls;

serveCalls(calls);
