/** The options of `baton flows`, and which connections they select. */
import { InvalidArgumentError } from "commander";
import { durationForms, parseDuration } from "../../../src/core/api/duration.ts";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import type { NatsOptions } from "../event-access.ts";

export interface FlowsOptions extends NatsOptions {
  readonly owner?: string;
  readonly peer?: IpAddress;
  readonly port?: number;
  readonly limit?: number;
  readonly follow?: true;
  readonly since?: Date;
}

export function selects(options: FlowsOptions, flow: { readonly peer: string; readonly port: number }): boolean {
  return (options.peer ?? flow.peer) === flow.peer && (options.port ?? flow.port) === flow.port;
}

const timeForm = /^(\d{4}-\d\d-\d\d)(?:[T ](\d\d:\d\d(?::\d\d(?:\.\d+)?)?(?:Z|[+-]\d\d:?\d\d)?))?$/;

/** A duration before now, or a time. One without a zone is local. */
export function sinceArgument(text: string, nowMs: number): Date {
  const agoMs = parseDuration(text);
  if (agoMs !== undefined) return new Date(Math.max(0, nowMs - agoMs));
  const [, day, time = "00:00"] = timeForm.exec(text.trim().toUpperCase()) ?? [];
  const atMs = Date.parse(`${day}T${time}`);
  // `Date` turns the 30th of February into a day of March.
  if (day === undefined || Number.isNaN(atMs) || !new Date(day).toISOString().startsWith(day))
    throw new InvalidArgumentError(`Expected a time like 2026-01-31T12:00, or ${durationForms}.`);
  if (atMs > nowMs) throw new InvalidArgumentError("That time is in the future.");
  return new Date(Math.max(0, atMs));
}
