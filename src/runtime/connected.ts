/** Waits for a socket's connection, with a time limit. Without one, the kernel repeats its SYN for two minutes, ever more rarely. */
import type { Socket } from "node:net";

/** Closes the socket and throws if the connection is not made in time. */
export async function connected(socket: Socket, timeoutMs: number): Promise<Socket> {
  const giveUp = (): void => {
    if (socket.connecting) socket.destroy(new Error(`no connection within ${timeoutMs / 1_000} s`));
  };
  // If this process has stood still, it first reads what the kernel has done meanwhile.
  const timer = setTimeout(() => setImmediate(giveUp), timeoutMs);
  try {
    return await new Promise((resolve, reject) => {
      socket.once("connect", () => resolve(socket));
      socket.once("error", reject);
      socket.once("close", () => reject(new Error("the attempt to connect was ended")));
    });
  } finally {
    clearTimeout(timer);
  }
}
