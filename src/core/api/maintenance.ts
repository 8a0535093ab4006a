/** Taking a host out of service and bringing it back: the requests, the evidence and the verdict. */
import type { Port } from "../flow/port.ts";
import type { PortRange } from "../flow/port-range.ts";
import type { Cause, Explanation } from "./cause.ts";
import type { PlannedMove, resumePolicyOptions } from "./evacuation.ts";
import type { RemapPolicy } from "./policy.ts";

/**
 * - `served`: the target has answered enough new connections to confirm the service.
 * - `none`: no new client has come.
 * - `unknown`: an agent does not report its clients.
 * - `pending`: clients have come, and it is too early to judge.
 * - `at-source`: new clients still arrive at the host that the address has left.
 * - `unproven`: too few senders have come, or attempts have failed that may be those of strangers.
 */
export const clientOutcomes = [
  "served",
  "none",
  "unknown",
  "pending",
  "refused",
  "unanswered",
  "at-source",
  "unproven",
] as const;

/** What the new clients of an address have met since it moved to `target`. */
export interface ClientEvidence {
  readonly address: string;
  readonly target: string;
  readonly outcome: (typeof clientOutcomes)[number];
  /** The ports at which they fail. */
  readonly ports: readonly Port[];
  /** The new connections since the move. Absent if an agent does not report them. */
  readonly counts?: { readonly answered: number; readonly failed: number };
  /** About the failing `ports`. With another outcome: about the ports whose failures don't count against the move. */
  readonly failures?: readonly PortFailures[];
}

/** The latest new connections at a port at which some fail. */
export interface PortFailures {
  readonly port: Port;
  readonly answered: number;
  readonly failed: number;
  /** The addresses of the few senders that fail most. */
  readonly senders: readonly string[];
}

/** An operator may accept these. Nothing overrides an address or a connection that needs the host. */
export const ignorableCauses = [
  "clients-unserved",
  "clients-at-source",
  "shards",
  "majority",
  "control-service",
  "mover",
] as const satisfies readonly Cause[];
export type IgnorableCause = (typeof ignorableCauses)[number];

export function isIgnorable(word: string): word is IgnorableCause {
  return ignorableCauses.some((cause) => cause === word);
}

export interface Reason extends Explanation {
  /**
   * What a drain or a resume does about it.
   * - `wait`: its own work ends the reason.
   * - `refuse`: it moves no address while the reason holds, and its dry run fails.
   * - `undo`: its move harms clients, so it moves the addresses back.
   */
  readonly action: "wait" | "refuse" | "undo";
  /** What the operator can do. */
  readonly next: string;
}

export interface Verdict {
  /** Why the answer is no, the most urgent one first. Empty: the answer is yes. */
  readonly reasons: readonly Reason[];
  /** Sentences that the operator should read in either case. */
  readonly notices: readonly string[];
  /** What the new clients of each moved address have met. Absent if none has moved. */
  readonly clients?: readonly ClientEvidence[];
}

/** How long a resume waits for the host by default. */
export const resumeWaitMs = 5 * 60_000;

export interface ResumeHostRequest extends Partial<Pick<RemapPolicy, (typeof resumePolicyOptions)[number]>> {
  readonly instance: string;
  /** Ports that the host which gets the clients need not serve. */
  readonly ignorePorts?: readonly PortRange[];
  readonly ignore?: readonly IgnorableCause[];
  /** The call fails after this time. Default: a drain has no limit, and a resume waits five minutes for the host. */
  readonly deadlineMs?: number;
  /** Returns the plan or throws its refusal, and changes nothing. */
  readonly dryRun?: boolean;
}

export const deadlineActions = ["fail", "cut", "wait", "keep"] as const;

export interface DrainHostRequest extends ResumeHostRequest, Partial<Pick<RemapPolicy, "cutOverMs" | "closeIdleMs">> {
  /** Possible targets. Default: all other instances. */
  readonly to?: readonly string[];
  /** Default: `fail`, after which the host stays drained. The others are those of a remap. */
  readonly onDeadline?: (typeof deadlineActions)[number];
}

/** Of a drain or a resume that has succeeded, or of its dry run. */
export interface HostReport extends Pick<Verdict, "notices" | "clients"> {
  readonly moves: readonly PlannedMove[];
}
