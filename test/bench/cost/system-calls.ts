/** The system calls of the meter. They act on the calling thread, and throw if they fail. */
import { closeSync, openSync, readFileSync } from "node:fs";
import { resolve } from "node:path";
import koffi from "koffi";

const libc = koffi.load(null);

function checked(declaration: string): (...args: unknown[]) => number {
  const call = libc.func(declaration);
  return (...args) => {
    const result = call(...args);
    if (result < 0) throw new Error(`${declaration} failed with errno ${koffi.errno()}`);
    return result;
  };
}

const setns = checked("int setns(int, int)");
const setAffinity = checked("int sched_setaffinity(int, size_t, const void *)");
const getTime = checked("int clock_gettime(int, void *)");
const socket = checked("int socket(int, int, int)");
const setOption = checked("int setsockopt(int, int, int, const void *, unsigned int)");
export const bind = checked("int bind(int, const void *, unsigned int)");
export const connect = checked("int connect(int, const void *, unsigned int)");
export const listen = checked("int listen(int, int)");
export const accept = checked("int accept(int, void *, void *)");
export const close = checked("int close(int)");
export const send = checked("long send(int, const void *, size_t, int)");
export const sendTo = checked("long sendto(int, const void *, size_t, int, const void *, unsigned int)");
export const receive = checked("long recv(int, void *, size_t, int)");
export const receiveFrom = checked("long recvfrom(int, void *, size_t, int, void *, void *)");
export const sendMany = checked("int sendmmsg(int, void *, unsigned int, int)");
export const receiveMany = checked("int recvmmsg(int, void *, unsigned int, int, void *)");

/** MSG_TRUNC, MSG_DONTWAIT */
export const flags = { discard: 0x20, dontWait: 0x40 } as const;
const networkNamespace = 0x4000_0000;
const threadClock = 3;
const types = { tcp: 1, udp: 2 } as const;
const levels = { socket: 1, tcp: 6 } as const;
const options = { noDelay: 1, congestion: 13, receiveTimeout: 20, sendTimeout: 21 } as const;
/** struct timeval */
const timeout = BigInt64Array.of(5n, 0n);

/** Sockets that the thread opens afterwards belong to the namespace with this name or path. */
export function enter(namespace: string): void {
  const file = openSync(resolve("/run/netns", namespace), "r");
  try {
    setns(file, networkNamespace);
  } finally {
    closeSync(file);
  }
}

/** Runs `work` in the namespace, and returns to the thread's own. */
export function within<T>(namespace: string, work: () => T): T {
  const own = openSync("/proc/thread-self/ns/net", "r");
  try {
    enter(namespace);
    return work();
  } finally {
    setns(own, networkNamespace);
    closeSync(own);
  }
}

/** Pins the thread to the last processor that it may use. */
export function pin(): void {
  const last = Number(/^Cpus_allowed_list:.*?(\d+)$/m.exec(readFileSync("/proc/self/status", "utf8"))?.[1]);
  const mask = new Uint8Array(1_024);
  mask[last >> 3] = 1 << (last & 7);
  setAffinity(0, mask.length, mask);
}

export function threadTimeNs(): number {
  const time = new BigInt64Array(2);
  getTime(threadClock, time);
  return Number(time[0]) * 1e9 + Number(time[1]);
}

export function open(protocol: keyof typeof types, endpoint: Uint8Array): number {
  return socket(endpoint[0], types[protocol], 0);
}

/** Opens a socket whose calls fail if a packet is lost. Connections that it accepts inherit its options. */
export function openLasting(protocol: keyof typeof types, endpoint: Uint8Array): number {
  const fd = open(protocol, endpoint);
  for (const option of [options.receiveTimeout, options.sendTimeout])
    setOption(fd, levels.socket, option, timeout, timeout.byteLength);
  if (protocol === "udp") return fd;
  setOption(fd, levels.tcp, options.noDelay, Int32Array.of(1), 4);
  // An algorithm that paces its packets sends them from timers, which the thread's time does not contain.
  setOption(fd, levels.tcp, options.congestion, Buffer.from("reno"), 4);
  return fd;
}

/** An array of struct mmsghdr for 64-bit machines, all with the same content. Its memory lasts as long as the process. */
export function messages(count: number, bytes: number, to?: Uint8Array): BigUint64Array {
  const vector = lasting(new Uint8Array(BigUint64Array.of(lasting(new Uint8Array(bytes)), BigInt(bytes)).buffer));
  const header = [to === undefined ? 0n : lasting(to), BigInt(to?.length ?? 0), vector, 1n, 0n, 0n, 0n, 0n];
  return BigUint64Array.from(Array.from({ length: count }, () => header).flat());
}

const allocate = libc.func("uintptr_t malloc(size_t)");
const copy = libc.func("uintptr_t memcpy(uintptr_t, const void *, size_t)");

function lasting(content: Uint8Array): bigint {
  return BigInt(copy(allocate(content.length), content, content.length));
}
