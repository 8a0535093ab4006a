/** Joins a TCP socket to a flow of a tunnel. Data, the end of each direction and a reset pass in their order. */
import type { Socket } from "node:net";
import type { Flow, Receiver } from "./tunnel.ts";

export const socketOptions = { allowHalfOpen: true, noDelay: true } as const;

/** A socket is not read while so many of its bytes wait at the other side. */
const windowBytes = 2 ** 20;

export function joinSocket(socket: Socket, flow: Flow): Receiver {
  let waitingBytes = 0;
  let hasSentEnd = false;
  const sendEnd = (): void => {
    hasSentEnd = true;
    flow.send({ type: "end" });
  };
  socket.on("data", (chunk: Buffer) => {
    flow.send({ type: "data", base64: chunk.toString("base64") });
    waitingBytes += chunk.length;
    if (waitingBytes >= windowBytes) socket.pause();
  });
  socket.on("end", () => {
    if (socket.writableEnded || socket.writableLength > 0) return sendEnd();
    // Node.js reports a reset that arrives together with data as an end. An empty write gets the socket's error.
    socket.write("", (error?: NodeJS.ErrnoException | null) => {
      if (error?.code !== "ECONNRESET") sendEnd();
    });
  });
  // The event `close` follows.
  socket.on("error", () => {});
  socket.on("close", (hasFailed) => {
    if (hasFailed || !hasSentEnd || !socket.writableFinished) flow.send({ type: "reset" });
    flow.release();
  });
  return (message) => {
    if (message.type === "end") socket.end();
    else if (message.type === "reset") reset(socket);
    else if (message.type === "data") {
      const chunk = Buffer.from(message.base64, "base64");
      socket.write(chunk, () => flow.send({ type: "written", bytes: chunk.length }));
    } else if (message.type === "written") {
      waitingBytes -= message.bytes;
      if (waitingBytes < windowBytes) socket.resume();
    }
  };
}

function reset(socket: Socket): void {
  const isEnding = socket.writableEnded && !socket.writableFinished && socket.writableLength === 0;
  if (socket.destroyed) return;
  // The kernel may have completed the handshake already.
  if (socket.connecting) setImmediate(() => (socket.connecting ? socket.destroy() : reset(socket)));
  // Node.js can't reset a socket while it shuts the socket down.
  else if (isEnding) socket.once("finish", () => reset(socket));
  else socket.resetAndDestroy();
}
