/** Makes operations abortable that don't support abort signals. */

/**
 * Settles like `work`, or rejects with the reason of a signal that aborts first. `work` then continues unobserved. Several
 * signals cost less here than `AbortSignal.any`.
 */
export async function abortable<T>(work: Promise<T>, ...signals: readonly AbortSignal[]): Promise<T> {
  const { promise, reject } = Promise.withResolvers<never>();
  const abort = (): void => reject(signals.find(({ aborted }) => aborted)?.reason);
  if (signals.some(({ aborted }) => aborted)) abort();
  for (const signal of signals) signal.addEventListener("abort", abort);
  try {
    return await Promise.race([work, promise]);
  } finally {
    for (const signal of signals) signal.removeEventListener("abort", abort);
  }
}
