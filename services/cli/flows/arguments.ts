/** Reads the values of the options of `baton flows`. */
import { InvalidArgumentError, Option } from "commander";
import { connectionEnds } from "../../../src/core/api/connection-ends.ts";
import type { ConnectionEnd } from "../../../src/core/api/connection-events.ts";
import { durationForms, parseDuration } from "../../../src/core/api/duration.ts";
import { durableNameForms, isDurableName } from "../../../src/core/api/name.ts";
import { commaList } from "../repeated-options.ts";
import { type Grouping, groupings } from "./selection.ts";

export function natsOption(): Option {
  const description = "comma-separated NATS servers, for events (default: $BATON_NATS_SERVERS, else the known ones)";
  return new Option("--nats <list>", description).argParser(commaList);
}

export function durableArgument(text: string): string {
  if (!isDurableName(text)) throw new InvalidArgumentError(`Expected ${durableNameForms}.`);
  return text;
}

export function ownerArgument(text: string): string {
  if (text === "") throw new InvalidArgumentError("Expected the name of an instance.");
  return text;
}

export function endArgument(text: string): ConnectionEnd {
  return oneOf(connectionEnds, text);
}

export function groupingArgument(text: string): Grouping {
  return text.trim().toLowerCase() === "client" ? "peer" : oneOf(groupings, text);
}

export function oneOf<T extends string>(choices: readonly T[], text: string): T {
  const found = choices.find((choice) => choice === text.trim().toLowerCase());
  if (found === undefined) throw new InvalidArgumentError(`Allowed choices are ${choices.join(", ")}.`);
  return found;
}

const timeForm = /^(\d{4}-\d\d-\d\d)(?:[T ](\d\d:\d\d(?::\d\d(?:\.\d+)?)?(?:Z|[+-]\d\d:?\d\d)?))?$/;

/** A duration before now, or a time. One without a zone is local. */
export function timeArgument(text: string, nowMs: number): Date {
  const agoMs = parseDuration(text);
  if (agoMs !== undefined) return new Date(Math.max(0, nowMs - agoMs));
  const [, day, time = "00:00"] = timeForm.exec(text.trim().toUpperCase()) ?? [];
  const atMs = Date.parse(`${day}T${time}`);
  // `Date` turns the 30th of February into a day of March.
  if (day === undefined || Number.isNaN(atMs) || !new Date(day).toISOString().startsWith(day))
    throw new InvalidArgumentError(`Expected a time like 2026-01-31T12:00, or ${durationForms}.`);
  return new Date(Math.max(0, atMs));
}

export function sinceArgument(text: string, nowMs: number): Date {
  const since = timeArgument(text, nowMs);
  if (since.getTime() > nowMs) throw new InvalidArgumentError("That time is in the future.");
  return since;
}
