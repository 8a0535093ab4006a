/**
 * The measured server: one process that serves all ports of protocol.ts.
 *
 *   node services/lab/traffic/server.ts NAME [ADDRESS…]     (ADDRESS: listen address, by default all)
 *
 * It prints {"ready":NAME} when it listens, and exits on SIGTERM or when the pipe at its stdin ends.
 */
import { createSocket } from "node:dgram";
import { fstatSync } from "node:fs";
import { createServer, type Server, type Socket } from "node:net";
import { firstDifference } from "./content.ts";
import { createHttpServer } from "./http-server.ts";
import { Lines } from "./lines.ts";
import { acknowledgeEveryBytes, ports } from "./protocol.ts";

const backlog = 4096;
const shortestIntervalMs = 1;
const longestIntervalMs = 3_600_000;

const [, , name, ...named] = process.argv;
if (name === undefined) {
  process.stderr.write("usage: server.ts NAME [ADDRESS...]\n");
  process.exit(2);
}

for (const address of named.length === 0 ? [undefined] : named) {
  const servers: [number, Server][] = [
    [ports.echo, streamServer(echo)],
    [ports.push, streamServer(push)],
    [ports.upload, streamServer(takeUpload)],
    [ports.http, createHttpServer(name)],
  ];
  await Promise.all([
    ...servers.map(([port, server]) => listening(server, port, address)),
    answerDatagrams(name, address),
  ]);
}
process.stdout.write(`${JSON.stringify({ ready: name })}\n`);
process.on("SIGTERM", () => process.exit(0));
if (!fstatSync(0).isCharacterDevice()) process.stdin.on("end", () => process.exit(0)).resume();

/** Listens on all addresses without naming one in the answer, as most simple UDP servers do. */
function answerDatagrams(own: string, address: string | undefined): Promise<void> {
  const socket = createSocket({ type: address?.includes(":") === false ? "udp4" : "udp6", recvBufferSize: 1 << 22 });
  socket.on("message", (message, from) => socket.send(`${own} ${message.toString()}`, from.port, from.address));
  return new Promise((resolve, reject) => {
    socket.once("error", reject);
    socket.bind({ port: ports.datagrams, ...(address === undefined ? {} : { address }) }, () => {
      socket.off("error", reject).on("error", () => undefined);
      resolve();
    });
  });
}

function listening(server: Server, port: number, address: string | undefined): Promise<void> {
  return new Promise((resolve, reject) => {
    server.once("error", reject);
    server.listen({ port, backlog, ...(address === undefined ? {} : { host: address }) }, resolve);
  });
}

function streamServer(serve: (socket: Socket) => void): Server {
  return createServer({ allowHalfOpen: true, noDelay: true }, (socket) => {
    // The client records broken connections. Here they must not end the process.
    socket.on("error", () => socket.destroy());
    socket.write(`${name}\n`);
    serve(socket);
  });
}

function echo(socket: Socket): void {
  socket.pipe(socket);
}

function push(socket: Socket): void {
  const lines = new Lines();
  let timer: NodeJS.Timeout | undefined;
  let next = 0;
  socket.on("data", (piece: Buffer) => {
    for (const line of lines.push(piece)) {
      const intervalMs = Number(/^push (\d+)$/.exec(line)?.[1]);
      if (!(intervalMs >= shortestIntervalMs && intervalMs <= longestIntervalMs)) return void socket.destroy();
      clearInterval(timer);
      timer = setInterval(() => socket.write(`${next++}\n`), intervalMs);
    }
    return undefined;
  });
  socket.on("end", () => {
    clearInterval(timer);
    socket.end();
  });
  socket.on("close", () => clearInterval(timer));
}

/**
 * Takes one piece per turn of the event loop. Node.js accepts only one connection in a turn, and would read up to 2 MiB of each
 * upload in it. On a busy machine, new connections would then arrive faster than the server accepts them.
 */
function takeUpload(socket: Socket): void {
  let position = 0;
  let acknowledged = 0;
  socket.on("data", (piece: Buffer) => {
    const wrong = firstDifference(piece, position);
    if (wrong !== undefined) return void socket.end(`bad ${wrong}\n`);
    position += piece.length;
    socket.pause();
    setImmediate(() => socket.resume());
    if (position - acknowledged >= acknowledgeEveryBytes) {
      acknowledged = position;
      socket.write(`${position}\n`);
    }
    return undefined;
  });
  socket.on("end", () => socket.end(`${position}\n`));
}
