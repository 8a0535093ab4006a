/** Makes operations abortable that don't support abort signals. */

/**
 * Settles like `work`, or rejects with the reason of a signal that aborts first. `work` then continues unobserved. Several
 * signals cost less here than `AbortSignal.any`.
 */
export async function abortable<T>(work: Promise<T>, ...signals: readonly AbortSignal[]): Promise<T> {
  let abort = (): void => undefined;
  // baton/events loads this file, and Node.js 20 lacks `Promise.withResolvers`.
  const promise = new Promise<never>((_resolve, reject) => {
    abort = () => reject(signals.find(({ aborted }) => aborted)?.reason);
  });
  if (signals.some(({ aborted }) => aborted)) abort();
  for (const signal of signals) signal.addEventListener("abort", abort);
  try {
    return await Promise.race([work, promise]);
  } finally {
    for (const signal of signals) signal.removeEventListener("abort", abort);
  }
}
