/** Allows one soak on a machine. The lock is an abstract Unix socket, which the kernel releases however its process ends. */
import { once } from "node:events";
import { createServer } from "node:net";

/** Returns undefined if another soak has the lock. */
export async function lockSoak(): Promise<AsyncDisposable | undefined> {
  const server = createServer((socket) => socket.destroy()).unref();
  try {
    await once(server.listen("\0baton-soak"), "listening");
    return server;
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "EADDRINUSE") return undefined;
    throw error;
  }
}
