/** Frames on a TCP stream: a length in four bytes, then the content. Their size is limited. */
import type { Socket } from "node:net";
import { frameBytesMax } from "./transport.ts";

const lengthBytes = 4;

export function frameOf(bytes: Uint8Array): Buffer {
  const head = Buffer.allocUnsafe(lengthBytes);
  head.writeUInt32BE(bytes.length);
  return Buffer.concat([head, bytes]);
}

/** Reads the frames of a socket in order. Buffers at most one frame that was not read yet. */
export class FrameReader {
  readonly #socket: Socket;
  #chunks: Buffer[] = [];
  #held = 0;
  #ended = false;
  #error: Error | undefined;
  #wake: (() => void) | undefined;

  constructor(socket: Socket) {
    this.#socket = socket;
    socket.on("data", (chunk: Buffer) => this.#take(chunk));
    socket.once("end", () => this.#end(undefined));
    socket.once("error", (error) => this.#end(error));
    socket.once("close", () => this.#end(undefined));
  }

  /**
   * Returns undefined if the peer closed the stream between two frames. Throws on errors, on invalid lengths, and if
   * the stream ends within a frame.
   */
  async next(): Promise<Buffer | undefined> {
    for (;;) {
      const frame = this.#frame();
      if (frame !== undefined) return frame;
      if (this.#error !== undefined) throw this.#error;
      if (this.#ended && this.#held === 0) return undefined;
      if (this.#ended) throw new Error("the stream ended within a frame");
      const { promise, resolve } = Promise.withResolvers<void>();
      this.#wake = resolve;
      await promise;
    }
  }

  #frame(): Buffer | undefined {
    if (this.#held < lengthBytes) return undefined;
    const held = this.#chunks.length === 1 ? (this.#chunks[0] as Buffer) : Buffer.concat(this.#chunks);
    this.#chunks = [held];
    const length = held.readUInt32BE();
    if (length > frameBytesMax) throw new Error(`a frame has ${length} bytes; the maximum is ${frameBytesMax}`);
    const end = lengthBytes + length;
    if (held.length < end) return undefined;
    this.#chunks = end === held.length ? [] : [held.subarray(end)];
    this.#held = held.length - end;
    return held.subarray(lengthBytes, end);
  }

  #take(chunk: Buffer): void {
    this.#chunks.push(chunk);
    this.#held += chunk.length;
    if (this.#held > frameBytesMax + lengthBytes)
      this.#socket.destroy(new Error("the peer sent more than one frame ahead"));
    this.#wake?.();
  }

  #end(error: Error | undefined): void {
    this.#error ??= error;
    this.#ended = true;
    this.#wake?.();
  }
}
