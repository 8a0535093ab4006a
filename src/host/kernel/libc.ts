/**
 * Sockets that Node.js does not support, through the C library.
 *
 * Each {@link KernelSocket} owns one file descriptor. Only {@link KernelSocket.receive} blocks, on a socket with a
 * timeout. Supports Linux on x64 and arm64, which are little-endian and have 64 bits.
 */
import { promisify } from "node:util";
import koffi from "koffi";
import type { DatagramSlots } from "./datagram-slots.ts";
import { type ErrnoName, errnoName, KernelError } from "./kernel-error.ts";
import { readable } from "./readiness.ts";

const libc = koffi.load(null);
const cSocket = libc.func("int socket(int domain, int type, int protocol)");
const cBind = libc.func("int bind(int fd, const void *address, unsigned int length)");
const cSendTo = libc.func(
  "intptr_t sendto(int fd, const void *bytes, size_t length, int flags, const void *address, unsigned int addressLength)",
);
const cReceive = libc.func("intptr_t recv(int fd, void *buffer, size_t length, int flags)");
const cReceiveMany = libc.func("int recvmmsg(int fd, void *headers, unsigned int count, int flags, void *timeout)");
const cSetOption = libc.func("int setsockopt(int fd, int level, int name, const void *value, unsigned int length)");
const cGetOption = libc.func("int getsockopt(int fd, int level, int name, void *value, void *length)");
/** struct sock_fprog */
koffi.struct("sock_fprog", { length: "uint16_t", instructions: "const void *" });
const cAttachFilter = libc.func(
  "int setsockopt(int fd, int level, int name, const sock_fprog *program, unsigned int length)",
);
const cMemoryFile = libc.func("int memfd_create(const char *name, unsigned int flags)");
const cControlBytes = libc.func("int ioctl(int fd, unsigned long request, void *bytes)");
const cControlNumber = libc.func("int ioctl(int fd, unsigned long request, size_t number)");
const cClose = libc.func("int close(int fd)");
const cMaskSignals = libc.func("int pthread_sigmask(int how, const void *signals, void *before)");

export const addressFamily = { unix: 1, inet: 2, inet6: 10, netlink: 16, packet: 17 } as const;
export const socketType = { stream: 1, datagram: 2, raw: 3 } as const;
export const messageFlag = { truncate: 0x20, dontWait: 0x40 } as const;
export const optionLevel = { socket: 1, ipv6: 41, netlink: 270 } as const;
export const socketOption = {
  reuseAddress: 2,
  ipv6Only: 26,
  sendBuffer: 7,
  receiveBuffer: 8,
  attachFilter: 26,
  peerCredentials: 17,
  receiveTimeout: 20,
  sendBufferForce: 32,
  receiveBufferForce: 33,
  mark: 36,
  networkCookie: 71,
} as const;

/** How often a call is repeated that signals have interrupted. */
const maxInterrupts = 100;
const filterProgramBytes = 16;
const bytesPerInstruction = 8;
const closeOnExec = 0o2000000;

/** Length of the datagram, which exceeds the buffer if the datagram was truncated; or why there is none. */
export type Received = number | "empty" | "overflow";

export class KernelSocket implements Disposable {
  readonly #what: string;
  #fd: number;

  /** @param what name for error messages: "netlink route socket" */
  constructor(what: string, domain: number, type: number, protocol: number) {
    this.#what = what;
    this.#fd = cSocket(domain, type | closeOnExec, protocol);
    if (this.#fd < 0) throw this.#error("open");
  }

  bind(address: Uint8Array): void {
    if (cBind(this.#fd, address, address.length) < 0) throw this.#error("bind");
  }

  /**
   * Does not wait. Returns the errno instead of throwing, because a failure may depend on the packet and on the
   * network.
   */
  send(bytes: Uint8Array, address: Uint8Array): ErrnoName | undefined {
    for (let attempt = 0; attempt < maxInterrupts; attempt++) {
      const sent = cSendTo(this.#fd, bytes, bytes.length, messageFlag.dontWait, address, address.length);
      if (sent === bytes.length) return undefined;
      if (sent >= 0) return "EMSGSIZE";
      const errno = errnoName(koffi.errno());
      if (errno !== "EINTR") return errno;
    }
    return "EINTR";
  }

  /** Waits up to the receive timeout of the socket, or not at all with {@link messageFlag.dontWait}. */
  receive(buffer: Uint8Array, flags: number): Received {
    return this.#received(() => cReceive(this.#fd, buffer, buffer.length, flags | messageFlag.truncate));
  }

  /** Like {@link send}, but a thread of libuv's pool does the kernel's work. Returns false after a failure, whose errno stays in that thread. */
  async sendInBackground(bytes: Uint8Array, address: Uint8Array): Promise<boolean> {
    const sent = await promisify(cSendTo.async)(
      this.#fd,
      bytes,
      bytes.length,
      messageFlag.dontWait,
      address,
      address.length,
    );
    return sent === bytes.length;
  }

  /** Likewise for {@link receive}. It does not wait for a datagram, and returns undefined after a failure. */
  async receiveInBackground(buffer: Uint8Array): Promise<number | undefined> {
    const flags = messageFlag.dontWait | messageFlag.truncate;
    const received = Number(await promisify(cReceive.async)(this.#fd, buffer, buffer.length, flags));
    return received < 0 ? undefined : received;
  }

  /** Does not wait. Returns the number of datagrams. An overflow after the first of them is the next call's result. */
  receiveMany({ headers, count }: DatagramSlots): Received {
    return this.#received(() =>
      cReceiveMany(this.#fd, headers, count, messageFlag.dontWait | messageFlag.truncate, null),
    );
  }

  #received(call: () => number): Received {
    for (let attempt = 0; attempt < maxInterrupts; attempt++) {
      const result = call();
      if (result >= 0) return result;
      const errno = errnoName(koffi.errno());
      if (errno === "EAGAIN") return "empty";
      if (errno === "ENOBUFS") return "overflow";
      if (errno !== "EINTR") throw new KernelError(`receive on ${this.#what}`, errno);
    }
    return "empty";
  }

  /** Waits until {@link receive} may return something. Abort the wait before the socket is closed. */
  readable(signal: AbortSignal): Promise<void> {
    return readable(this.#fd, signal);
  }

  /**
   * Attaches a classic BPF program that selects the datagrams to receive. `instructions` is an array of struct
   * sock_filter.
   */
  attachFilter(instructions: Uint8Array): void {
    const program = { length: instructions.length / bytesPerInstruction, instructions };
    if (cAttachFilter(this.#fd, optionLevel.socket, socketOption.attachFilter, program, filterProgramBytes) < 0)
      throw this.#error("attach a filter to");
  }

  setOption(level: number, name: number, value: number | Uint8Array): void {
    const errno = this.trySetOption(level, name, value);
    if (errno !== undefined) throw new KernelError(`set option ${level}/${name} of ${this.#what}`, errno);
  }

  trySetOption(level: number, name: number, value: number | Uint8Array): ErrnoName | undefined {
    const bytes = typeof value === "number" ? int32Bytes(value) : value;
    if (cSetOption(this.#fd, level, name, bytes, bytes.length) < 0) return errnoName(koffi.errno());
    return undefined;
  }

  getNumberOption(level: number, name: number): number {
    const value = new Int32Array(1);
    const errno = this.tryGetOption(level, name, value);
    if (errno !== undefined) throw new KernelError(`get option ${level}/${name} of ${this.#what}`, errno);
    return value[0] ?? 0;
  }

  /** Reads the option into `value`, which must have the length of the option. */
  tryGetOption(level: number, name: number, value: Int32Array | Uint8Array): ErrnoName | undefined {
    const length = Uint32Array.of(value.byteLength);
    return cGetOption(this.#fd, level, name, value, length) < 0 ? errnoName(koffi.errno()) : undefined;
  }

  /** Makes {@link receive} return "empty" if nothing arrives within this time. */
  setReceiveTimeout(timeoutMs: number): void {
    const seconds = Math.floor(timeoutMs / 1000);
    const timeval = BigInt64Array.of(BigInt(seconds), BigInt(Math.round((timeoutMs - seconds * 1000) * 1000)));
    this.setOption(optionLevel.socket, socketOption.receiveTimeout, new Uint8Array(timeval.buffer));
  }

  [Symbol.dispose](): void {
    if (this.#fd < 0) return;
    cClose(this.#fd);
    this.#fd = -1;
  }

  #error(verb: string): KernelError {
    return new KernelError(`${verb} ${this.#what}`, errnoName(koffi.errno()));
  }
}

/** Of the process at the other end of a unix socket. `pid` is 0 if it is outside this PID namespace. */
export function peerCredentials(file: number): { readonly pid: number; readonly uid: number } {
  // struct ucred
  const value = new Uint32Array(3);
  if (cGetOption(file, optionLevel.socket, socketOption.peerCredentials, value, Uint32Array.of(value.byteLength)) < 0)
    throw new KernelError("get the peer of a unix socket", errnoName(koffi.errno()));
  const [pid = 0, uid = 0] = value;
  return { pid, uid };
}

/** Sends a request to the driver of an open device. Returns the errno if it fails. */
export function controlDevice(file: number, request: number, argument: Uint8Array | number): ErrnoName | undefined {
  const result =
    typeof argument === "number" ? cControlNumber(file, request, argument) : cControlBytes(file, request, argument);
  return result < 0 ? errnoName(koffi.errno()) : undefined;
}

/** Creates an empty file in memory and returns its descriptor. The caller closes it. */
export function openMemoryFile(name: string): number {
  const file = cMemoryFile(name, 1);
  if (file < 0) throw new KernelError("create a file in memory", errnoName(koffi.errno()));
  return file;
}

/** sigset_t */
const allSignals = new Uint8Array(128).fill(0xff);
const maskChange = { block: 0, set: 2 } as const;

/** Delays this thread's signals while it runs a synchronous call that would fail with EINTR. */
export function withoutSignals<T>(call: () => T): T {
  const before = Buffer.allocUnsafe(allSignals.length);
  cMaskSignals(maskChange.block, allSignals, before);
  try {
    return call();
  } finally {
    cMaskSignals(maskChange.set, before, null);
  }
}

function int32Bytes(value: number): Uint8Array {
  const bytes = new Uint8Array(4);
  new DataView(bytes.buffer).setUint32(0, value >>> 0, true);
  return bytes;
}
