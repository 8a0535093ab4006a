/** An evacuation moves every address of an instance to other instances: its requests, its plan and its public form. */

import type { IpAddress } from "../flow/address.ts";
import type { PortRange } from "../flow/port-range.ts";
import type { Cause } from "./cause.ts";
import type { BatonError } from "./error.ts";
import { type JsonObject, timeText } from "./json.ts";
import { policyToJson, type RemapPolicy } from "./policy.ts";
import type { Remap } from "./remap.ts";

export const parallelDefault = 10;
export const parallelMax = 200;
/** Maximum number of moves of one evacuation. An agent has at most 256 private addresses. */
export const movesMax = 1_000;

export interface EvacuationRequest {
  /** Name of the instance to evacuate. */
  readonly source: string;
  /** Possible targets. Default: all other connected instances that no address is leaving. */
  readonly to?: readonly string[];
  /** For every remap. `steer` and `ports` are refused. */
  readonly policy?: Partial<RemapPolicy>;
  /** Brings back what the evacuations of `source` since the last undo have moved. It excludes `to`. */
  readonly undo?: boolean;
}

export interface EvacuateRequest extends EvacuationRequest {
  /** Maximum number of remaps that have not passed their switch, at most 200. Default: 10. */
  readonly parallel?: number;
  /** The moves of a plan that somebody has confirmed. The request is refused if the instance has got another address since. */
  readonly confirmed?: readonly PlannedMove[];
  /** A request with the key of an earlier one returns the evacuation of that one. Default: a random key. */
  readonly idempotencyKey?: string;
}

/** The options of a policy that leave out a test of the target. An undo inherits them all. */
export const skipOptions = ["skipChecks", "skipSegmentProof"] as const;
export type Skips = Partial<Pick<RemapPolicy, (typeof skipOptions)[number]>>;

/** The tests that any of these skips. */
export function skipsIn(...all: readonly Skips[]): Skips {
  return Object.fromEntries(skipOptions.flatMap((name) => (all.some((one) => one[name]) ? [[name, true]] : [])));
}

export const resumePolicyOptions = ["checks", ...skipOptions] as const;
export const drainPolicyOptions = [
  ...resumePolicyOptions,
  "deadlineMs",
  "onDeadline",
  "cutOverMs",
  "closeIdleMs",
] as const;

/** Starts the moves of a drain. Their end does not mean that the host may be switched off: see `DrainHostRequest`. */
export interface DrainRequest extends Pick<EvacuateRequest, "source" | "to" | "idempotencyKey"> {
  /** Starts the moves of a resume instead. */
  readonly resume?: boolean;
  /** Ports at which a target need not listen. */
  readonly ignorePorts?: readonly PortRange[];
  /** A resume takes no deadline and no cuts. They replace those of remaps from the instance that drain already. */
  readonly policy?: Partial<Pick<RemapPolicy, (typeof drainPolicyOptions)[number]>>;
}

/** Takes back a drain or a resume, together with its repetitions. */
export interface UndoDrainRequest extends Pick<EvacuateRequest, "source" | "idempotencyKey"> {
  /** Id of its evacuation. */
  readonly id: string;
  /** Addresses whose new clients fail. Each returns to the host that had it before, also if another command has moved it. */
  readonly failing?: readonly string[];
}

/** An {@link UndoDrainRequest} that was validated. */
export interface UndoOrder extends Pick<EvacuationOrder, "source" | "idempotencyKey" | "requestedBy"> {
  readonly id: string;
  readonly failing: readonly IpAddress[];
  /** The instance asks for itself, with its agent's certificate. */
  readonly isOwn: boolean;
}

export interface DrainUndo {
  /** It moves the addresses back. */
  readonly evacuation: Evacuation;
  /** Why the addresses of a resume can't return to their earlier holders. The evacuation then has other targets. */
  readonly obstacle?: string;
}

export interface DrainTerms {
  readonly ignorePorts: readonly PortRange[];
  /** The instance asks for itself, with its agent's certificate. */
  readonly isOwn: boolean;
}

export interface EvacuationFilter {
  /** Omit evacuations that have ended. */
  readonly openOnly?: boolean;
}

/** An {@link EvacuationRequest} that was validated. An empty `to` allows all targets. */
export interface EvacuationQuery {
  readonly source: string;
  readonly to: readonly string[];
  readonly policy: RemapPolicy;
  readonly undo?: true;
  /** It is a drain, or with `undo` a resume. */
  readonly drain?: DrainTerms;
  /** The instance shuts down. The targets are those of a drain, but nothing refuses them, and no cordon is set. */
  readonly atShutdown?: true;
}

/** The terms by which the targets are chosen. Undefined for `baton evacuate`, which has its own rules. */
export function termsOf({ drain, atShutdown }: EvacuationQuery): DrainTerms | undefined {
  return drain ?? (atShutdown && { ignorePorts: [], isOwn: true });
}

/** An {@link EvacuateRequest} that was validated. */
export interface EvacuationOrder extends EvacuationQuery {
  readonly parallel: number;
  readonly confirmed: readonly PlannedMove[];
  readonly idempotencyKey: string;
  readonly requestedBy: string;
}

export interface PlannedMove {
  readonly address: IpAddress;
  readonly target: string;
}

export interface EvacuationPlan {
  readonly source: string;
  readonly policy: RemapPolicy;
  /** Remaps to start. */
  readonly moves: readonly PlannedMove[];
  /** Open remaps from the instance. The evacuation waits for them too. */
  readonly underWay: readonly Remap[];
  /** Targets that remaps have emptied. They get only addresses for which no other target has room and servers. */
  readonly emptied: readonly string[];
  /** The moves bring addresses back to `source`. */
  readonly undo?: true;
}

/** proto/baton/v1/evacuation.proto explains the phases and the states. */
export const evacuationPhases = ["moving", "draining", "completed", "failed", "stopped"] as const;
export type EvacuationPhase = (typeof evacuationPhases)[number];

export const moveStates = ["waiting", "switching", "draining", "completed", "failed"] as const;
export type MoveState = (typeof moveStates)[number];

export interface EvacuationMove extends PlannedMove {
  readonly state: MoveState;
  /** Id of the remap; absent if none has started. */
  readonly remap?: string;
  /** Why the move has failed. */
  readonly error?: BatonError;
  /** The remap began before the evacuation, which only waits for it. An undo does not take it back. */
  readonly adopted?: true;
}

export interface Evacuation {
  readonly id: string;
  readonly source: string;
  readonly phase: EvacuationPhase;
  readonly requestedBy: string;
  /** Milliseconds since the Unix epoch. */
  readonly startedAtMs: number;
  readonly parallel: number;
  readonly policy: RemapPolicy;
  /** Their number and order never change. */
  readonly moves: readonly EvacuationMove[];
  /** Why it was stopped. */
  readonly stopReason?: string;
  /** Why the instance was not free when the last move ended. */
  readonly inUse?: string;
  readonly inUseCause?: Cause;
  /** Those of its remaps, each once. Lists of evacuations leave them out. */
  readonly warnings?: readonly string[];
  /** The moves bring addresses back to `source`. */
  readonly undo?: true;
}

/** The stored idempotency keys of an instance's requests for itself begin like this. */
export function ownKeyPrefix(instance: string): string {
  return `self.${instance}.`;
}

export function isOpen({ phase }: Pick<Evacuation, "phase">): boolean {
  return phase === "moving" || phase === "draining";
}

export function movesIn(state: MoveState, { moves }: Pick<Evacuation, "moves">): readonly EvacuationMove[] {
  return moves.filter((move) => move.state === state);
}

/** Why an address has not moved. */
export function failureIn(evacuation: Evacuation): string | undefined {
  const [failed] = movesIn("failed", evacuation);
  return failed === undefined ? evacuation.stopReason : (failed.error?.message ?? `remap ${failed.remap} was aborted`);
}

export function evacuationToJson(evacuation: Evacuation): JsonObject {
  const { id, source, phase, requestedBy, startedAtMs, parallel, policy, moves, stopReason, undo } = evacuation;
  return {
    ...{ id, source, phase, requestedBy, startedAt: timeText(startedAtMs), parallel, policy: policyToJson(policy) },
    moves: moves.map(({ error, ...move }) => ({ ...move, ...(error && { error: { ...error } }) })),
    ...(stopReason !== undefined && { stopReason }),
    ...(evacuation.warnings && { warnings: evacuation.warnings }),
    ...(evacuation.inUse !== undefined && { inUse: evacuation.inUse, inUseCause: evacuation.inUseCause ?? "other" }),
    ...(undo && { undo }),
  };
}
