/** The messages of one fetch of a replica. NATS leaves them to the replica while it hears of them. */
import type { Consumer, JsMsg } from "nats";
import { fetchGroups } from "./fetch-groups.ts";

const fetchMs = 1_000;
/** A message that has waited for the subscriber for one to two such periods goes to other replicas. */
const progressMs = 1_000;

export class HeldMessages implements Disposable {
  readonly #signal: AbortSignal;
  readonly #released = new AbortController();
  readonly #timer = setInterval(() => this.#report(), progressMs).unref();
  /** True if the message has waited at the last report. */
  readonly #waiting = new Map<JsMsg, boolean>();
  #current: JsMsg | undefined;

  constructor(signal: AbortSignal) {
    this.#signal = signal;
    signal.addEventListener("abort", this.release);
  }

  /** Ends early after `release`. */
  async *fetch(consumer: Consumer, count: number): AsyncGenerator<JsMsg, void> {
    const { signal } = this.#released;
    const request = { max_messages: count, expires: fetchMs };
    this.#signal.throwIfAborted();
    try {
      for await (const group of fetchGroups(consumer, request, signal, (message) => this.#waiting.set(message, false)))
        for (const message of group) {
          if (!this.#waiting.delete(message)) continue;
          this.#current = message;
          yield message;
        }
    } catch (error) {
      if (!signal.aborted) throw error;
    }
    this.#signal.throwIfAborted();
  }

  /** Stops the fetch, and gives back the messages that the subscriber has not begun. */
  readonly release = (): void => {
    this.#released.abort();
    for (const message of this.#waiting.keys()) answer(message, "nak");
    this.#waiting.clear();
  };

  [Symbol.dispose](): void {
    clearInterval(this.#timer);
    this.#signal.removeEventListener("abort", this.release);
    this.release();
    if (this.#current) answer(this.#current, "nak");
  }

  #report(): void {
    if (this.#signal.aborted) {
      clearInterval(this.#timer);
      return;
    }
    if ([...this.#waiting.values()].includes(true)) this.release();
    for (const message of this.#waiting.keys()) this.#waiting.set(message, true);
    if (this.#current) answer(this.#current, "working");
  }
}

/** The client sends nothing for a message that has its final answer. */
function answer(message: JsMsg, kind: "working" | "nak"): void {
  try {
    message[kind]();
  } catch {
    // The connection is closed, so NATS will deliver the message again.
  }
}
