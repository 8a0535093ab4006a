/**
 * Reads single fields of received messages. Each reader returns a valid value or throws a {@link FieldFault}, which
 * {@link decode} converts to a result.
 */
import { hash } from "node:crypto";
import { type NameUse, nameFault } from "../../../core/api/name.ts";
import type { Result } from "../../../core/api/result.ts";
import { type IpAddress, type Prefix, parseIpAddress, parsePrefix } from "../../../core/flow/address.ts";
import { idCharactersMax, textCharactersMax } from "../limits.ts";

/** A field has an invalid value. Callers quote received text with JSON.stringify before they pass it as `found`. */
export class FieldFault extends Error {
  constructor(field: string, expected: string, found: unknown) {
    super(`${field}: expected ${expected}, found ${shown(found)}`);
  }
}

const shownCharactersMax = 80;

function shown(found: unknown): string {
  const text = String(found);
  return text.length <= shownCharactersMax ? text : `${text.slice(0, shownCharactersMax)}…`;
}

export function decode<T>(read: () => T): Result<T, string> {
  try {
    return { ok: true, value: read() };
  } catch (error) {
    if (error instanceof FieldFault) return { ok: false, error: error.message };
    throw error;
  }
}

export function readAddress(field: string, text: string): IpAddress {
  const address = parseIpAddress(text);
  if (address === undefined) throw new FieldFault(field, "an IP address", JSON.stringify(text));
  return address;
}

export function readPrefix(field: string, text: string): Prefix {
  const prefix = parsePrefix(text);
  if (prefix === undefined) throw new FieldFault(field, "a network prefix", JSON.stringify(text));
  return prefix;
}

/** Name of a node or person. It is safe in file names and comments of rules. */
export function readName(field: string, text: string, use: NameUse = "existing"): string {
  const expected = nameFault(text, use);
  if (expected !== undefined) throw new FieldFault(field, expected, JSON.stringify(text));
  return text;
}

const printable = /^[\x21-\x7e]+$/;

export function readId(field: string, text: string): string {
  if (text.length > idCharactersMax || !printable.test(text))
    throw new FieldFault(field, `1 to ${idCharactersMax} printable characters`, JSON.stringify(text));
  return text;
}

/** Free text for people. Control characters are replaced, because they would disturb terminals and logs. */
export function readText(field: string, text: string): string {
  if (text.length > textCharactersMax)
    throw new FieldFault(field, `at most ${textCharactersMax} characters`, `${text.length} characters`);
  // biome-ignore lint/suspicious/noControlCharactersInRegex: the expression searches for them.
  return text.replace(/[\x00-\x08\x0b-\x1f\x7f]/g, "�");
}

export function readOneOf<T extends string>(field: string, known: readonly T[], text: string): T {
  const found = known.find((word) => word === text);
  if (found === undefined) throw new FieldFault(field, `one of ${known.join(", ")}`, JSON.stringify(text));
  return found;
}

export function readList<T, R>(
  field: string,
  items: readonly T[],
  max: number,
  read: (item: T, field: string) => R,
): R[] {
  if (items.length > max) throw new FieldFault(field, `at most ${max} entries`, `${items.length} entries`);
  return items.map((item, index) => read(item, `${field}[${index}]`));
}

export function readInteger(field: string, value: number, min: number, max: number): number {
  if (!Number.isInteger(value) || value < min || value > max)
    throw new FieldFault(field, `a whole number from ${min} to ${max}`, value);
  return value;
}

/** Converts a 64-bit integer to a number. */
export function readCount(field: string, value: bigint): number {
  if (value < 0n || value > BigInt(Number.MAX_SAFE_INTEGER))
    throw new FieldFault(field, "a number from 0 to 2^53-1", value);
  return Number(value);
}

/** Longest duration that is accepted, such as a deadline. */
const durationMsMax = 366 * 24 * 3_600_000;

/** Converts a duration in milliseconds. */
export function readDuration(field: string, ms: bigint): number {
  return readInteger(field, readCount(field, ms), 0, durationMsMax);
}

/** Throws a {@link FieldFault} for a duration that a message can't hold. The receiver checks the upper limit. */
export function writeDuration(field: string, ms: number): bigint {
  if (!Number.isInteger(ms) || ms < 0) throw new FieldFault(field, "whole milliseconds from 0", ms);
  return BigInt(ms);
}

export function readDecimal(field: string, value: number): number {
  if (!Number.isFinite(value) || value < 0) throw new FieldFault(field, "a number from 0", value);
  return value;
}

export function readPresent<T>(field: string, value: T | undefined): T {
  if (value === undefined) throw new FieldFault(field, "a value", "none");
  return value;
}

export function readHex(field: string, bytes: Uint8Array, length: number): string {
  if (bytes.length !== length) throw new FieldFault(field, `${length} bytes`, `${bytes.length} bytes`);
  return bytesToHex(bytes);
}

/** Reads a public key of 32 bytes as base64. */
export function readKey(field: string, bytes: Uint8Array): string {
  readHex(field, bytes, 32);
  return Buffer.from(bytes).toString("base64");
}

/** "aa:bb:cc:dd:ee:ff", or an empty text if there is none. */
export function readLinkAddress(field: string, bytes: Uint8Array): string {
  if (bytes.length === 0) return "";
  return readHex(field, bytes, 6).replace(/..(?=.)/g, "$&:");
}

export function linkAddressToBytes(text: string): Uint8Array {
  return hexToBytes(text.replaceAll(":", ""));
}

function bytesToHex(bytes: Uint8Array): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength).toString("hex");
}

export function hexToBytes(hex: string): Uint8Array {
  return Uint8Array.from(Buffer.from(hex, "hex"));
}

/** SHA-256 of an encoded state, hexadecimal. */
export function digestOfState(bytes: Uint8Array): string {
  return hash("sha256", bytes);
}

const mtuMin = 68;
const mtuMax = 65_535;

export function readMtu(field: string, mtu: number): number {
  return readInteger(field, mtu, mtuMin, mtuMax);
}
