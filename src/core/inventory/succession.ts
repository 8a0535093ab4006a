/**
 * Decides whether a node's name passes from its *owner*, the host that has it, to a *claimant*: a clone, a replacement, or
 * the same machine with a new network card. Pure.
 *
 * The leader takes a new kernel under a name for the end of all connections there. An agent that is away proves nothing,
 * because connections need only its kernel. So an owner that may have connections keeps the name until its host is silent.
 */

export interface SuccessionFacts {
  readonly isOwnerConnected: boolean;
  /** The owner's kernel answers another node's echo requests. */
  readonly ownerAnswers: boolean;
  /** The owner holds an address, is about to hold one, or has connections that drain. */
  readonly isOwnerInUse: boolean;
  /** Time since the last sign of life of the owner's agent or kernel, at most since the leader began to lead. */
  readonly silentMs: number;
  /** The silence after which a holder counts as gone. */
  readonly goneMs: number;
  /** The silence after which the last of the owner's drains gives it up. Undefined if none of its connections drain. */
  readonly drainLostMs: number | undefined;
  /** Time that the owner's agent has to connect to a new leader. 0 once it has connected. */
  readonly arrivalMs: number;
  /** The claimant or other members have all addresses of the owner. */
  readonly areAddressesTaken: boolean;
  /** The claimant has asked for the name while the owner was connected. */
  readonly hasRunBesideOwner: boolean;
  /** Other nodes send echo requests to the owner, and an answer may still come. */
  readonly isProbeOpen: boolean;
  /** The claimant has none of its configured private addresses, so it could serve nothing. */
  readonly isMisconfigured: boolean;
}

export type NameObstacle = "connected" | "answers" | "misconfigured" | "may-return";

/** Why the owner keeps the name; undefined if the claimant gets it. */
export function obstacleToSuccession(facts: SuccessionFacts): NameObstacle | undefined {
  if (facts.isOwnerConnected) return "connected";
  if (facts.ownerAnswers) return "answers";
  if (facts.isMisconfigured) return "misconfigured";
  if (!facts.isOwnerInUse) return undefined;
  return facts.isProbeOpen || facts.silentMs < silenceMinMs(facts) ? "may-return" : undefined;
}

export function silenceMinMs(facts: SuccessionFacts): number {
  const { goneMs, drainLostMs, arrivalMs } = facts;
  // A network gives an address to one host at a time, unless a clone has it in its configuration.
  const isReplaced = facts.areAddressesTaken && !facts.hasRunBesideOwner;
  const ofReplaced = drainLostMs === undefined ? 0 : goneMs;
  return Math.max(arrivalMs, isReplaced ? ofReplaced : (drainLostMs ?? goneMs));
}
