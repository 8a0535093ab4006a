/** Sends questions in batches, one batch at a time. No question joins a batch that was sent before it was asked. */

interface Waiting<Question, Answer> {
  readonly question: Question;
  readonly signal: AbortSignal;
  resolve(answer: Answer): void;
  reject(error: unknown): void;
}

/** Returns one answer for each question, in order. */
type Send<Question, Answer> = (questions: readonly Question[]) => Promise<readonly Answer[]>;

export class Batches<Question, Answer> {
  readonly #sizeMax: number;
  readonly #send: Send<Question, Answer>;
  readonly #waiting: Waiting<Question, Answer>[] = [];
  #isSending = false;

  constructor(sizeMax: number, send: Send<Question, Answer>) {
    this.#sizeMax = sizeMax;
    this.#send = send;
  }

  /** Questions that are not sent yet. The owner must limit them. */
  get waiting(): number {
    return this.#waiting.length;
  }

  /** Rejects with its batch's error. If the signal has aborted before the question's turn, it rejects then, and is not sent. */
  ask(question: Question, signal: AbortSignal): Promise<Answer> {
    if (!this.#isSending) queueMicrotask(() => void this.#sendAll());
    this.#isSending = true;
    return new Promise((resolve, reject) => this.#waiting.push({ question, signal, resolve, reject }));
  }

  async #sendAll(): Promise<void> {
    while (this.#waiting.length > 0) {
      const due = this.#waiting.splice(0, this.#sizeMax);
      for (const { signal, reject } of due) if (signal.aborted) reject(signal.reason);
      const batch = due.filter(({ signal }) => !signal.aborted);
      if (batch.length === 0) continue;
      try {
        const answers = await this.#send(batch.map(({ question }) => question));
        for (const [index, { resolve }] of batch.entries()) resolve(answers[index] as Answer);
      } catch (error) {
        for (const { reject } of batch) reject(error);
      }
    }
    this.#isSending = false;
  }
}
