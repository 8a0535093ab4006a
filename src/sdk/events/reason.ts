/** Turns what a subscriber passes to `retry` or `setAside`, usually an error, into one line for the list of failed events. Pure. */
import { inspect } from "node:util";

/** A record has at most 4,096 bytes, of which the event's copy takes 2,500. A character takes up to 3. */
export const reasonCharactersMax = 400;
/** So many errors are named: the first one, and its nearest causes. */
const errorsMax = 6;
const separator = "; caused by ";

/** The fields that Node.js and most libraries give an error. */
interface ErrorFields {
  readonly message?: unknown;
  readonly code?: unknown;
  readonly cause?: unknown;
  /** Of an `AggregateError`. */
  readonly errors?: unknown;
}

/** Names the error's causes too, because `fetch` and `net.connect` tell only there what has happened. Never throws. */
export function reasonText(reason: unknown): string | undefined {
  if (reason === undefined) return undefined;
  try {
    return shortened([...new Set(withCauses(reason).map(lineOf))]).join(separator);
  } catch {
    return "a value that has no text";
  }
}

function fieldsOf(error: unknown): ErrorFields {
  return typeof error === "object" && error !== null ? error : {};
}

function withCauses(reason: unknown): unknown[] {
  const found = new Set([reason]);
  // The loop also visits what it adds, and the set ends a cycle.
  for (const error of found) {
    const { cause, errors } = fieldsOf(error);
    for (const next of [cause, ...(Array.isArray(errors) ? errors.slice(0, errorsMax) : [])])
      if (next !== undefined && next !== null && found.size < errorsMax) found.add(next);
  }
  return [...found];
}

function lineOf(error: unknown): string {
  const { message, code } = fieldsOf(error);
  const isPlain =
    typeof error === "object" && (error?.toString ?? Object.prototype.toString) === Object.prototype.toString;
  const text = isPlain ? String(message ?? inspect(error, { depth: 1 })) : String(error);
  const withCode = typeof code === "string" && !text.includes(code) ? `${text} (${code})` : text;
  // Lists print it, so it is one line without control characters. JSON would need 6 bytes for half a surrogate pair.
  return withCode.replace(/[\s\p{Cc}\p{Cs}]+/gu, " ");
}

/** Cuts the longest lines, so that a long message leaves room for its causes. */
function shortened(lines: readonly string[]): string[] {
  const room = reasonCharactersMax - separator.length * (lines.length - 1);
  let lengthMax = room;
  while (lines.reduce((sum, { length }) => sum + Math.min(length, lengthMax), 0) > room) lengthMax--;
  return lines.map((line) => line.slice(0, lengthMax).replace(/\p{Cs}$/u, ""));
}
