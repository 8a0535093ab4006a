/** Sends a request to several servers, one after another, without waiting long for any of them. */

export interface HedgeOptions<T> {
  readonly signal: AbortSignal;
  /** How long to wait for an answer before the next server is asked as well. */
  readonly delayMs: number;
  /** False: wait for a better answer, and use this one only if there is none. */
  readonly isGood?: (answer: T) => boolean;
  /** Called with an answer that arrives after another one was chosen. */
  readonly discard?: (answer: T) => void;
}

/**
 * Returns the first good answer. The attempts start in order: the next one starts when the previous one takes too long,
 * fails, or gives a poor answer. The signals of the other attempts are aborted. Throws the last error if no attempt
 * succeeds.
 */
export async function hedge<T>(
  attempts: readonly ((signal: AbortSignal) => Promise<T>)[],
  { signal, delayMs, isGood = () => true, discard }: HedgeOptions<T>,
): Promise<T> {
  signal.throwIfAborted();
  const winner = Promise.withResolvers<T>();
  const started: AbortController[] = [];
  let second: { readonly answer: T } | undefined;
  let lastError: unknown = new Error("there is no server to ask");
  let decided = false;

  const run = async (attempt: (signal: AbortSignal) => Promise<T>): Promise<void> => {
    const own = new AbortController();
    started.push(own);
    try {
      // A single attempt needs no signal of its own.
      const answer = await attempt(attempts.length === 1 ? signal : AbortSignal.any([signal, own.signal]));
      if (decided) discard?.(answer);
      else if (isGood(answer)) {
        decided = true;
        for (const other of started) if (other !== own) other.abort();
        winner.resolve(answer);
      } else second ??= { answer };
    } catch (error) {
      lastError = error;
    }
  };

  const running: Promise<void>[] = [];
  for (const attempt of attempts) {
    const over = run(attempt);
    running.push(over);
    await settledOrLate([over, winner.promise], signal, delayMs);
    if (decided || signal.aborted) break;
  }
  const allOver = Promise.all(running).then(() => {
    if (decided) return winner.promise;
    signal.throwIfAborted();
    if (second !== undefined) return second.answer;
    throw lastError;
  });
  return await Promise.race([winner.promise, allOver]);
}

/**
 * Waits until one of the promises settles, the time has passed, or the signal aborts. Kept cheap, because every call of
 * a client uses it.
 */
async function settledOrLate(others: readonly Promise<unknown>[], signal: AbortSignal, delayMs: number): Promise<void> {
  if (signal.aborted) return;
  const { promise, resolve } = Promise.withResolvers<void>();
  const stop = (): void => resolve();
  const timer = setTimeout(stop, delayMs);
  signal.addEventListener("abort", stop, { once: true });
  try {
    await Promise.race([...others, promise]);
  } finally {
    clearTimeout(timer);
    signal.removeEventListener("abort", stop);
  }
}
