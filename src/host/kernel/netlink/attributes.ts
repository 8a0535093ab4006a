/**
 * Encodes and decodes netlink messages and their attributes (man 7 netlink, RFC 3549).
 *
 * The decoders never read out of bounds, whatever lengths the input contains, and return `undefined` for malformed
 * input. Numbers are little-endian, as on all supported hosts. Those with `be` in their name are in network order.
 */

export interface NetlinkMessage {
  readonly type: number;
  readonly flags: number;
  readonly sequence: number;
  /** Netlink port of the process whose request caused the message; 0 is the kernel. */
  readonly port: number;
  /** The family's own header, then attributes. A view, not a copy. */
  readonly payload: Uint8Array;
}

const messageHeaderBytes = 16;
const attributeHeaderBytes = 4;
export const nestedFlag = 0x8000;
/** Removes the flags "nested" and "network byte order". */
const attributeTypeMask = 0x3fff;

export function encodeMessage(
  header: { readonly type: number; readonly flags: number; readonly sequence: number },
  payload: Uint8Array,
): Uint8Array {
  const bytes = pooledBytes(messageHeaderBytes + payload.length);
  const view = viewOf(bytes);
  view.setUint32(0, bytes.length, true);
  view.setUint16(4, header.type, true);
  view.setUint16(6, header.flags, true);
  view.setUint32(8, header.sequence, true);
  bytes.set(payload, messageHeaderBytes);
  return bytes;
}

/** Returns all messages of one datagram, or `undefined` if one of them does not fit into it. */
export function decodeMessages(datagram: Uint8Array): readonly NetlinkMessage[] | undefined {
  const view = viewOf(datagram);
  const messages: NetlinkMessage[] = [];
  let start = 0;
  while (datagram.length - start >= messageHeaderBytes) {
    const length = view.getUint32(start, true);
    if (length < messageHeaderBytes || length > datagram.length - start) return undefined;
    messages.push({
      type: view.getUint16(start + 4, true),
      flags: view.getUint16(start + 6, true),
      sequence: view.getUint32(start + 8, true),
      port: view.getUint32(start + 12, true),
      payload: datagram.subarray(start + messageHeaderBytes, start + length),
    });
    start += align4(length);
  }
  return start < datagram.length ? undefined : messages;
}

/**
 * Calls `visit` with the type and the bounds of each attribute in bytes[start, end). Returns false at the first one
 * that does not fit. Allocates nothing, because callers read many thousands of messages per second.
 */
export function walkAttributes(
  bytes: Uint8Array,
  start: number,
  end: number,
  visit: (type: number, start: number, end: number) => void,
): boolean {
  if (start < 0 || end > bytes.length) return false;
  let at = start;
  while (end - at >= attributeHeaderBytes) {
    const length = (bytes[at] ?? 0) | ((bytes[at + 1] ?? 0) << 8);
    const type = ((bytes[at + 2] ?? 0) | ((bytes[at + 3] ?? 0) << 8)) & attributeTypeMask;
    if (length < attributeHeaderBytes || length > end - at) return false;
    visit(type, at + attributeHeaderBytes, at + length);
    at += align4(length);
  }
  return true;
}

/**
 * Decodes attributes by type. If a type occurs several times, the last one counts, as in the kernel. Up to 3 bytes of
 * padding may follow.
 */
export function decodeAttributes(bytes: Uint8Array): Attributes | undefined {
  const bounds: number[] = [];
  const whole = walkAttributes(bytes, 0, bytes.length, (type, start, end) => {
    bounds.push(type, start, end);
  });
  return whole ? new Attributes(bytes, bounds) : undefined;
}

const textDecoder = new TextDecoder();

/** Typed access to attributes. A value that is absent or too short is `undefined`. */
export class Attributes {
  readonly #bytes: Uint8Array;
  /** The type, start and end of each attribute. Most are never read, so `bytes` creates a view only when it is asked. */
  readonly #bounds: readonly number[];

  constructor(bytes: Uint8Array, bounds: readonly number[]) {
    this.#bytes = bytes;
    this.#bounds = bounds;
  }

  has(type: number): boolean {
    return this.bytes(type) !== undefined;
  }

  bytes(type: number): Uint8Array | undefined {
    const bounds = this.#bounds;
    for (let at = bounds.length - 3; at >= 0; at -= 3)
      if (bounds[at] === type) return this.#bytes.subarray(bounds[at + 1], bounds[at + 2]);
    return undefined;
  }

  u8(type: number): number | undefined {
    return this.bytes(type)?.[0];
  }

  u16(type: number): number | undefined {
    return this.#view(type, 2)?.getUint16(0, true);
  }

  u32(type: number): number | undefined {
    return this.#view(type, 4)?.getUint32(0, true);
  }

  be16(type: number): number | undefined {
    return this.#view(type, 2)?.getUint16(0);
  }

  be32(type: number): number | undefined {
    return this.#view(type, 4)?.getUint32(0);
  }

  /** Up to the first zero byte. */
  text(type: number): string | undefined {
    const bytes = this.bytes(type);
    if (bytes === undefined) return undefined;
    const zero = bytes.indexOf(0);
    return textDecoder.decode(zero < 0 ? bytes : bytes.subarray(0, zero));
  }

  nested(type: number): Attributes | undefined {
    const bytes = this.bytes(type);
    return bytes === undefined ? undefined : decodeAttributes(bytes);
  }

  #view(type: number, length: number): DataView | undefined {
    const bytes = this.bytes(type);
    return bytes === undefined || bytes.length < length ? undefined : viewOf(bytes);
  }
}

/** One attribute, padded to 4 bytes. Concatenate several with {@link concatBytes}. */
export function attribute(type: number, value: Uint8Array): Uint8Array {
  const length = attributeHeaderBytes + value.length;
  if (length > 0xffff) throw new RangeError(`an attribute has at most 65531 bytes, not ${value.length}`);
  const bytes = new Uint8Array(align4(length));
  // A DataView would move the small array out of V8's heap, which takes longer than all the rest.
  bytes.set([length, length >> 8, type, type >> 8]);
  bytes.set(value, attributeHeaderBytes);
  return bytes;
}

export function nestedAttribute(type: number, ...attributes: readonly Uint8Array[]): Uint8Array {
  return attribute(type | nestedFlag, concatBytes(attributes));
}

export function u8Attribute(type: number, value: number): Uint8Array {
  return attribute(type, Uint8Array.of(value));
}

export function u16Attribute(type: number, value: number): Uint8Array {
  return attribute(
    type,
    encoded(2, (view) => view.setUint16(0, value, true)),
  );
}

export function u32Attribute(type: number, value: number): Uint8Array {
  return attribute(
    type,
    encoded(4, (view) => view.setUint32(0, value, true)),
  );
}

export function be16Attribute(type: number, value: number): Uint8Array {
  return attribute(
    type,
    encoded(2, (view) => view.setUint16(0, value)),
  );
}

export function be32Attribute(type: number, value: number): Uint8Array {
  return attribute(
    type,
    encoded(4, (view) => view.setUint32(0, value)),
  );
}

/** Appends the zero byte that the kernel expects at the end of names. */
export function textAttribute(type: number, value: string): Uint8Array {
  return attribute(type, new TextEncoder().encode(`${value}\0`));
}

export function concatBytes(parts: readonly Uint8Array[]): Uint8Array {
  const bytes = new Uint8Array(parts.reduce((sum, part) => sum + part.length, 0));
  let at = 0;
  for (const part of parts) {
    bytes.set(part, at);
    at += part.length;
  }
  return bytes;
}

export function viewOf(bytes: Uint8Array): DataView {
  return new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
}

export function align4(length: number): number {
  return (length + 3) & ~3;
}

const scratch = new Uint8Array(4);
const scratchView = viewOf(scratch);

function encoded(length: 2 | 4, write: (view: DataView) => void): Uint8Array {
  write(scratchView);
  return scratch.slice(0, length);
}

/** Zeros for a short time. They share a buffer with others, because allocating one takes longer than most requests. */
export function pooledBytes(length: number): Uint8Array {
  const { buffer, byteOffset } = Buffer.allocUnsafe(length);
  return new Uint8Array(buffer, byteOffset, length).fill(0);
}
