/** Decides when failed calls show a broken path, and not a service that starts, restarts or is slow. Pure. */

import type { PathFault } from "../api/reach.ts";
import type { Need } from "./needs.ts";

export interface Evidence {
  readonly hasAnswered: boolean;
  /** Failed calls in a row. */
  readonly failures: number;
  /** When the first of them began, monotonic milliseconds. */
  readonly sinceMs: number;
  /** Present once the failures suffice. */
  readonly fault?: PathFault;
}

export const noEvidence: Evidence = { hasAnswered: false, failures: 0, sinceMs: 0 };

const failuresMin = 3;
const patienceMs = 10_000;
/** An agent starts its tracker when it gets shards. Until the tracker listens, the host refuses connections. */
const startPatienceMs = 30_000;

export interface Call {
  readonly beganMs: number;
  readonly endedMs: number;
  /** Undefined: the service has answered. */
  readonly fault: PathFault | undefined;
}

export function afterCall(before: Evidence, { hosted }: Need, { beganMs, endedMs, fault }: Call): Evidence {
  if (fault === undefined) return { ...noEvidence, hasAnswered: hosted !== "idle" };
  if (fault === "refused" && hosted === "idle") return noEvidence;
  const { hasAnswered } = before;
  const failures = before.failures + 1;
  const sinceMs = failures === 1 ? beganMs : before.sinceMs;
  const mayBeStarting = fault === "refused" && hosted !== undefined && !hasAnswered;
  const isBroken = failures >= failuresMin && endedMs - sinceMs >= (mayBeStarting ? startPatienceMs : patienceMs);
  return { hasAnswered, failures, sinceMs, ...(isBroken && { fault }) };
}
