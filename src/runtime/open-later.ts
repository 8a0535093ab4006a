/** Opens a resource in the background, as soon as another program has released it. */
import { retry } from "./retry.ts";

export type Open = () => Promise<Disposable | AsyncDisposable>;

const retryMs = { initialMs: 500, maxMs: 2_000 } as const;

/** The disposal ends the attempts, or closes the resource. */
export function openLater(open: Open): AsyncDisposable {
  const end = new AbortController();
  const opened = retry(open, { ...retryMs, signal: end.signal, onError: () => undefined }).catch(() => undefined);
  return {
    async [Symbol.asyncDispose]() {
      end.abort();
      await using _resource = await opened;
    },
  };
}
