/** The size limit of the stream of connection events, if none is configured. Pure. */
import { newStreamBytesMax } from "./stream-sizes.ts";

const gibibyte = 1_073_741_824;

export const historyBytesMin: number = newStreamBytesMax.connections;

/** The limits above the minimum. There is a largest one, because commands wait while a move of the store copies the stream. */
const historySizes = [8, 6, 4, 3, 2, 1.5, 1, 0.75, 0.5, 0.375].map((size) => size * gibibyte);

/**
 * The history takes a third of the room that the other streams leave. nats-server limits itself to three quarters of the
 * space that is free at its start, so the limits of all streams still fit when it restarts with a full history.
 */
const roomPerByte = 3;

export interface Growth {
  readonly maxBytes: number;
  /** The limit is right if NATS can reserve this much more. */
  readonly roomBytes: number;
}

/** The limits to try, the largest first. `presentBytes`: the stream's limit, or 0 if there is no stream. */
export function growthsFrom(presentBytes: number): readonly Growth[] {
  return historySizes
    .filter((maxBytes) => maxBytes > presentBytes)
    .map((maxBytes) => ({ maxBytes, roomBytes: roomPerByte * maxBytes - presentBytes }));
}

export function halved(bytes: number): number {
  return Math.max(historyBytesMin, Math.floor(bytes / 2));
}

/** The stream's description. It has the number, so that it no longer applies when somebody else changes the limit. */
export function chosenLimitText(maxBytes: number): string {
  return `baton has chosen the limit of ${maxBytes} bytes by the room in NATS`;
}

export interface LimitFields {
  readonly max_bytes?: unknown;
  readonly description?: unknown;
}

export function isChosenLimit({ max_bytes, description }: LimitFields): boolean {
  return description === chosenLimitText(Number(max_bytes));
}

export function chosenLimit(maxBytes: number): { readonly max_bytes: number; readonly description: string } {
  return { max_bytes: maxBytes, description: chosenLimitText(maxBytes) };
}

/** Lowers a chosen limit to what the stream holds. Other servers then need no more room for it than that. */
export function withoutSpareRoom<Config extends object>(config: Config, storedBytes: number): Config {
  return isChosenLimit(config) ? { ...config, ...chosenLimit(Math.max(historyBytesMin, storedBytes)) } : config;
}
