/** The agent's end of a rehearsal. It listens on all addresses, and anybody may connect. */
import { createSocket } from "node:dgram";
import { once } from "node:events";
import { createServer, type Socket } from "node:net";
import { ListenFault } from "../../runtime/listen-fault.ts";
import { intervalMs, numberedLine, type Order, onLines, pushRequest, waitRequest } from "./protocol.ts";

const connectionsMax = 64;
const connectionMaxMs = 3_600_000;

interface Named {
  readonly socket: Socket;
  /** The connection that is told of its end. */
  watcher?: Socket;
}

/** Rejects with a ServiceError. */
export async function answerRehearsals(instance: string, port: number): Promise<Disposable> {
  using resources = new DisposableStack();
  const sockets = new Set<Socket>();
  const named = new Map<string, Named>();
  const server = createServer((socket) => {
    sockets.add(socket.on("close", () => sockets.delete(socket)));
    serve(socket, instance, named);
  });
  server.maxConnections = connectionsMax;
  resources.defer(() => {
    server.close();
    for (const socket of sockets) socket.destroy();
  });
  try {
    await once(server.listen(port), "listening");
    const isDual = (server.address() as { family: string }).family === "IPv6";
    const datagrams = resources.adopt(createSocket(isDual ? "udp6" : "udp4"), (socket) => socket.close());
    datagrams.on("message", (message, from) => {
      if (message.length > instance.length && from.port !== 0) datagrams.send(instance, from.port, from.address);
    });
    await once(datagrams.bind(port), "listening");
    for (const listener of [server, datagrams]) listener.on("error", () => undefined);
  } catch (error) {
    throw new ListenFault("rehearsalPort", `:${port}`, error as Error);
  }
  return resources.move();
}

function serve(socket: Socket, instance: string, named: Map<string, Named>): void {
  const timers = [setTimeout(() => socket.destroy(), connectionMaxMs)];
  socket.on("error", () => undefined).on("close", () => timers.forEach(clearTimeout));
  socket.write(`${instance}\n`);
  socket.once("data", (first: Buffer) => {
    if (first.toString("latin1", 0, 1) === waitRequest) {
      takeOrders(socket, first.toString("latin1", 1), named);
      return;
    }
    if (first.toString("latin1", 0, 1) !== pushRequest) {
      socket.write(first);
      socket.pipe(socket);
      return;
    }
    let number = 0;
    timers.push(setInterval(() => socket.writableNeedDrain || socket.write(numberedLine(number++)), intervalMs));
  });
}

function takeOrders(socket: Socket, first: string, named: Map<string, Named>): void {
  let own: Named | undefined;
  const take = (line: string): void => {
    if (own !== undefined) {
      obey(line, socket, named);
      return;
    }
    own = { socket };
    named.set(line, own);
    socket.on("close", () => {
      named.delete(line);
      say(own?.watcher, `gone ${line}`);
    });
    say(socket, "ready");
  };
  onLines(socket, take, first);
}

function obey(line: string, from: Socket, named: ReadonlyMap<string, Named>): void {
  const [order, token = ""] = line.split(" ") as [Order, string?];
  const target = named.get(token);
  if (target === undefined) say(from, `gone ${token}`);
  else if (order === "watch") target.watcher = from;
  else if (order === "send") say(target.socket, "data");
  else if (order === "close") target.socket.end();
  else if (order === "reset" && target.socket.readyState === "open") target.socket.resetAndDestroy();
}

/** A client that does not read gets nothing more. */
function say(socket: Socket | undefined, line: string): void {
  if (socket?.writable && !socket.writableNeedDrain) socket.write(`${line}\n`);
}
