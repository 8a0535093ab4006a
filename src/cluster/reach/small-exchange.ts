/** Exchanges on a TCP connection of their own. They tell why a call fails. */
import { once } from "node:events";
import { connect, type Socket } from "node:net";
import { connect as connectTls } from "node:tls";
import type { PathFault } from "../../core/api/reach.ts";
import { hostAndPort } from "../../core/reach/table.ts";

/** Talks to a server that has accepted the connection. Returns whether it has answered. */
export type Exchange = (socket: Socket, signal: AbortSignal) => Promise<boolean>;

/** Undefined: the server has answered. Never throws: an abort counts as the end of the time. */
export async function tryExchange(
  endpoint: string,
  exchange: Exchange,
  signal: AbortSignal,
): Promise<PathFault | undefined> {
  const { host, port } = hostAndPort(endpoint);
  const socket = connect({ host, port: Number(port), noDelay: true }).on("error", () => undefined);
  try {
    await once(socket, "connect", { signal });
    return (await exchange(socket, signal).catch(() => false)) ? undefined : "no-answer";
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === "ECONNREFUSED" ? "refused" : "no-connection";
  } finally {
    socket.destroy();
  }
}

export const justConnect: Exchange = async () => true;

/** HTTP/2's preface without TLS. Every gRPC port of baton answers it with its settings, in a small packet. */
export const greetGrpc: Exchange = async (socket, signal) => {
  socket.write("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n");
  return (await firstBytes(socket, signal)) !== "";
};

/** A NATS server logs an error about a client that leaves before TLS, so this completes the handshake. It sends no secret. */
export const greetNats: Exchange = async (socket, signal) => {
  const greeting = await firstBytes(socket, signal);
  if (!greeting.startsWith("INFO ")) return false;
  if (!/"tls_required":\s*true/.test(greeting)) return true;
  const tls = connectTls({ socket, rejectUnauthorized: false }).on("error", () => undefined);
  try {
    await once(tls, "secureConnect", { signal });
    tls.end("");
    await once(tls.resume(), "close", { signal }).catch(() => undefined);
    return true;
  } catch {
    // A server that ends the handshake has answered.
    return !signal.aborted;
  } finally {
    tls.destroy();
  }
};

/** Empty if the connection or the time ends first. */
async function firstBytes(socket: Socket, signal: AbortSignal): Promise<string> {
  const { promise, resolve } = Promise.withResolvers<string>();
  const end = (): void => resolve("");
  socket.once("data", (bytes: Buffer) => resolve(bytes.toString("latin1"))).once("close", end);
  signal.addEventListener("abort", end, { once: true });
  try {
    return await promise;
  } finally {
    signal.removeEventListener("abort", end);
  }
}
