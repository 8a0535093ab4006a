/** One port's server, or its clients. It calls the kernel directly, because Node.js's sockets take too much memory and time. */
import { constants } from "node:os";
import koffi from "koffi";
import { serveCalls } from "../kernel/actor.ts";

const libc = koffi.load("libc.so.6");
const c = {
  socket: libc.func("int socket(int, int, int)"),
  setsockopt: libc.func("int setsockopt(int, int, int, void *, int)"),
  bind: libc.func("int bind(int, void *, int)"),
  listen: libc.func("int listen(int, int)"),
  accept: libc.func("int accept(int, void *, void *)"),
  connect: libc.func("int connect(int, void *, int)"),
  send: libc.func("long send(int, void *, size_t, int)"),
  recv: libc.func("long recv(int, void *, size_t, int)"),
  close: libc.func("int close(int)"),
  epollCreate: libc.func("int epoll_create1(int)"),
  epollControl: libc.func("int epoll_ctl(int, int, int, void *)"),
  epollWait: libc.func("int epoll_wait(int, void *, int, int)"),
};
const linux = {
  inet: 2,
  stream: 1,
  socketLevel: 1,
  receiveTimeout: 20,
  dontWait: 0x40,
  epollAdd: 1,
  readable: 1,
} as const;
/** struct epoll_event in words. It is packed only on x86. */
const event = process.arch === "x64" ? { words: 3, data: 1 } : { words: 4, data: 2 };
const batch = 250;
const timeout = BigInt64Array.of(20n, 0n);
const byte = Buffer.alloc(1);
const sockets: number[] = [];
const resets = new Set<number>();
let asking: NodeJS.Timeout | undefined;
const latenciesMs: number[] = [];

function checked(result: number, call: string): number {
  if (result < 0) throw new Error(`${call} failed with errno ${koffi.errno()}`);
  return result;
}

const endOf = (address: string, port: number): Buffer =>
  Buffer.concat([Buffer.of(linux.inet, 0, port >> 8, port & 0xff, ...address.split(".").map(Number))], 16);

/** Blocks until the parent has ended. */
function echo(listener: number): void {
  const parent = process.ppid;
  const poll = c.epollCreate(0);
  const ready = new Int32Array(batch * event.words);
  const wanted = Int32Array.of(linux.readable, 0, 0, 0);
  const watch = (socket: number): void => c.epollControl(poll, linux.epollAdd, socket, wanted.fill(socket, 1));
  watch(listener);
  while (process.ppid === parent)
    for (let index = c.epollWait(poll, ready, batch, 1_000) - 1; index >= 0; index--) {
      const socket = ready[index * event.words + event.data];
      if (socket === listener) watch(checked(c.accept(listener, null, null), "accept"));
      else if (c.recv(socket, byte, 1, 0) !== 1 || c.send(socket, byte, 1, 0) !== 1) c.close(socket);
    }
}

/** Returns how many have answered. It gives up after one timeout. */
function ask(some: readonly number[]): number {
  let answers = 0;
  for (const socket of some.filter((each) => c.send(each, byte, 1, 0) === 1)) {
    const received = c.recv(socket, byte, 1, 0);
    if (received < 0 && koffi.errno() === constants.errno.EAGAIN) throw new Error("a connection hangs");
    if (received === 1) answers++;
  }
  return answers;
}

const calls = {
  /** Returns the process id. */
  serve(port: number): number {
    const listener = c.socket(linux.inet, linux.stream, 0);
    checked(c.bind(listener, endOf("0.0.0.0", port), 16), "bind");
    checked(c.listen(listener, 4_096), "listen");
    setImmediate(echo, listener);
    return process.pid;
  },
  open(address: string, port: number, count: number): void {
    const server = endOf(address, port);
    while (sockets.length < count) {
      const some = Array.from({ length: Math.min(batch, count - sockets.length) }, () => {
        const socket = checked(c.socket(linux.inet, linux.stream, 0), "socket");
        c.setsockopt(socket, linux.socketLevel, linux.receiveTimeout, timeout, timeout.byteLength);
        checked(c.connect(socket, server, server.length), "connect");
        return socket;
      });
      if (ask(some) < some.length) throw new Error("a new connection has failed");
      sockets.push(...some);
    }
  },
  /** Asks 1,000 times a second, on one connection after the other. */
  keepAsking(): void {
    let next = 0;
    asking = setInterval(() => {
      for (let asked = 0; asked < 10; asked++) {
        const beganMs = performance.now();
        ask(sockets.slice(next, next + 1));
        latenciesMs.push(performance.now() - beganMs);
        next = (next + 1) % sockets.length;
      }
    }, 10);
  },
  stopAsking(): number[] {
    clearInterval(asking);
    return latenciesMs.splice(0);
  },
  /** Sends on the first connections, and waits for no answer. */
  send(count: number): void {
    for (const socket of sockets.slice(0, count)) c.send(socket, byte, 1, 0);
  },
  alive(): number {
    let alive = 0;
    for (let start = 0; start < sockets.length; start += batch) alive += ask(sockets.slice(start, start + batch));
    return alive;
  },
  /** Sends nothing, so only the resets of a cut count. */
  resets(): number {
    for (const socket of sockets)
      if (c.recv(socket, byte, 1, linux.dontWait) < 0 && koffi.errno() === constants.errno.ECONNRESET)
        resets.add(socket);
    return resets.size;
  },
};

export type CrowdCalls = typeof calls;

serveCalls(calls);
