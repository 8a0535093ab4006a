/** Sockets that wait for their cut, the longest silent first. Each takes 64 bytes, and no object. */
import type { TcpSocketName } from "../kernel/sockets/sock-diag-codec.ts";
import { nameBytes, SocketRow } from "../kernel/sockets/socket-row.ts";

const socketsPerChunk = 1_024;
const rowBytes = nameBytes + 4;
/** A sort key has a socket's silence above its position. */
const positions = 2 ** 26;
const silenceStepMs = 32;

/** Add all sockets before you take the first. */
export class SocketQueue {
  readonly #chunks: DataView[] = [];
  readonly #row = new SocketRow();
  #keys: Float64Array | undefined;
  #size = 0;

  get size(): number {
    return this.#size;
  }

  /** Keeps the memory for the next sockets. */
  clear(): void {
    this.#size = 0;
    this.#keys = undefined;
  }

  add(row: SocketRow, silentMs: number): void {
    const { chunk, start } = this.#placeOf(this.#size++);
    row.copyName(chunk, start);
    chunk.setUint32(start + nameBytes, silentMs / silenceStepMs);
  }

  take(count: number): TcpSocketName[] {
    this.#keys ??= new Float64Array(this.#size).map((_, position) => this.#keyOf(position)).sort();
    const keys = this.#keys.subarray(Math.max(0, this.#size - count), this.#size);
    this.#size -= keys.length;
    return Array.from(keys.reverse(), (key) => {
      const { chunk, start } = this.#placeOf(key % positions);
      const { socketFamily, local, localPort, remote, remotePort, device, cookie } = this.#row.moveTo(
        chunk,
        start,
        start + nameBytes,
      );
      return { socketFamily, local, localPort, remote, remotePort, device, cookie };
    });
  }

  #keyOf(position: number): number {
    const { chunk, start } = this.#placeOf(position);
    return chunk.getUint32(start + nameBytes) * positions + position;
  }

  #placeOf(position: number): { readonly chunk: DataView; readonly start: number } {
    const index = Math.floor(position / socketsPerChunk);
    this.#chunks[index] ??= new DataView(new ArrayBuffer(socketsPerChunk * rowBytes));
    return { chunk: this.#chunks[index], start: (position % socketsPerChunk) * rowBytes };
  }
}
