/**
 * An endless byte stream in which every byte depends on its position, so that lost, repeated and foreign data is
 * detected.
 *
 * It consists of blocks of 64 KiB: 8 bytes with the number of the block, then bytes that are the same in every block.
 * The check is one memcmp for each part of a block, so that every byte can be checked at full speed.
 */

const blockBytes = 65_536;
const numberBytes = 8;
const body = pseudoRandomBytes(blockBytes, 0x9e3779b9);

/** Returns `length` bytes of the stream, from `position`. */
export function contentAt(position: number, length: number): Buffer {
  const out = Buffer.allocUnsafe(length);
  for (const part of parts(position, length)) blockAt(part.block).copy(out, part.offset, part.from, part.to);
  return out;
}

/** Returns the position of the first wrong byte, or undefined if all are correct. */
export function firstDifference(piece: Buffer, position: number): number | undefined {
  for (const part of parts(position, piece.length)) {
    const block = blockAt(part.block);
    const end = part.offset + part.to - part.from;
    if (block.compare(piece, part.offset, end, part.from, part.to) === 0) continue;
    const wrong = piece.findIndex(
      (byte, index) => index >= part.offset && byte !== block[part.from + index - part.offset],
    );
    return position + wrong;
  }
  return undefined;
}

interface Part {
  readonly block: number;
  /** Offset within the block. */
  readonly from: number;
  readonly to: number;
  /** Offset within the piece. */
  readonly offset: number;
}

function* parts(position: number, length: number): Generator<Part> {
  for (let offset = 0; offset < length;) {
    const from = (position + offset) % blockBytes;
    const to = Math.min(blockBytes, from + length - offset);
    yield { block: Math.floor((position + offset) / blockBytes), from, to, offset };
    offset += to - from;
  }
}

/** Returns a block. All calls share one buffer, which contains the block of the last call. */
function blockAt(number: number): Buffer {
  body.writeBigUInt64BE(BigInt(number));
  return body;
}

/** xorshift32, so that every process generates the same bytes. */
function pseudoRandomBytes(length: number, seed: number): Buffer {
  const bytes = Buffer.alloc(length);
  let state = seed;
  for (let index = numberBytes; index < length; index++) {
    state ^= state << 13;
    state ^= state >>> 17;
    state ^= state << 5;
    bytes[index] = state & 0xff;
  }
  return bytes;
}
