/**
 * The byte format of a tracker's database.
 *
 * For every shard it holds a *checkpoint* (pages with the table as of one message of the stream), the messages applied
 * since, and the position, which names the valid checkpoint and the last message.
 *
 * A key consists of the shard (2 bytes), the kind (1 byte) and a name for the row. Numbers are big-endian, so a shard
 * is one key range and its messages are sorted by sequence. Every value ends with a checksum over its key and itself,
 * because LevelDB does not verify what it reads. A row that cannot be decoded was damaged or written by another
 * version.
 */
import { crc32 } from "node:zlib";

/** Position of a shard's stored data, written in the batch that completes them. */
export interface Position {
  /** Stream sequence of the last message applied. */
  readonly sequence: bigint;
  /** Hash of that message. It reveals that the stream was replaced. */
  readonly fingerprint: Uint8Array;
  /** The shard was lost, and some instances may not have sent a snapshot yet. */
  readonly rebuilding: boolean;
}

/** Identifies the pages of the valid checkpoint and the last message that they include. */
export interface Checkpoint {
  /** Random, so that pages left by an interrupted checkpoint are never mistaken for pages of this one. */
  readonly id: bigint;
  /** Stream sequence of the last message applied to the pages. */
  readonly sequence: bigint;
  readonly pages: number;
}

/** 2 to 4 are reserved: an earlier version stored single flows under them. */
export const rowKinds = { position: 1, page: 5, message: 6, directions: 7 } as const;

/** The only version that this program writes and reads. */
const positionVersion = 2;
const headBytes = 3;
const positionHeadBytes = 2 + 8 + 8 + 8 + 4;
const checksumBytes = 4;
const sequenceBytes = 8;
/** Upper limit of page numbers. No checkpoint has that many pages. */
const pageMax = 0xffff_ffff;

/** A row of the database is damaged or has an unknown format. */
export class RecordFault extends Error {
  override readonly name = "RecordFault";
}

export function positionKey(shard: number): Buffer {
  return keyOf(shard, rowKinds.position);
}

/** A page of live flows has a second row with their directions. Version 0.5.0 neither reads nor writes these rows. */
export type PageRowKind = typeof rowKinds.page | typeof rowKinds.directions;

export function pageKey(shard: number, checkpoint: bigint, page: number, kind: PageRowKind = rowKinds.page): Buffer {
  const name = Buffer.alloc(12);
  name.writeBigUInt64BE(checkpoint);
  name.writeUInt32BE(page, 8);
  return keyOf(shard, kind, name);
}

export function messageKey(shard: number, sequence: bigint): Buffer {
  const name = Buffer.alloc(sequenceBytes);
  name.writeBigUInt64BE(sequence);
  return keyOf(shard, rowKinds.message, name);
}

export interface KeyRange {
  readonly gte: Buffer;
  readonly lt: Buffer;
}

/** All rows of a shard. */
export function shardRange(shard: number): KeyRange {
  return { gte: keyOf(shard, 0), lt: keyOf(shard + 1, 0) };
}

export function pagesOfCheckpoint(shard: number, id: bigint, kind: PageRowKind = rowKinds.page): KeyRange {
  return { gte: pageKey(shard, id, 0, kind), lt: pageKey(shard, id, pageMax, kind) };
}

export function pagesOfOthers(shard: number, id: bigint): readonly KeyRange[] {
  return [rowKinds.page, rowKinds.directions].flatMap((kind) => [
    { gte: keyOf(shard, kind), lt: pageKey(shard, id, 0, kind) },
    { gte: pageKey(shard, id, pageMax, kind), lt: keyOf(shard, kind + 1) },
  ]);
}

/** Messages after this one. */
export function laterMessages(shard: number, sequence: bigint): KeyRange {
  return { gte: messageKey(shard, sequence + 1n), lt: keyOf(shard, rowKinds.message + 1) };
}

/** This message and all earlier ones. */
export function earlierMessages(shard: number, sequence: bigint): KeyRange {
  return { gte: messageKey(shard, 0n), lt: messageKey(shard, sequence + 1n) };
}

export function readKey(key: Buffer): { readonly shard: number; readonly kind: number; readonly name: Buffer } {
  if (key.length < headBytes) throw new RecordFault(`a key has only ${key.length} bytes`);
  return { shard: key.readUInt16BE(0), kind: key.readUInt8(2), name: key.subarray(headBytes) };
}

/** Reads the sequence from the key of a message row. */
export function sequenceOfKey(key: Buffer): bigint {
  const { kind, name } = readKey(key);
  if (kind !== rowKinds.message || name.length !== sequenceBytes)
    throw new RecordFault(`a message key of kind ${kind} with ${name.length} bytes`);
  return name.readBigUInt64BE();
}

export function encodePosition({ sequence, fingerprint, rebuilding }: Position, checkpoint: Checkpoint): Buffer {
  const value = Buffer.alloc(positionHeadBytes);
  value.writeUInt8(positionVersion);
  value.writeUInt8(rebuilding ? 1 : 0, 1);
  value.writeBigUInt64BE(sequence, 2);
  value.writeBigUInt64BE(checkpoint.id, 10);
  value.writeBigUInt64BE(checkpoint.sequence, 18);
  value.writeUInt32BE(checkpoint.pages, 26);
  return Buffer.concat([value, fingerprint]);
}

export function decodePosition(value: Buffer): { readonly position: Position; readonly checkpoint: Checkpoint } {
  if (value.length < positionHeadBytes || value[0] !== positionVersion)
    throw new RecordFault(
      `the position has version ${value[0]} and ${value.length} bytes; this program reads version ${positionVersion}`,
    );
  return {
    position: {
      sequence: value.readBigUInt64BE(2),
      fingerprint: value.subarray(positionHeadBytes),
      rebuilding: value.readUInt8(1) === 1,
    },
    checkpoint: {
      id: value.readBigUInt64BE(10),
      sequence: value.readBigUInt64BE(18),
      pages: value.readUInt32BE(26),
    },
  };
}

/** `previous`: sequence of the shard's previous message. It reveals that a row is missing. */
export function encodeMessage(previous: bigint, data: Uint8Array): Buffer {
  const head = Buffer.alloc(sequenceBytes);
  head.writeBigUInt64BE(previous);
  return Buffer.concat([head, data]);
}

export function decodeMessage(value: Buffer): { readonly previous: bigint; readonly data: Buffer } {
  if (value.length < sequenceBytes) throw new RecordFault(`a message row has only ${value.length} bytes`);
  return { previous: value.readBigUInt64BE(), data: value.subarray(sequenceBytes) };
}

/** Appends a checksum over the key and the value. */
export function seal(key: Buffer, value: Buffer): Buffer {
  const sealed = Buffer.allocUnsafe(value.length + checksumBytes);
  sealed.set(value);
  sealed.writeUInt32BE(crc32(value, crc32(key)), value.length);
  return sealed;
}

/** Verifies the checksum and removes it. */
export function unseal(key: Buffer, sealed: Buffer): Buffer {
  const value = sealed.subarray(0, Math.max(0, sealed.length - checksumBytes));
  if (sealed.length < checksumBytes || sealed.readUInt32BE(value.length) !== crc32(value, crc32(key)))
    throw new RecordFault(`a row of ${sealed.length} bytes has a wrong checksum`);
  return value;
}

function keyOf(shard: number, kind: number, name: Uint8Array = new Uint8Array()): Buffer {
  const key = Buffer.allocUnsafe(headBytes + name.length);
  key.writeUInt16BE(shard);
  key.writeUInt8(kind, 2);
  key.set(name, headBytes);
  return key;
}
