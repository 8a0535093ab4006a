/**
 * A netlink socket for requests, dumps and multicast events.
 *
 * It handles sequence numbers, acknowledgements and errors, including the kernel's error texts. It belongs to the
 * network namespace in which its thread was when the socket was opened.
 */

import type { DatagramSlots } from "../datagram-slots.ts";
import { type ErrnoName, errnoName, KernelError } from "../kernel-error.ts";
import {
  addressFamily,
  KernelSocket,
  messageFlag,
  optionLevel,
  type Received,
  socketOption,
  socketType,
} from "../libc.ts";
import {
  align4,
  concatBytes,
  decodeAttributes,
  decodeMessages,
  encodeMessage,
  type NetlinkMessage,
  viewOf,
} from "./attributes.ts";

export const netlinkFamily = { route: 0, sockDiag: 4, xfrm: 6, netfilter: 12, generic: 16 } as const;
export type NetlinkFamily = (typeof netlinkFamily)[keyof typeof netlinkFamily];

export const messageFlags = {
  request: 0x1,
  acknowledge: 0x4,
  /** The table has changed during the dump. */
  dumpInterrupted: 0x10,
  dump: 0x300,
  /** With `create`: replace an existing object. */
  replace: 0x100,
  /** With `create`: fail with EEXIST if the object exists. */
  exclusive: 0x200,
  create: 0x400,
} as const;

export interface NetlinkRequest {
  readonly type: number;
  readonly flags: number;
  readonly payload: Uint8Array;
}

/** The payload of a message is in `view` from `start` to `end`. The next datagram overwrites it. */
export type PayloadVisitor = (view: DataView, start: number, end: number) => void;

export interface NetlinkSocketOptions {
  /** Multicast groups by number (1 and up), joined before the constructor returns. */
  readonly groups?: readonly number[];
  /** How long {@link NetlinkSocket.receive} waits for a datagram, and a request for its answer. */
  readonly receiveTimeoutMs?: number;
}

/** The kernel answers a request synchronously, so no answer will come after this time. */
const defaultReceiveTimeoutMs = 5_000;
/** Datagrams of a dump have up to 32 KiB, those of nflog up to 64 KiB. */
export const datagramBytes = 128 * 1024;
/** Maximum number of passes for a consistent dump of a table that keeps changing. */
const maxDumpPasses = 10;
/** Maximum number of messages in the answer to a request that is not a dump. */
const maxAnswerMessages = 10_000;

/** Their answers must fit into the default receive buffer. */
const requestsPerDatagram = 32;
/** struct nlmsghdr */
const header = { length: 0, type: 4, sequence: 8, bytes: 16 } as const;

const messageType = { noop: 1, error: 2, done: 3, overrun: 4, firstOfFamily: 16 } as const;
const netlinkOption = { joinGroup: 1, capAcknowledgement: 10, extendedAcknowledgement: 11, strictCheck: 12 } as const;
const extendedFlag = { capped: 0x100, attributes: 0x200 } as const;
const extendedMessageAttribute = 1;
const familyNames: Readonly<Record<number, string>> = { 0: "route", 4: "sock_diag", 12: "netfilter", 16: "generic" };

/** The buffers of closed sockets. Each listing opens a socket, and a new buffer for each would cause full garbage collections. */
const spareBuffers: Uint8Array[] = [];
const spareBuffersMax = 4;

export class NetlinkSocket implements Disposable {
  readonly #socket: KernelSocket;
  readonly #family: string;
  /** Not filled with zeros, so that it takes memory only as far as the kernel has written to it. */
  readonly #buffer = spareBuffers.pop() ?? new Uint8Array(Buffer.allocUnsafeSlow(datagramBytes).buffer);
  readonly #view = viewOf(this.#buffer);
  #sequence = 0;
  #isClosed = false;

  constructor(family: NetlinkFamily, options: NetlinkSocketOptions = {}) {
    this.#family = familyNames[family] ?? String(family);
    this.#socket = new KernelSocket(`netlink ${this.#family} socket`, addressFamily.netlink, socketType.raw, family);
    try {
      for (const option of [netlinkOption.capAcknowledgement, netlinkOption.extendedAcknowledgement])
        this.#socket.setOption(optionLevel.netlink, option, 1);
      if (family === netlinkFamily.route) this.#socket.setOption(optionLevel.netlink, netlinkOption.strictCheck, 1);
      this.#socket.setReceiveTimeout(options.receiveTimeoutMs ?? defaultReceiveTimeoutMs);
      this.#socket.bind(kernelAddress);
      for (const group of options.groups ?? [])
        this.#socket.setOption(optionLevel.netlink, netlinkOption.joinGroup, group);
    } catch (error) {
      this.#socket[Symbol.dispose]();
      throw error;
    }
  }

  /**
   * Sends a request, and returns the messages that precede the acknowledgement.
   * @param operation description for error messages: "create vxlan baton7"
   * @throws KernelError if the kernel refuses the request or does not answer
   */
  request(type: number, flags: number, payload: Uint8Array, operation = `request ${type}`): readonly NetlinkMessage[] {
    const sequence = this.#send([{ type, flags: flags | messageFlags.acknowledge, payload }], operation);
    const answers: NetlinkMessage[] = [];
    while (answers.length <= maxAnswerMessages) {
      for (const message of this.#answers(sequence, operation)) {
        if (message.type !== messageType.error) {
          answers.push(message);
          continue;
        }
        throwIfRefused(message, operation);
        return answers;
      }
    }
    throw new KernelError(operation, "EMSGSIZE", `more than ${maxAnswerMessages} messages in one answer`);
  }

  /**
   * Sends requests in one datagram. The kernel handles them before the call returns, and answers only those that it
   * refuses.
   * @throws KernelError with the first refusal
   */
  batch(requests: readonly NetlinkRequest[], operation: string): void {
    const sequence = this.#send(requests, operation);
    let refusal: NetlinkMessage | undefined;
    for (;;) {
      const received = this.#socket.receive(this.#buffer, messageFlag.dontWait);
      if (received === "empty") break;
      if (received === "overflow") throw new KernelError(operation, "ENOBUFS");
      refusal ??= decodeMessages(this.#buffer.slice(0, received))?.find((message) => message.sequence === sequence);
    }
    if (refusal !== undefined) throwIfRefused(refusal, operation);
  }

  /** Like {@link request}, but returns a refusal instead of throwing it. */
  tryRequest(type: number, flags: number, payload: Uint8Array, operation: string): NetlinkOutcome {
    return outcomeOf(() => this.request(type, flags, payload, operation));
  }

  /**
   * Dumps a table in one pass and yields each message as it arrives, for tables that are too large to keep in memory.
   * Returns whether the table has changed meanwhile; then entries may be missing or occur twice.
   *
   * The socket must not be used otherwise until the generator ends. Leaving the loop early still reads the rest of the
   * dump.
   */
  *stream(type: number, payload: Uint8Array, operation = `dump ${type}`): Generator<NetlinkMessage, DumpEnd, void> {
    const sequence = this.#send([{ type, flags: messageFlags.dump, payload }], operation);
    let interrupted = false;
    let done = false;
    try {
      while (!done) {
        for (const message of this.#answers(sequence, operation)) {
          if ((message.flags & messageFlags.dumpInterrupted) !== 0) interrupted = true;
          if (message.type === messageType.error || message.type === messageType.done) {
            done = true;
            if (message.payload.length >= 4) throwIfRefused(message, operation);
            break;
          }
          yield message;
        }
      }
    } finally {
      if (!done) this.#drain(sequence);
    }
    return { interrupted };
  }

  /**
   * Like {@link stream}, but the kernel works in libuv's thread pool. `visit` gets the messages of each datagram. The socket
   * must not be used otherwise or closed until the promise settles.
   */
  async dumpInBackground(
    type: number,
    payload: Uint8Array,
    operation: string,
    visit: (messages: readonly NetlinkMessage[]) => void,
  ): Promise<void> {
    const request = this.#encode([{ type, flags: messageFlags.dump, payload }]);
    const sequence = this.#sequence;
    if (!(await this.#socket.sendInBackground(request, kernelAddress)))
      throw new KernelError(operation, "EIO", "could not send the request");
    let end: NetlinkMessage | undefined;
    try {
      while (end === undefined) {
        const received = await this.#socket.receiveInBackground(this.#buffer);
        if (received === undefined) throw new KernelError(operation, "EIO", "could not receive the answer");
        const messages = this.#answers(sequence, operation, received);
        end = messages.find(endsDump);
        visit(messages.filter((message) => !endsDump(message)));
      }
    } finally {
      if (end === undefined) this.#drain(sequence);
    }
    if (end.payload.length >= 4) throwIfRefused(end, operation);
  }

  /**
   * Like {@link stream}, but copies nothing and creates no object for a message. Each step reads one datagram. A caller
   * that leaves early must close the socket, which ends the dump.
   */
  *scan(type: number, payload: Uint8Array, operation: string, visit: PayloadVisitor): Generator<void, void> {
    const sequence = this.#send([{ type, flags: messageFlags.dump, payload }], operation);
    for (;;) {
      const error = this.#visitAnswers(sequence, operation, visit);
      if (error === 0) return;
      if (error !== undefined) throw new KernelError(operation, errnoName(error));
      yield;
    }
  }

  /**
   * Sends many requests that have one answer each, and returns the errno of each refusal in their order.
   * @param visit gets the answers. Without it, the kernel only acknowledges the requests.
   */
  requestEach(
    type: number,
    payloads: readonly Uint8Array[],
    operation: string,
    visit?: PayloadVisitor,
  ): (ErrnoName | undefined)[] {
    const flags = visit === undefined ? messageFlags.acknowledge : 0;
    const refusals: (ErrnoName | undefined)[] = [];
    while (refusals.length < payloads.length) {
      const some = payloads.slice(refusals.length, refusals.length + requestsPerDatagram);
      const sequence = this.#send(
        some.map((payload) => ({ type, flags, payload })),
        operation,
      );
      for (const _ of some) {
        const error = this.#visitAnswers(sequence, operation, visit);
        refusals.push(error ? errnoName(error) : undefined);
      }
    }
    return refusals;
  }

  /**
   * Returns a consistent dump of a table. An interrupted pass is repeated, up to {@link maxDumpPasses} passes; then the
   * last one is returned.
   */
  dump(type: number, payload: Uint8Array, operation = `dump ${type}`): readonly NetlinkMessage[] {
    let messages: NetlinkMessage[] = [];
    for (let pass = 0; pass < maxDumpPasses; pass++) {
      messages = [];
      const entries = this.stream(type, payload, operation);
      let step = entries.next();
      while (step.done !== true) {
        messages.push(step.value);
        step = entries.next();
      }
      if (!step.value.interrupted) break;
    }
    return messages;
  }

  /** Like {@link dump}, but returns a refusal instead of throwing it. */
  tryDump(type: number, payload: Uint8Array, operation: string): NetlinkOutcome {
    return outcomeOf(() => this.dump(type, payload, operation));
  }

  /** Receives one datagram of events into `buffer`, which should have {@link datagramBytes}. */
  receive(buffer: Uint8Array, flags = 0): Received {
    return this.#socket.receive(buffer, flags);
  }

  /** Receives the datagrams of events that wait, and returns their number. */
  receiveMany(slots: DatagramSlots): Received {
    return this.#socket.receiveMany(slots);
  }

  /** Waits for events. Abort the wait before the socket is closed. */
  readable(signal: AbortSignal): Promise<void> {
    return this.#socket.readable(signal);
  }

  /** Attaches a classic BPF program (array of struct sock_filter) that filters datagrams of events. */
  attachFilter(instructions: Uint8Array): void {
    this.#socket.attachFilter(instructions);
  }

  /** A batch must fit into the buffer. Without CAP_NET_ADMIN on the host, the size stays as it is. */
  setSendBuffer(bytes: number): void {
    this.#socket.trySetOption(optionLevel.socket, socketOption.sendBufferForce, bytes);
  }

  /** Returns the size that the kernel has granted: without CAP_NET_ADMIN it is limited by net.core.rmem_max. */
  setReceiveBuffer(bytes: number): number {
    if (this.#socket.trySetOption(optionLevel.socket, socketOption.receiveBufferForce, bytes) !== undefined)
      this.#socket.setOption(optionLevel.socket, socketOption.receiveBuffer, bytes);
    return this.#socket.getNumberOption(optionLevel.socket, socketOption.receiveBuffer);
  }

  [Symbol.dispose](): void {
    this.#socket[Symbol.dispose]();
    if (!this.#isClosed && spareBuffers.length < spareBuffersMax) spareBuffers.push(this.#buffer);
    this.#isClosed = true;
  }

  #send(requests: readonly NetlinkRequest[], operation: string): number {
    const errno = this.#socket.send(this.#encode(requests), kernelAddress);
    if (errno !== undefined) throw new KernelError(operation, errno);
    return this.#sequence;
  }

  /** Gives the requests the next sequence number. */
  #encode(requests: readonly NetlinkRequest[]): Uint8Array {
    this.#sequence = (this.#sequence + 1) >>> 0;
    const messages = requests.map(({ type, flags, payload }) =>
      encodeMessage({ type, flags: flags | messageFlags.request, sequence: this.#sequence }, payload),
    );
    const [first, second] = messages;
    return first && !second ? first : concatBytes(messages);
  }

  /**
   * Receives a datagram, and returns its messages for this request. Others belong to earlier requests that were
   * abandoned.
   * @param received the length of a datagram that is in the buffer already
   */
  #answers(sequence: number, operation: string, received = this.#receiveAnswers(operation)): readonly NetlinkMessage[] {
    const messages = decodeMessages(this.#buffer.slice(0, received));
    if (messages === undefined) throw new KernelError(operation, "EBADMSG", "malformed netlink datagram");
    return messages.filter((message) => message.sequence === sequence && message.type !== messageType.noop);
  }

  /** Receives a datagram. If that ends the request, it returns the error's number, or 0 for success. */
  #visitAnswers(sequence: number, operation: string, visit: PayloadVisitor | undefined): number | undefined {
    const received = this.#receiveAnswers(operation);
    const view = this.#view;
    for (let start = 0; start < received;) {
      const end = start + view.getUint32(start + header.length, true);
      const payload = start + header.bytes;
      if (end < payload || end > received) throw new KernelError(operation, "EBADMSG", "malformed netlink datagram");
      const type = view.getUint16(start + header.type, true);
      if (view.getUint32(start + header.sequence, true) === sequence) {
        if (type === messageType.error || type === messageType.done)
          return end - payload < 4 ? 0 : Math.abs(view.getInt32(payload, true));
        if (type >= messageType.firstOfFamily) visit?.(view, payload, end);
      }
      start = align4(end);
    }
    return undefined;
  }

  /** Returns the length of the datagram in the buffer. */
  #receiveAnswers(operation: string): number {
    const received = this.#socket.receive(this.#buffer, 0);
    if (received === "empty") throw new KernelError(operation, "ETIMEDOUT", "the kernel did not answer");
    if (received === "overflow") throw new KernelError(operation, "ENOBUFS");
    if (received > this.#buffer.length) throw new KernelError(operation, "EMSGSIZE", `datagram of ${received} bytes`);
    return received;
  }

  /** Reads the rest of a dump, because the kernel refuses another dump before the end of this one. */
  #drain(sequence: number): void {
    for (;;) {
      const received = this.#socket.receive(this.#buffer, 0);
      if (typeof received !== "number" || received > this.#buffer.length) return;
      const messages = decodeMessages(this.#buffer.subarray(0, received)) ?? [];
      if (messages.some((message) => message.sequence === sequence && endsDump(message))) return;
    }
  }
}

export interface DumpEnd {
  readonly interrupted: boolean;
}

export type NetlinkOutcome =
  | { readonly ok: true; readonly messages: readonly NetlinkMessage[] }
  | { readonly ok: false; readonly error: KernelError };

function outcomeOf(call: () => readonly NetlinkMessage[]): NetlinkOutcome {
  try {
    return { ok: true, messages: call() };
  } catch (error) {
    if (error instanceof KernelError) return { ok: false, error };
    throw error;
  }
}

/** Returns the errno and the kernel's text from an NLMSG_ERROR or NLMSG_DONE, or `undefined` if it reports success. */
function refusalOf(message: NetlinkMessage): { errno: ErrnoName; detail: string } | undefined {
  if (message.payload.length < 4) return { errno: "EBADMSG", detail: "malformed acknowledgement" };
  const error = viewOf(message.payload).getInt32(0, true);
  return error === 0 ? undefined : { errno: errnoName(Math.abs(error)), detail: extendedDetail(message) };
}

function extendedDetail(message: NetlinkMessage): string {
  if ((message.flags & extendedFlag.attributes) === 0) return "";
  const start = message.type === messageType.done ? 4 : acknowledgedBytes(message);
  return decodeAttributes(message.payload.subarray(start))?.text(extendedMessageAttribute) ?? "";
}

/** Length of the errno, the header of the request and, unless the kernel has omitted it, the body of the request. */
function acknowledgedBytes(message: NetlinkMessage): number {
  const headerEnd = 20;
  if ((message.flags & extendedFlag.capped) !== 0 || message.payload.length < headerEnd) return headerEnd;
  return 4 + ((viewOf(message.payload).getUint32(4, true) + 3) & ~3);
}

function throwIfRefused(message: NetlinkMessage, operation: string): void {
  const refusal = refusalOf(message);
  if (refusal !== undefined) throw new KernelError(operation, refusal.errno, refusal.detail);
}

function endsDump(message: NetlinkMessage): boolean {
  return message.type === messageType.done || message.type === messageType.error;
}

/** sockaddr_nl with port 0: the kernel as a destination, or any free port for bind. */
const kernelAddress = concatBytes([Uint8Array.of(addressFamily.netlink, 0), new Uint8Array(10)]);
