/** The id of a connection: the time at which it opened, and 60 bits of a hash of its instance and its ends. */
import type { FlowDirection, FlowKey } from "../flow/flow.ts";

/** The trackers have these facts. So whoever asks them computes the same id as the agent did. */
export interface Connection {
  readonly key: FlowKey;
  readonly openedAtMs: number;
  /** No part of the id. */
  readonly direction?: FlowDirection | undefined;
}

const multipliers = { low: 0x9e37_79b1, high: 0x85eb_ca6b } as const;
/** Two digits for each 10 bits. */
const digitPairs = Array.from({ length: 1_024 }, (_, bits) => bits.toString(32).padStart(2, "0"));

/**
 * A later version must compute the same ids, because connections outlive an upgrade.
 * @param serial tells apart connections that never reach the trackers
 */
export function connectionId(instance: string, { key, openedAtMs }: Connection, serial = 0): string {
  const low = hashOf(key, mixText(serial, instance, multipliers.low), multipliers.low);
  const high = hashOf(key, mixText(serial, instance, multipliers.high), multipliers.high);
  return [pair(openedAtMs / 2 ** 40), pair(openedAtMs / 2 ** 30), digits(openedAtMs), digits(high), digits(low)].join(
    "",
  );
}

const pair = (bits: number): string => digitPairs[bits & 1_023] ?? "";
const digits = (bits: number): string => pair(bits >>> 20) + pair(bits >>> 10) + pair(bits);

function hashOf({ address, peer, port, peerPort, protocol }: FlowKey, seed: number, by: number): number {
  const ends = mix(mixText(mixText(seed, address, by), peer, by), (port << 16) | peerPort, by);
  return mixText(ends, protocol, by);
}

function mixText(seed: number, text: string, by: number): number {
  let hash = mix(seed, text.length, by);
  for (let index = 0; index < text.length; index++) hash = mix(hash, text.charCodeAt(index), by);
  return hash;
}

function mix(hash: number, value: number, by: number): number {
  const product = Math.imul(hash ^ value, by);
  return product ^ (product >>> 15);
}

const slots = 65_536;
/** A larger step back is one of the clock. */
const shiftMsMax = 10_000;

/** Gives connections with the same ends different times, and so different ids. Rarely, another one shifts by 1 ms, too. */
export class DistinctTimes {
  readonly #lastMs = new Float64Array(slots);

  next(key: FlowKey, atMs: number): number {
    const slot = hashOf(key, 0, multipliers.low) & (slots - 1);
    const lastMs = this.#lastMs[slot] ?? 0;
    const timeMs = atMs <= lastMs && lastMs - atMs < shiftMsMax ? lastMs + 1 : atMs;
    this.#lastMs[slot] = timeMs;
    return timeMs;
  }
}
