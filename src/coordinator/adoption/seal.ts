/** Proves that a coordinator of this cluster has made what a node hands back, and for which purpose. */
import { createHmac, createSecretKey, type KeyObject, timingSafeEqual } from "node:crypto";

const tagBytes = 16;

export class Seal {
  readonly #key: KeyObject;

  constructor(secret: string) {
    this.#key = createSecretKey(Buffer.from(secret));
  }

  close(purpose: string, content: Uint8Array): Uint8Array {
    return Buffer.concat([this.#tag(purpose, content), content]);
  }

  /** Undefined if the data was changed, or sealed with another secret or for another purpose. */
  open(purpose: string, data: Uint8Array): Uint8Array | undefined {
    if (data.length < tagBytes) return undefined;
    const content = data.subarray(tagBytes);
    return timingSafeEqual(data.subarray(0, tagBytes), this.#tag(purpose, content)) ? content : undefined;
  }

  #tag(purpose: string, content: Uint8Array): Buffer {
    return createHmac("sha256", this.#key).update(`${purpose}\n`).update(content).digest().subarray(0, tagBytes);
  }
}
