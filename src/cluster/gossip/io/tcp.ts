/** Short exchanges over TCP: a request, an answer, and sometimes a last message. Each has a deadline. */
import { connect, createServer, type Server, type Socket } from "node:net";
import { formatMemberAddress, hostPortOf } from "../address.ts";
import type { MemberAddress } from "../member.ts";
import { FrameReader, frameOf } from "./frames.ts";
import type { TransportCounters } from "./transport.ts";

/** Maximum number of open streams, incoming and outgoing. Further ones are refused. */
const streamsMax = 128;

/** Deadline of an incoming stream. */
const acceptedTimeoutMs = 10_000;

/** Maximum number of frames that the member that opened a stream may send. */
const framesMax = 2;

type FrameHandler = (from: MemberAddress, frame: Uint8Array) => Uint8Array | undefined;

export class TcpEdge implements AsyncDisposable {
  readonly #server: Server;
  readonly #counters: TransportCounters;
  readonly #sockets = new Set<Socket>();
  #handler: FrameHandler | undefined;

  private constructor(server: Server, counters: TransportCounters) {
    this.#server = server;
    this.#counters = counters;
    server.on("connection", (socket) => {
      // Before the start, connections are refused: a socket that nobody reads would never end.
      if (this.#handler === undefined) socket.destroy();
      else this.#accept(socket, this.#handler).catch(() => this.#counters.streamsFailed++);
    });
  }

  /** Rejects if the port is not available. */
  static async open(host: string, port: number, counters: TransportCounters): Promise<TcpEdge> {
    const server = createServer();
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    server.once("error", reject);
    server.listen(port, host, resolve);
    await promise;
    server.off("error", reject);
    server.on("error", () => counters.streamsFailed++);
    return new TcpEdge(server, counters);
  }

  start(handler: FrameHandler): void {
    this.#handler = handler;
  }

  async dial(
    to: MemberAddress,
    frame: Uint8Array,
    timeoutMs: number,
    answered: (reply: Uint8Array) => Uint8Array | undefined,
  ): Promise<void> {
    if (this.#sockets.size >= streamsMax) {
      this.#counters.streamsRefused++;
      throw new Error(`too many open gossip streams; the maximum is ${streamsMax}`);
    }
    using socket = this.#hold(connect(hostPortOf(to)), timeoutMs);
    this.#counters.streamsOpened++;
    const reader = new FrameReader(socket.socket);
    this.#write(socket.socket, frame);
    const reply = await this.#read(reader);
    if (reply === undefined) throw new Error(`${to} closed the stream without an answer`);
    const last = answered(reply);
    if (last !== undefined) this.#write(socket.socket, last);
    await finish(socket.socket);
  }

  async #accept(accepted: Socket, handler: FrameHandler): Promise<void> {
    if (this.#sockets.size >= streamsMax) {
      this.#counters.streamsRefused++;
      accepted.destroy();
      return;
    }
    this.#counters.streamsAccepted++;
    using held = this.#hold(accepted, acceptedTimeoutMs);
    const { socket } = held;
    const from = formatMemberAddress(socket.remoteAddress ?? "", socket.remotePort ?? 0);
    const reader = new FrameReader(socket);
    for (let frames = 0; frames < framesMax; frames++) {
      const frame = await this.#read(reader);
      if (frame === undefined) break;
      const reply = handler(from, frame);
      if (reply === undefined) break;
      this.#write(socket, reply);
    }
    await finish(socket);
  }

  async #read(reader: FrameReader): Promise<Buffer | undefined> {
    const frame = await reader.next();
    this.#counters.streamBytesReceived += frame?.length ?? 0;
    return frame;
  }

  #write(socket: Socket, frame: Uint8Array): void {
    this.#counters.streamBytesSent += frame.length;
    socket.write(frameOf(frame));
  }

  /** Destroys the socket when it is disposed, or with an error at the deadline. */
  #hold(socket: Socket, timeoutMs: number): { readonly socket: Socket } & Disposable {
    const timer = setTimeout(
      () => socket.destroy(new Error(`the gossip stream did not end within ${timeoutMs} ms`)),
      timeoutMs,
    );
    this.#sockets.add(socket);
    return {
      socket,
      [Symbol.dispose]: () => {
        clearTimeout(timer);
        this.#sockets.delete(socket);
        socket.destroy();
      },
    };
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const socket of this.#sockets) socket.destroy();
    await new Promise<void>((resolve) => this.#server.close(() => resolve()));
  }
}

/** Ends this side of the stream. Resolves when all data was sent or the stream is broken. */
async function finish(socket: Socket): Promise<void> {
  if (socket.destroyed) return;
  const { promise, resolve } = Promise.withResolvers<void>();
  socket.once("close", () => resolve());
  socket.end(resolve);
  await promise;
}
