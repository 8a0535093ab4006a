/** What the test knows from its own sockets and its own actions. */

/** The earliest and the latest time of something, in milliseconds since the Unix epoch. */
export type Period = readonly [fromMs: number, toMs: number];

/** The ends of a connection as its peer sees them. */
export interface Key {
  readonly address: string;
  readonly port: number;
  readonly peer: string;
  readonly peerPort: number;
}

/** The traffic of one direction. Bytes are without headers. */
export interface Traffic {
  /** The receiver has read these. */
  readonly deliveredBytes: number;
  /** The sender's socket has sent these, with retransmissions. */
  readonly sentBytes: number;
  readonly sentSegments: number;
}

export type Ending = "closed" | "reset" | "timed-out";

export interface LoggedConnection {
  readonly life: string;
  readonly key: Key;
  /** The instance that had the socket, or whose container had it. */
  readonly instance: string;
  readonly isOutgoing: boolean;
  readonly isTranslated: boolean;
  readonly opening: Period;
  readonly closing: Period;
  /** As the socket at the instance has ended. */
  readonly end: Ending;
  /** The side that closed first has sent its FIN again. A tracking entry takes that for the second FIN. */
  readonly hasRepeatedFin?: boolean;
  /** An upper bound. */
  readonly longestSilenceMs: number;
  readonly inward: Traffic;
  readonly outward: Traffic;
}

/** A handshake that has never become a connection. */
export interface Attempt {
  readonly key: Key;
  readonly period: Period;
  readonly isTranslated: boolean;
}

/** In this period, connections that were silent for `silenceMs` may have lost their tracking entries. */
export interface EntryLoss {
  readonly period: Period;
  readonly silenceMs: number;
}

/** In this period, the instance's agent did not run. */
export interface Outage {
  readonly instance: string;
  readonly period: Period;
}

export interface Log {
  /** From this time on, baton has had the address at all instances. */
  startedMs: number;
  /** The ends of all connections and attempts so far, by {@link keyText}. */
  readonly keys: Map<string, Key>;
  readonly connections: LoggedConnection[];
  readonly attempts: Attempt[];
  readonly entryLosses: EntryLoss[];
  readonly outages: Outage[];
  /** The host has answered a repeated FIN by this time. */
  readonly lateAnswers: { readonly key: Key; readonly atMs: number }[];
}

export const emptyLog = (): Log => ({
  startedMs: 0,
  keys: new Map(),
  connections: [],
  attempts: [],
  entryLosses: [],
  outages: [],
  lateAnswers: [],
});

export const keyText = ({ address, port, peer, peerPort }: Key): string => `${peer} ${peerPort} at ${address} ${port}`;

export const overlaps = (one: Period, other: Period): boolean => one[0] <= other[1] && other[0] <= one[1];
