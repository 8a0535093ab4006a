/**
 * Flows packed into 32-bit words.
 *
 * A key without its public address takes six words: four for the peer's address ({@link writeIpAddressWords}), one for
 * both ports, and the kind, which combines protocol, direction and state. A row takes twelve words: the key, followed by three
 * 64-bit values, high word first: the time at which the flow opened, its generation, and the stream sequence of the
 * last message about it.
 *
 * Messages, tables and database rows hold very many flows in this form. Creating an object and strings for each flow
 * would account for most of their cost.
 */

import { type IpAddress, ipAddressFromWords, writeIpAddressWords } from "./address.ts";
import type { FlowDirection, FlowKey, FlowRow, FlowState, Protocol } from "./flow.ts";

export const keyWords = 6;
export const rowWords = 12;
/** Number of words at the start of a row that contain the peer's address. */
export const peerWords = 4;
/** Offsets of the other fields in a row. */
export const [portsAt, kindAt, openedAtAt, generationAt, changedAtAt] = [peerWords, 5, 6, 8, 10] as const;
/** Bits of the kind that are no part of the key: the direction above the state. The higher bits contain the protocol. */
export const factsMask = 0xff;
export const directionMask = 0xc0;
const directionShift = 6;

const protocolShift = 8;
const protocols: readonly Protocol[] = ["tcp", "udp"];
const states: readonly FlowState[] = ["half-open", "open", "closing", "closed"];
const directions: readonly (FlowDirection | undefined)[] = [undefined, "in", "out"];
const twoTo32 = 0x1_0000_0000;

/** Writes a key without a state. */
export function writeKeyWords({ protocol, peer, peerPort, port }: FlowKey, words: Uint32Array, at = 0): void {
  writeIpAddressWords(peer, words, at);
  words[at + portsAt] = (peerPort << 16) | port;
  words[at + kindAt] = protocolBits(protocol);
}

export function keyFromWords(address: IpAddress, words: Uint32Array, at = 0): FlowKey {
  const ports = words[at + portsAt] ?? 0;
  return {
    address,
    protocol: protocols[(words[at + kindAt] ?? 0) >>> protocolShift] as Protocol,
    peer: ipAddressFromWords(words, at),
    peerPort: ports >>> 16,
    port: ports & 0xffff,
  };
}

/** Writes a row without its stream sequence. */
export function writeRowWords(
  { key, state, openedAtMs, generation, direction }: FlowRow,
  words: Uint32Array,
  at = 0,
): void {
  writeKeyWords(key, words, at);
  words[at + kindAt] = kindOf(key.protocol, state) | directionBits(direction);
  writeTime(words, at + openedAtAt, openedAtMs);
  writeLong(words, at + generationAt, generation);
}

/** Returns the kind of a key without a state. */
export function protocolBits(protocol: Protocol): number {
  return protocols.indexOf(protocol) << protocolShift;
}

export function kindOf(protocol: Protocol, state: FlowState): number {
  return protocolBits(protocol) | states.indexOf(state);
}

export function protocolAt(words: Uint32Array, at: number): Protocol {
  return protocols[(words[at + kindAt] ?? 0) >>> protocolShift] as Protocol;
}

export function stateAt(words: Uint32Array, at: number): FlowState {
  return states[(words[at + kindAt] ?? 0) & factsMask & ~directionMask] as FlowState;
}

export function directionBits(direction: FlowDirection | undefined): number {
  return directions.indexOf(direction) << directionShift;
}

export function directionAt(words: Uint32Array, at: number): FlowDirection | undefined {
  return directions[((words[at + kindAt] ?? 0) & directionMask) >>> directionShift];
}

export function timeAt(words: Uint32Array, at: number): number {
  return (words[at] ?? 0) * twoTo32 + (words[at + 1] ?? 0);
}

export function writeTime(words: Uint32Array, at: number, timeMs: number): void {
  words[at] = Math.trunc(timeMs / twoTo32);
  words[at + 1] = timeMs >>> 0;
}

export function longAt(words: Uint32Array, at: number): bigint {
  return (BigInt(words[at] ?? 0) << 32n) | BigInt(words[at + 1] ?? 0);
}

export function writeLong(words: Uint32Array, at: number, value: bigint): void {
  words[at] = Number(value >> 32n);
  words[at + 1] = Number(value & 0xffff_ffffn);
}
