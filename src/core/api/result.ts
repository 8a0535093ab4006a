/** The value of an operation that can be refused or can fail in an expected way. */
import type { Cause } from "./cause.ts";
import type { DetailedError, ErrorCode } from "./error.ts";

/** Parsers use `Result<T, string>`: the error says what is wrong with the input. */
export type Result<T, E = DetailedError> = { readonly ok: true; readonly value: T } | Failure<E>;

export interface Failure<E = DetailedError> {
  readonly ok: false;
  readonly error: E;
}

export function accept<T>(value: T): Result<T, never> {
  return { ok: true, value };
}

export function reject<E = DetailedError>(error: E): Failure<E> {
  return { ok: false, error };
}

export function refuse(code: ErrorCode, message: string, cause?: Cause): Failure {
  return reject({ code, message, ...(cause && { cause }) });
}
