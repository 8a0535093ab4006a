/** Memory into which one call of recvmmsg(2) writes several datagrams. */
import koffi from "koffi";

/** struct mmsghdr, in words of 64 bits. */
const header = { words: 8, vectors: 2, vectorCount: 3, length: 7 } as const;

export class DatagramSlots {
  readonly count: number;
  /** One struct mmsghdr for each slot, and then one struct iovec for each. */
  readonly headers: BigUint64Array;
  readonly #halfWords: Uint32Array;
  readonly #slotBytes: number;
  /** Only pages that a datagram has reached take memory. */
  readonly #bytes: ArrayBuffer;

  constructor(count: number, slotBytes: number) {
    this.count = count;
    this.#slotBytes = slotBytes;
    // The garbage collector never moves the contents of an ArrayBuffer, so the addresses stay valid.
    this.#bytes = new ArrayBuffer(count * slotBytes);
    this.headers = new BigUint64Array(new ArrayBuffer(count * (header.words + 2) * 8));
    this.#halfWords = new Uint32Array(this.headers.buffer);
    for (let slot = 0; slot < count; slot++) {
      const vector = this.headers.subarray(count * header.words + 2 * slot);
      vector.set([koffi.address(new Uint8Array(this.#bytes, slot * slotBytes)), BigInt(slotBytes)]);
      this.headers[slot * header.words + header.vectors] = koffi.address(vector);
      this.headers[slot * header.words + header.vectorCount] = 1n;
    }
  }

  /** A view that is valid until the next reception. Undefined if the datagram was longer than its slot. */
  datagram(slot: number): Uint8Array | undefined {
    const length = this.#halfWords[2 * (slot * header.words + header.length)] ?? 0;
    return length > this.#slotBytes ? undefined : new Uint8Array(this.#bytes, slot * this.#slotBytes, length);
  }
}
