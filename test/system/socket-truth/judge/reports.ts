/** What baton has said, and how it can differ from the log. The types follow the manual, and not baton's code. */
import type { Key, Period } from "../truth/log.ts";

interface OfConnection extends Key {
  readonly connection: string;
  readonly instance: string;
  readonly at: string;
  /** When the test has read the event. */
  readonly readMs: number;
  readonly direction?: string;
}

export interface Opened extends OfConnection {
  readonly event: "opened";
  readonly found?: true;
}

export interface Closed extends OfConnection {
  readonly event: "closed";
  readonly end: string;
  readonly durationMs?: number;
  readonly bytesIn?: number;
  readonly bytesOut?: number;
  readonly packetsIn?: number;
  readonly packetsOut?: number;
}

export interface Gap {
  readonly event: "gap";
  readonly instance?: string;
  readonly address?: string;
  readonly from: string;
  readonly to: string;
  readonly cause: string;
  readonly translatedOnly?: true;
}

export type Event = Opened | Closed | Gap;

export interface ListedFlow extends Key {
  readonly owner: string;
  readonly isHalfOpen: boolean;
  readonly direction?: string | undefined;
}

/** An answer of `baton flows`, or of `LookupFlows` about all keys that the test has used. */
export interface Listing {
  readonly source: string;
  readonly period: Period;
  readonly flows: readonly ListedFlow[];
}

export interface Reports {
  /** In the order of the stream, without repeats. */
  readonly events: readonly Event[];
  readonly listings: readonly Listing[];
}

export interface Difference {
  readonly kind: "count" | "time" | "end" | "bytes" | "direction" | "listing" | "gap";
  readonly life?: string;
  readonly text: string;
}

/** The manual's limit for a difference between an agent's table and its sockets. */
const comparedMs = 30_000;
/** For an event's way from the kernel to the test, on a busy machine. */
export const deliveryMs = 5_000;
export const noticedMs: number = comparedMs + deliveryMs;

export const periodOf = ({ from, to }: Gap): Period => [Date.parse(from), Date.parse(to)];
export const clockTime = (ms: number): string => new Date(ms).toISOString().slice(11, 23);
