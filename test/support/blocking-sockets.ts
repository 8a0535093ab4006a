/** Blocking sockets of the C library. They need a few system calls, where Node needs a turn of the event loop. */
import koffi from "koffi";
import { type IpAddress, ipAddressToBytes } from "../../src/core/flow/address.ts";

const libc = koffi.load(null);
const cSocket = libc.func("int socket(int domain, int type, int protocol)");
const cBind = libc.func("int bind(int fd, const void *address, unsigned int length)");
const cConnect = libc.func("int connect(int fd, const void *address, unsigned int length)");
const cListen = libc.func("int listen(int fd, int backlog)");
const cAccept = libc.func("int accept4(int fd, void *address, void *length, int flags)");
const cSetOption = libc.func("int setsockopt(int fd, int level, int name, const void *value, unsigned int length)");
const cSend = libc.func("long send(int fd, const void *bytes, size_t length, int flags)");
const cReceive = libc.func("long recv(int fd, void *bytes, size_t length, int flags)");
const cClose = libc.func("int close(int fd)");

const inet = 2;
const inet6 = 10;
const stream = 1;
const datagram = 2;
const nonBlocking = 0x800;
const optionLevelTcp = 6;
const fastOpenConnect = 30;
const receiveTimeout = 20;
const optionLevelSocket = 1;
const reuseAddress = 2;
const backlog = 4_096;

/** struct sockaddr_in or sockaddr_in6 */
export function endpoint(address: string, port: number): Uint8Array {
  const isIpv6 = address.includes(":");
  const bytes = new Uint8Array(isIpv6 ? 28 : 16);
  bytes[0] = isIpv6 ? inet6 : inet;
  bytes[2] = port >> 8;
  bytes[3] = port & 0xff;
  if (isIpv6) bytes.set(ipAddressToBytes(address as IpAddress), 8);
  else bytes.set(address.split(".").map(Number), 4);
  return bytes;
}

/** Returns a file descriptor, or undefined if the connection failed or no port or descriptor is free. */
export function connect(to: Uint8Array): number | undefined {
  const fd = cSocket(to[0], stream, 0);
  if (fd < 0) return undefined;
  if (cConnect(fd, to, to.length) === 0) return fd;
  cClose(fd);
  return undefined;
}

export function close(fd: number): void {
  cClose(fd);
}

export function listen(at: Uint8Array): number {
  const fd = cSocket(at[0], stream, 0);
  const yes = new Uint8Array([1, 0, 0, 0]);
  cSetOption(fd, optionLevelSocket, reuseAddress, yes, yes.length);
  if (fd < 0 || cBind(fd, at, at.length) < 0 || cListen(fd, backlog) < 0)
    throw new Error(`can't listen (errno ${koffi.errno()})`);
  return fd;
}

/** Waits for the next connection and accepts it. */
export function accept(listener: number): number | undefined {
  const fd = cAccept(listener, null, null, 0);
  return fd < 0 ? undefined : fd;
}

/** A UDP socket for one peer. {@link receive} waits at most `timeoutMs` on it, which must be less than a second. */
export function associate(at: Uint8Array, to: Uint8Array, timeoutMs: number): number {
  const fd = cSocket(to[0], datagram, 0);
  const timeout = BigInt64Array.of(0n, BigInt(timeoutMs * 1_000));
  cSetOption(fd, optionLevelSocket, receiveTimeout, timeout, timeout.byteLength);
  if (fd < 0 || cBind(fd, at, at.length) < 0 || cConnect(fd, to, to.length) < 0)
    throw new Error(`can't open a UDP socket (errno ${koffi.errno()})`);
  return fd;
}

/** Begins a connection without waiting for it. With `fastOpen`, its SYN waits for the first data and carries them. */
export function beginConnection(at: Uint8Array, to: Uint8Array, { fastOpen = false } = {}): number {
  const fd = cSocket(to[0], stream | nonBlocking, 0);
  cSetOption(fd, optionLevelTcp, fastOpenConnect, Int32Array.of(Number(fastOpen)), 4);
  if (
    cBind(fd, at, at.length) < 0 ||
    (cConnect(fd, to, to.length) < 0 && koffi.errno() !== koffi.os.errno["EINPROGRESS"])
  )
    throw new Error(`can't connect (errno ${koffi.errno()})`);
  return fd;
}

/** MSG_OOB, MSG_DONTWAIT */
export const messageFlags = { urgent: 1, dontWait: 0x40 } as const;

export function send(fd: number, bytes: Uint8Array, flags = 0): void {
  if (cSend(fd, bytes, bytes.length, flags) < 0) throw new Error(`can't send (errno ${koffi.errno()})`);
}

/** Returns false after the socket's timeout, and at the end of a connection. */
export function receive(fd: number, bytes: Uint8Array, flags = 0): boolean {
  return cReceive(fd, bytes, bytes.length, flags) > 0;
}
