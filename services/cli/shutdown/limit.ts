/** The argument that says how long a drain may delay a shutdown. */
import { InvalidArgumentError } from "commander";
import { formatDuration, parseDuration } from "../../../src/core/api/duration.ts";

/** Milliseconds. */
export type ShutdownLimit = number | "off";

/** The addresses need a few seconds to move. systemd forces a shutdown that takes 30 minutes. */
const limitMs = { min: 15_000, max: 25 * 60_000 } as const;

export function limitArgument(text: string): ShutdownLimit {
  if (text.toLowerCase() === "off") return "off";
  const ms = parseDuration(text);
  if (ms !== undefined && ms >= limitMs.min && ms <= limitMs.max) return ms;
  throw new InvalidArgumentError(
    `Expected off, or a duration from ${formatDuration(limitMs.min)} to ${formatDuration(limitMs.max)}.`,
  );
}
