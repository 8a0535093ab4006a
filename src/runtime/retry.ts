/** Waiting and retrying, until a signal aborts. */
import type { Socket } from "node:net";
import { type Clock, systemClock } from "./clock.ts";

export interface RetryOptions {
  readonly signal: AbortSignal;
  /** Upper bound of the first wait. */
  readonly initialMs: number;
  /** Upper bound of every wait. */
  readonly maxMs: number;
  readonly onError: (error: unknown, attempt: number, waitMs: number) => void;
  /** Maximum number of attempts. By default it is unlimited. */
  readonly attempts?: number;
  /** Returns numbers from 0 to 1. */
  readonly random?: () => number;
  readonly clock?: Clock;
}

/**
 * Runs `op` until it succeeds. Each wait is random, between zero and a bound that doubles ("full jitter"), so that
 * clients that lost the same server don't all return at once. Throws the abort reason, or the last error after
 * `attempts` failures.
 */
export async function retry<T>(op: (attempt: number) => Promise<T>, options: RetryOptions): Promise<T> {
  const random = options.random ?? Math.random;
  for (let attempt = 1; ; attempt++) {
    options.signal.throwIfAborted();
    try {
      return await op(attempt);
    } catch (error) {
      options.signal.throwIfAborted();
      if (attempt === options.attempts) throw error;
      const waitMs = random() * backoffBoundMs(attempt, options.initialMs, options.maxMs);
      options.onError(error, attempt, waitMs);
      await (options.clock ?? systemClock).sleep(waitMs, options.signal);
    }
  }
}

export function backoffBoundMs(attempt: number, initialMs: number, maxMs: number): number {
  return Math.min(maxMs, initialMs * 2 ** (attempt - 1));
}

/** Throws the abort reason as soon as the signal aborts. */
export function sleep(ms: number, signal: AbortSignal): Promise<void> {
  return systemClock.sleep(ms, signal);
}

export interface WaitOptions {
  readonly signal: AbortSignal;
  readonly timeoutMs: number;
  /** Describes the condition, and completes the error message "gave up waiting for …". */
  readonly what: string;
  readonly intervalMs?: number;
}

const pollIntervalMs = 20;

/** Calls `condition` until its result is truthy, and returns that. Throws after `timeoutMs`. */
export async function waitFor<T>(
  condition: () => T | Promise<T>,
  options: WaitOptions,
): Promise<Exclude<T, undefined | null | false | 0 | "">> {
  const endMs = performance.now() + options.timeoutMs;
  for (;;) {
    options.signal.throwIfAborted();
    const answer = await condition();
    if (answer) return answer as Exclude<T, undefined | null | false | 0 | "">;
    if (performance.now() >= endMs)
      throw new Error(`gave up after ${options.timeoutMs} ms waiting for ${options.what}`);
    await sleep(options.intervalMs ?? pollIntervalMs, options.signal);
  }
}

/**
 * Waits for the socket's connection. Closes the socket and throws if that takes too long. Otherwise the kernel would repeat its SYN
 * for two minutes, ever more rarely.
 */
export async function connected(socket: Socket, timeoutMs: number): Promise<Socket> {
  const giveUp = (): void => {
    if (socket.connecting) socket.destroy(new Error(`no connection within ${timeoutMs / 1_000} s`));
  };
  // If this process has stood still, it first reads what the kernel has done meanwhile.
  const timer = setTimeout(() => setImmediate(giveUp), timeoutMs);
  try {
    return await new Promise((resolve, reject) => {
      socket.once("connect", () => resolve(socket));
      socket.once("error", reject);
      socket.once("close", () => reject(new Error("the attempt to connect was ended")));
    });
  } finally {
    clearTimeout(timer);
  }
}

/** Returns true if the error only reports the abort of `signal`. */
export function isAbort(error: unknown, signal: AbortSignal): boolean {
  if (!signal.aborted) return false;
  return error === signal.reason || (error instanceof Error && error.name === "AbortError");
}
