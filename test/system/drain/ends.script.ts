/** An actor for one end of TCP connections. It sends nothing by itself, and stays open when the other end closes. */
import { once } from "node:events";
import { connect, createServer, type Socket } from "node:net";
import { serveCalls } from "../kernel/actor.ts";

/** By the connection's name, which is the client's first message. */
const sockets = new Map<string, Socket>();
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
    await once(createServer({ allowHalfOpen: true }, accept).listen(port), "listening");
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
