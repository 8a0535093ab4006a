/**
 * The type of a subscription. Programs read it, and their tests implement it.
 *
 * A program gets each event as `Delivered`. A test double may yield a mere `Received`, which was the whole event in version 0.6.0.
 * `AsyncGenerator<Delivered>` would refuse such a double, and would refuse every double again whenever `Delivered` gains a field.
 * So the types here are the standard ones, except that TypeScript compares their values in both directions, as it does the
 * parameters of a method. They still refuse the events of another stream.
 */
import type { Delivered } from "./received.ts";

/** An `AsyncGenerator` of events. A test double may leave out the fields that `Delivered` adds to `Received`. */
export interface Subscription<T> extends BivariantGenerator<Delivered<T>> {
  /** Resolves when the start of a subscription to new messages is fixed, one round trip after the call. Never rejects. */
  readonly ready: Promise<void>;
}

type Stepping = "next" | "return" | "throw" | typeof Symbol.asyncIterator;

// biome-ignore-start lint/suspicious/noExplicitAny: the signatures are those of the standard library
/** An `AsyncGenerator`. It is exported only so that the compiler can name it in the declarations of a program. */
export interface BivariantGenerator<T, Return = void, Next = any>
  extends Omit<AsyncGenerator<T, Return, Next>, Stepping> {
  next(...[value]: [] | [Next]): BivariantPromise<IteratorResult<T, Return>>;
  return(value: Return | PromiseLike<Return>): BivariantPromise<IteratorResult<T, Return>>;
  throw(error: any): BivariantPromise<IteratorResult<T, Return>>;
  [Symbol.asyncIterator](): BivariantGenerator<T, Return, Next>;
}

/** A `Promise`. It is exported for the same reason. */
export interface BivariantPromise<T> {
  then<Value = T, Fallback = never>(
    onFulfilled?: Callback<T, Value> | null,
    onRejected?: ((reason: any) => Fallback | PromiseLike<Fallback>) | null,
  ): Promise<Value | Fallback>;
  catch<Fallback = never>(
    onRejected?: ((reason: any) => Fallback | PromiseLike<Fallback>) | null,
  ): BivariantPromise<T | Fallback>;
  finally(onFinally?: (() => void) | null): BivariantPromise<T>;
  readonly [Symbol.toStringTag]: string;
}
// biome-ignore-end lint/suspicious/noExplicitAny: see above

interface Callback<T, Result> {
  (value: T): Result | PromiseLike<Result>;
  /** Every function has it. TypeScript compares a callback in only one direction if its type has no field. */
  readonly length: number;
}
