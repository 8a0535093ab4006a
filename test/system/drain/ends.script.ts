/** An actor for one end of TCP connections. It sends nothing by itself, and stays open when the other end closes. */
import { once } from "node:events";
import { connect, createServer, type Server, type Socket } from "node:net";
import { serveCalls } from "../kernel/actor.ts";

/** By the connection's name, which is the client's first message. */
const sockets = new Map<string, Socket>();
const servers = new Map<number, Server>();
const heard = new Map<string, string>();

function keep(name: string, socket: Socket): void {
  sockets.set(name, socket);
  heard.set(name, "open");
  socket.on("data", (data) => heard.set(name, String(data)));
  socket.on("end", () => heard.set(name, "FIN"));
  socket.on("error", (error: NodeJS.ErrnoException) => heard.set(name, error.code ?? error.message));
}

const calls = {
  async listen(port: number): Promise<void> {
    const accept = (socket: Socket) => socket.once("data", (name) => keep(String(name), socket));
    const server = createServer({ allowHalfOpen: true }, accept).listen(port);
    servers.set(port, server);
    await once(server, "listening");
  },
  /** Closes the port's listener and its connections. */
  stop(port: number): void {
    servers.get(port)?.close();
    for (const socket of sockets.values()) if (socket.localPort === port) socket.destroy();
  },
  open(name: string, host: string, port: number): void {
    keep(name, connect({ host, port, allowHalfOpen: true }));
    calls.say(name, name);
  },
  say: (name: string, text: string): void => void sockets.get(name)?.write(text),
  shutDown: (name: string): void => void sockets.get(name)?.end(),
  close: (name: string): void => void sockets.get(name)?.destroy(),
  reset: (name: string): void => void sockets.get(name)?.resetAndDestroy(),
  /** The last message, or the last change of the connection. */
  heard: (name: string): string | undefined => heard.get(name),
};

export type EndCalls = typeof calls;

serveCalls(calls);
