/**
 * Interface to the message bus: the operations that baton needs from NATS and JetStream. `nats.ts` and
 * `test/support/memory-bus.ts` implement it, and one contract test runs against both.
 *
 * Messages of one subject are delivered in the order of their sequences. Messages are stored in the order of the
 * calls to `publish`, but a message may be stored although an earlier call fails.
 */

export interface BusMessage {
  readonly subject: string;
  /** Position in the stream, from 1. Sequences increase, with gaps where the stream holds other subjects. */
  readonly sequence: bigint;
  readonly data: Uint8Array;
  /** Number of later messages of the consumed subject that the stream held when it delivered this one. */
  readonly pending: number;
  /** Why the message must be skipped: its sender is not the one that it names. */
  readonly fault?: string;
}

export interface StreamConfig {
  readonly name: string;
  /** May contain wildcards. */
  readonly subjects: readonly string[];
  /** The stream drops its oldest messages when it exceeds `maxAgeMs` or `maxBytes`. */
  readonly maxAgeMs: number;
  readonly maxBytes: number;
  /** An existing stream keeps its own size limit. */
  readonly keepsMaxBytes?: boolean;
  readonly description?: string;
  /** Applies to a stream with one copy, if the server can compress. `maxBytes` counts the bytes before the compression. */
  readonly isCompressed?: boolean;
  /** How long the server remembers message ids to detect duplicates. */
  readonly duplicateWindowMs: number;
  /** Number of replicas in a NATS cluster: 1, 3 or 5. */
  readonly replicas: number;
}

/** Sequences of the oldest and the newest stored message. In an empty stream, `first` is `last` + 1. */
export interface StreamRange {
  readonly first: bigint;
  readonly last: bigint;
  /** Changes when a stream is deleted and created again under the same name. */
  readonly identity: string;
}

export interface PublishOptions {
  /** A second publish with the same id within the duplicate window returns the first sequence and stores nothing. */
  readonly messageId: string;
  readonly signal: AbortSignal;
}

export interface ConsumeOptions {
  readonly stream: string;
  /** One subject, without wildcards. */
  readonly subject: string;
  /** The first delivered message has this sequence or a higher one. */
  readonly from: bigint;
  /** Identity of the stream that `from` refers to, see {@link StreamRange}. Consuming fails if it is replaced. */
  readonly identity?: string;
  readonly signal: AbortSignal;
  /** Maximum number of messages in one batch. */
  readonly batchMax: number;
  /** Few messages are expected, so the bus may check the subscription less often. Messages arrive as fast as ever. */
  readonly isIdle?: boolean;
}

/** What {@link Bus.ensureStream} does with an existing stream: `set` applies the new configuration, `keep` does not. */
export type ExistingStream = "set" | "keep";

/** The bus could not perform an operation. Trying again later may succeed. */
export class BusError extends Error {
  override readonly name = "BusError";
  /** See src/runtime/log.ts. */
  readonly expected = true;
}

export interface Bus extends AsyncDisposable {
  readonly connected: boolean;
  /** The bus is connected, but its server does not reach the leaders of the streams. Consumers may get no new messages. */
  readonly isStalled?: boolean;
  /** NATS has several servers. A consumer may then read a copy of its stream that is behind. */
  readonly isClustered?: boolean;
  /** Called at each change of {@link connected}. */
  onStatus(listener: (connected: boolean) => void): Disposable;

  /** Creates the stream. `existing` is `set` by default. Throws {@link BusError}. */
  ensureStream(config: StreamConfig, signal: AbortSignal, existing?: ExistingStream): Promise<void>;
  /** Throws {@link BusError} if the stream does not exist or the bus is unreachable. */
  streamRange(stream: string, signal: AbortSignal): Promise<StreamRange>;
  /** Sequence of the newest message of a subject, or 0 if the stream holds none. */
  lastSequence(stream: string, subject: string, signal: AbortSignal): Promise<bigint>;
  /** Returns undefined if the stream holds no message with this sequence. */
  messageAt(stream: string, sequence: bigint, signal: AbortSignal): Promise<BusMessage | undefined>;

  /**
   * Stores a message and returns its sequence. Waits while the bus is unreachable, until the signal aborts. Throws
   * {@link BusError} if the server refuses the message or does not answer, or if the connection is lost. Without an
   * answer, the message may still have been stored.
   */
  publish(subject: string, data: Uint8Array, options: PublishOptions): Promise<bigint>;
  /**
   * Yields the messages of one subject in order, in batches of those that have already arrived: at least one and at
   * most `batchMax`. Throws the abort reason when the signal aborts. Throws {@link BusError} when the connection is
   * lost, and, if `identity` is given, within seconds after the stream was deleted, replaced or rolled back. After a
   * {@link BusError} the stream may have lost its newest messages, so the caller must compare sequences before it
   * consumes again.
   */
  consume(options: ConsumeOptions): AsyncIterable<readonly BusMessage[]>;

  /** Sends to current listeners only. Nothing is stored or acknowledged. Dropped while the bus is unreachable. */
  announce(subject: string, data: Uint8Array): void;
  /** Receives the announcements of a subject without wildcards. Continues after a reconnect. */
  listen(subject: string, listener: (data: Uint8Array) => void): Disposable;
}
