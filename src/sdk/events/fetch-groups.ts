/** Fetches messages, and yields those that have arrived together as one list. The client's iterator costs several promises for each. */
import type { Consumer, ConsumerCallbackFn, FetchOptions, JsMsg } from "nats";

/** Ends when the fetch is complete or has expired. Throws its error, or the abort reason. */
export async function* fetchGroups(
  consumer: Consumer,
  options: FetchOptions,
  signal: AbortSignal,
  onArrival?: (message: JsMsg) => void,
): AsyncGenerator<readonly JsMsg[], void> {
  const arrived: JsMsg[] = [];
  let end: { readonly error: unknown } | undefined;
  let wake = (): void => undefined;
  // The client's types have `callback` only for `consume`, which shares its code with `fetch`.
  const calling: FetchOptions & { callback: ConsumerCallbackFn } = {
    ...options,
    callback: (message) => {
      onArrival?.(message);
      if (arrived.push(message) === 1) wake();
    },
  };
  const messages = await consumer.fetch(calling);
  void messages.closed().then((error) => {
    end = { error };
    wake();
  });
  const stop = (): void => messages.stop();
  signal.addEventListener("abort", stop);
  try {
    for (signal.throwIfAborted(); arrived.length > 0 || end === undefined; signal.throwIfAborted()) {
      if (arrived.length > 0) yield arrived.splice(0);
      else
        await new Promise<void>((resolve) => {
          wake = resolve;
        });
    }
    if (end.error) throw end.error;
  } finally {
    signal.removeEventListener("abort", stop);
    stop();
  }
}
