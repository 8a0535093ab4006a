/**
 * Decides the next call to a driver during a flip. Only `locate` confirms a move. A call without an answer may still take
 * effect, so it is looked up, and a later refusal counts only after {@link doubtMs}.
 */

import type { DriverReport, RemapRecord } from "../record.ts";
import { type DriverOutcome, keptFlowsText, placeText, troubleText } from "./driver-contract.ts";

/** Time after which a move that has not taken effect is requested again. */
const repeatMs = 20_000;
const doubtMs = 20_000;
/** The pause before a `locate` is a quarter of the time since the move, within these bounds. */
const [pauseMinMs, pauseMaxMs] = [250, 5_000];

/** What is known of the moves that were requested for one flip. */
export interface Moves {
  /** When a call last went unanswered, here or perhaps at an earlier leader. */
  readonly unansweredAtMs?: number;
  /** Why the last request had no answer. Absent if it had one. */
  readonly failure?: string | undefined;
  /** The last call that may take effect. */
  readonly askedAtMs?: number;
  /** Number of calls that the provider has accepted. */
  readonly accepted: number;
  readonly refusal?: string;
}

export interface DriverStep {
  readonly moves: Moves;
  readonly report: DriverReport;
  /** Absent: the flip has ended. */
  readonly next?: { readonly verb: "locate" | "move"; readonly inMs: number };
}

type Flipping = Pick<RemapRecord, "address" | "targetPrivate" | "adopts" | "edge">;

export function afterLocate(record: Flipping, moves: Moves, found: DriverOutcome<"locate">, nowMs: number): DriverStep {
  const mayMove = moves.accepted > 0 || moves.unansweredAtMs !== undefined;
  if ("retryAfterMs" in found) return waiting(moves, troubleText(found), "locate", found.retryAfterMs);
  if (!("at" in found)) {
    const why = troubleText(found);
    return mayMove ? waiting(moves, why, "locate", pauseMs(moves, nowMs)) : refused(moves, why);
  }
  if (found.at.includes(record.targetPrivate)) {
    const isCertain = moves.unansweredAtMs === undefined && moves.accepted <= 1;
    return { moves, report: { kind: "moved", isCertain } };
  }
  const where = `it is ${placeText(found)}${moves.failure === undefined ? "" : `, and ${moves.failure}`}`;
  if (record.adopts) return refused(moves, where);
  if (found.keepsFlows && !mayMove) return refused(moves, keptFlowsText(record.edge?.name ?? "", record.address));
  if (moves.refusal !== undefined && nowMs - (moves.unansweredAtMs ?? 0) >= doubtMs)
    return refused(moves, moves.refusal);
  const isDue = moves.refusal === undefined && nowMs - (moves.askedAtMs ?? Number.NEGATIVE_INFINITY) >= repeatMs;
  return isDue ? waiting(moves, where, "move", 0) : waiting(moves, where, "locate", pauseMs(moves, nowMs));
}

export function afterMove(moves: Moves, outcome: DriverOutcome<"move">, nowMs: number): DriverStep {
  if ("accepted" in outcome) {
    const accepted = { ...moves, askedAtMs: nowMs, accepted: moves.accepted + 1, failure: undefined };
    return waiting(accepted, "the provider has accepted the request", "locate", 0);
  }
  const why = troubleText(outcome);
  if ("retryAfterMs" in outcome) return waiting(moves, why, "move", outcome.retryAfterMs);
  if ("failed" in outcome)
    return waiting({ ...moves, askedAtMs: nowMs, unansweredAtMs: nowMs, failure: why }, why, "locate", 0);
  // The provider may refuse a repetition because it still works on the first request.
  if (moves.accepted > 0) return waiting({ ...moves, askedAtMs: nowMs }, why, "locate", pauseMaxMs);
  if (moves.unansweredAtMs === undefined) return refused(moves, why);
  return waiting({ ...moves, refusal: why }, why, "locate", pauseMs(moves, nowMs));
}

function waiting(moves: Moves, why: string, verb: "locate" | "move", inMs: number): DriverStep {
  return { moves, report: { kind: "waiting", why }, next: { verb, inMs } };
}

function refused(moves: Moves, why: string): DriverStep {
  return { moves, report: { kind: "refused", why, isCertain: moves.unansweredAtMs === undefined } };
}

function pauseMs({ askedAtMs, unansweredAtMs }: Moves, nowMs: number): number {
  return Math.min(pauseMaxMs, Math.max(pauseMinMs, (nowMs - (askedAtMs ?? unansweredAtMs ?? nowMs)) / 4));
}
