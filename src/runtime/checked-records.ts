/** Records of a file that grows at its end. Each begins with its length and the SHA-256 of its content. */
import { createHash } from "node:crypto";

const [lengthBytes, digestBytes] = [4, 32];

export function checkedRecord(content: Uint8Array): Buffer {
  const head = Buffer.alloc(lengthBytes);
  head.writeUInt32BE(content.length);
  return Buffer.concat([head, createHash("sha256").update(content).digest(), content]);
}

/** The contents, up to the first record that is damaged: it was being written in a crash. */
export function* checkedContents(bytes: Buffer): Generator<Buffer> {
  for (let at = 0; at + lengthBytes + digestBytes <= bytes.length;) {
    const begin = at + lengthBytes + digestBytes;
    const end = begin + bytes.readUInt32BE(at);
    const content = bytes.subarray(begin, end);
    const digest = bytes.subarray(at + lengthBytes, begin);
    if (end > bytes.length || !createHash("sha256").update(content).digest().equals(digest)) return;
    yield content;
    at = end;
  }
}
