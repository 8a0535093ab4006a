/**
 * Allows only one process at a time to write baton's tables in a network namespace (invariant F5).
 *
 * The lock is an nflog group to which no rule logs. Only a process with CAP_NET_ADMIN can bind it. It belongs to the network
 * namespace, like the tables, so containers need no common file. The kernel releases it when its process ends.
 *
 * The holder also listens at an abstract unix socket, and tells other processes who it is. That socket is the only lock of
 * versions up to 0.4.0, and on kernels without nflog. Any user can bind it, so it counts only if its owner has privileges.
 */

import { once } from "node:events";
import { connect, createServer } from "node:net";
import { lockHolderText, pidIn } from "../../core/api/released-phrases.ts";
import { openLater } from "../../runtime/open-later.ts";
import { logGroups } from "../dataplane/nft/names.ts";
import { NetlinkSocket, netlinkFamily } from "./netlink/netlink.ts";
import { bindGroup, boundGroups } from "./nftables/nflog-source.ts";
import { isPeerPrivileged } from "./sockets/unix-peer.ts";

export type HostLock =
  | { readonly ok: true; readonly lock: AsyncDisposable }
  /** Process that holds the lock: "agent vm-a (process 4711)". */
  | { readonly ok: false; readonly holder: string };

const path = "\0baton-kernel";
const answerTimeoutMs = 1_000;
const answerBytesMax = 200;
const pidMax = 2 ** 22;

/**
 * @param service name of the calling service: "agent vm-a"
 * @throws KernelError
 */
export async function lockHost(service: string): Promise<HostLock> {
  await using lock = new AsyncDisposableStack();
  const refusal = bindGroup(lock.use(new NetlinkSocket(netlinkFamily.netfilter)), logGroups.hostLock);
  if (refusal?.errno === "EBUSY") return { ok: false, holder: (await findHolder()) ?? "another baton process" };
  try {
    lock.use(await answerAs(service));
  } catch (error) {
    if (!(error instanceof Error && "code" in error && error.code === "EADDRINUSE")) throw error;
    const holder = await askHolder();
    if (holder !== undefined) return { ok: false, holder };
    if (refusal !== undefined) throw refusal;
    lock.use(openLater(() => answerAs(service)));
  }
  return { ok: true, lock: lock.move() };
}

/** The process that holds the lock. `unknown`: it does not answer. */
export async function lockHolderPid(): Promise<number | "none" | "unknown"> {
  const holder = await findHolder();
  if (holder === undefined) return "none";
  return pidIn(holder) ?? "unknown";
}

async function answerAs(service: string): Promise<AsyncDisposable> {
  const server = createServer((socket) => {
    socket.on("error", () => undefined);
    // A client that stays connected must not delay the release.
    socket.end(lockHolderText(service, process.pid), () => socket.destroy());
  });
  await once(server.listen(path), "listening");
  return { [Symbol.asyncDispose]: () => new Promise<void>((resolve) => server.close(() => resolve())) };
}

async function findHolder(): Promise<string | undefined> {
  return (await askHolder()) ?? groupHolder();
}

function groupHolder(): string | undefined {
  // A process's first netlink socket has the process id as its port, unless another socket has that port.
  const port = boundGroups().get(logGroups.hostLock);
  if (port === undefined) return undefined;
  const program = `the program with nflog group ${logGroups.hostLock}`;
  return port > 0 && port <= pidMax ? lockHolderText(program, port) : program;
}

/** Undefined if no process with privileges listens. */
async function askHolder(): Promise<string | undefined> {
  const socket = connect(path).setEncoding("utf8");
  let answer = "";
  const late = new Error("no answer");
  try {
    await once(socket, "connect");
    if (!isPeerPrivileged(socket)) return undefined;
    socket.setTimeout(answerTimeoutMs, () => socket.destroy(late));
    for await (const piece of socket) answer = `${answer}${String(piece)}`.slice(0, answerBytesMax);
  } catch (error) {
    if (error !== late) return undefined;
  } finally {
    socket.destroy();
  }
  return answer === "" ? "another baton process (not responding)" : answer;
}
