/** System calls in any network namespace, so that one process can hold both sockets of a connection. */
import { closeSync, openSync, readFileSync, writeFileSync } from "node:fs";
import koffi from "koffi";

const library = koffi.load(null);
const setns = library.func("int setns(int fd, int type)");

export const libc = {
  socket: library.func("int socket(int domain, int type, int protocol)"),
  bind: library.func("int bind(int fd, const void *address, unsigned int length)"),
  connect: library.func("int connect(int fd, const void *address, unsigned int length)"),
  listen: library.func("int listen(int fd, int backlog)"),
  accept: library.func("int accept4(int fd, void *address, void *length, int flags)"),
  setOption: library.func("int setsockopt(int fd, int level, int name, const void *value, unsigned int length)"),
  getOption: library.func("int getsockopt(int fd, int level, int name, void *value, void *length)"),
  send: library.func("long sendto(int fd, const void *bytes, size_t length, int flags, const void *to, int toLength)"),
  receive: library.func("long recv(int fd, void *bytes, size_t length, int flags)"),
  shutdown: library.func("int shutdown(int fd, int how)"),
  parseAddress: library.func("int inet_pton(int family, const char *text, void *bytes)"),
} as const;

/** SOCK_NONBLOCK and SOCK_CLOEXEC. A child process with a copy of a socket would keep its connection open. */
export const socketFlags = 0x800 | 0x80000;

export const errorName = (code: number = koffi.errno()): string =>
  Object.entries(koffi.os.errno).find(([, value]) => value === code)?.[0] ?? `error ${code}`;

export function checked(what: string, result: number): number {
  if (result < 0) throw new Error(`${what}: ${errorName()}`);
  return result;
}

export function descriptor(fd: number): Disposable & { readonly fd: number } {
  return { fd, [Symbol.dispose]: () => closeSync(fd) };
}

/** `act` must not wait. A socket stays in the namespace in which it was created. */
export function inNamespace<T>(name: string, act: () => T): T {
  using home = descriptor(openSync("/proc/thread-self/ns/net", "r"));
  using there = descriptor(openSync(`/run/netns/${name}`, "r"));
  checked(`enter ${name}`, setns(there.fd, 0));
  try {
    return act();
  } finally {
    setns(home.fd, 0);
  }
}

export const openSocket = (namespace: string, family: number, type: number, protocol: number): number =>
  inNamespace(namespace, () => checked("socket", libc.socket(family, type | socketFlags, protocol)));

/** Returns the value that the sysctl had. `name`: its path below /proc/sys/net. */
export function setSysctl(namespace: string, name: string, value: string): string {
  return inNamespace(namespace, () => {
    const before = readFileSync(`/proc/sys/net/${name}`, "utf8").trim();
    writeFileSync(`/proc/sys/net/${name}`, value);
    return before;
  });
}

/** Whether the kernel has a socket in the state SYN_RECV for these ports. */
export function hasRequestSocket(namespace: string, port: number, peerPort: number): boolean {
  const hex = (value: number): string => value.toString(16).padStart(4, "0");
  const line = new RegExp(`:${hex(port)} \\w+:${hex(peerPort)} 03 `, "i");
  return inNamespace(namespace, () =>
    ["tcp", "tcp6"].some((table) => line.test(readFileSync(`/proc/thread-self/net/${table}`, "utf8"))),
  );
}

export const isIpv6 = (address: string): boolean => address.includes(":");
export const familyOf = (address: string): number => (isIpv6(address) ? 10 : 2);

export function addressBytes(address: string): Buffer {
  const bytes = Buffer.alloc(isIpv6(address) ? 16 : 4);
  libc.parseAddress(familyOf(address), address, bytes);
  return bytes;
}

/** struct sockaddr_in or sockaddr_in6 */
export function socketAddress(address: string, port: number): Buffer {
  const bytes = Buffer.alloc(isIpv6(address) ? 28 : 16);
  bytes.writeUInt16LE(familyOf(address), 0);
  bytes.writeUInt16BE(port, 2);
  addressBytes(address).copy(bytes, isIpv6(address) ? 8 : 4);
  return bytes;
}
