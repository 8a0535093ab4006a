/**
 * Remembers what nats-server has refused for lack of a permission. The server reports that apart from the operation, so a
 * consumer whose flow control is refused would wait for ever.
 */
import type { Logger } from "../../runtime/log.ts";

/** A refusal counts for this long. A stalled consumer causes another one with each heartbeat. */
const refusalLastsMs = 15_000;

export interface Refused {
  /** "publish" or "subscription". */
  readonly operation: string;
  readonly subject: string;
}

export class NatsRefusals {
  readonly #log: Logger | undefined;
  readonly #consumers = new Set<{ readonly stream: string; readonly fail: (cause: string) => void }>();
  #last: { readonly cause: string; readonly atMs: number } | undefined;
  #loggedAtMs = Number.NEGATIVE_INFINITY;

  constructor(log: Logger | undefined) {
    this.#log = log;
  }

  /** The last refusal, if it is recent. */
  get trouble(): string | undefined {
    return this.#last !== undefined && performance.now() - this.#last.atMs < refusalLastsMs
      ? this.#last.cause
      : undefined;
  }

  note({ operation, subject }: Refused): void {
    const action = operation === "publish" ? "publish on" : "subscribe to";
    const cause =
      `nats-server does not permit this member to ${action} ${subject}: ` +
      "upgrade the coordinator on the host of that server, because it writes the permissions";
    const atMs = performance.now();
    this.#last = { cause, atMs };
    if (atMs - this.#loggedAtMs >= refusalLastsMs) {
      this.#loggedAtMs = atMs;
      this.#log?.error(cause);
    }
    if (!subject.startsWith("$JS.FC.")) return;
    const words = subject.split(".");
    for (const { stream, fail } of [...this.#consumers]) if (words.includes(stream)) fail(cause);
  }

  /** Calls `fail` when flow control of the stream is refused. */
  watch(stream: string, fail: (cause: string) => void): Disposable {
    const consumer = { stream, fail };
    this.#consumers.add(consumer);
    return { [Symbol.dispose]: () => void this.#consumers.delete(consumer) };
  }
}
