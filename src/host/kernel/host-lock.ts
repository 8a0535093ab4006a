/**
 * Allows only one process at a time to write baton's tables in a network namespace (invariant F5).
 *
 * The lock is an abstract unix socket. It belongs to the network namespace, like the tables, disappears with its
 * process, however that ends, and tells other processes who holds it.
 */
import { once } from "node:events";
import { connect, createServer } from "node:net";

export type HostLock =
  | { readonly ok: true; readonly lock: AsyncDisposable }
  /** Process that holds the lock: "agent vm-a (process 4711)". */
  | { readonly ok: false; readonly holder: string };

const path = "\0baton-kernel";
const ended = "another baton process (just ended)";
const answerTimeoutMs = 1_000;
const answerBytesMax = 200;

/** @param service name of the calling service: "agent vm-a" */
export async function lockHost(service: string): Promise<HostLock> {
  const server = createServer((socket) => {
    socket.on("error", () => undefined);
    socket.end(`${service} (process ${process.pid})`);
  });
  server.listen(path);
  try {
    await once(server, "listening");
  } catch (error) {
    if (error instanceof Error && "code" in error && error.code === "EADDRINUSE")
      return { ok: false, holder: await askHolder() };
    throw error;
  }
  return {
    ok: true,
    lock: {
      async [Symbol.asyncDispose]() {
        await new Promise<void>((resolve) => server.close(() => resolve()));
      },
    },
  };
}

/** The process that holds the lock. `unknown`: it does not answer. */
export async function lockHolderPid(): Promise<number | "none" | "unknown"> {
  const holder = await askHolder();
  if (holder === ended) return "none";
  const pid = /\(process (\d+)\)$/.exec(holder)?.[1];
  return pid === undefined ? "unknown" : Number(pid);
}

async function askHolder(): Promise<string> {
  const socket = connect(path).setEncoding("utf8").setTimeout(answerTimeoutMs);
  let answer = "";
  const late = new Error("no answer");
  try {
    socket.on("timeout", () => socket.destroy(late));
    for await (const piece of socket) answer = `${answer}${String(piece)}`.slice(0, answerBytesMax);
  } catch (error) {
    if (error !== late) return ended;
  }
  return answer === "" ? "another baton process (not responding)" : answer;
}
