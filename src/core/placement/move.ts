/** A change from one assignment to the next, with its reason. */
import type { MemberFault } from "./candidate.ts";
import { percentOf } from "./load-history.ts";

export type MoveReason =
  /** There was no assignment before. */
  | { readonly kind: "first" }
  /** The copy's holder is dead or has left. */
  | { readonly kind: "member-left"; readonly member: string }
  /** The holder of the copy will stop and hands over its shards. */
  | { readonly kind: "member-draining"; readonly member: string }
  /** The holder is alive, but has failed. */
  | (MemberFault & { readonly member: string })
  /**
   * The standby becomes the primary. If the previous primary also loses its copy to another member, that is a separate
   * move.
   */
  | { readonly kind: "promoted"; readonly insteadOf: string; readonly cause?: MoveReason }
  | { readonly kind: "standby-missing" }
  /** An operator has pinned the primary to this member. */
  | { readonly kind: "pinned" }
  /** The member that gets the copy has fewer copies than its share, for example because it has just joined. */
  | { readonly kind: "filling"; readonly copies: number; readonly least: number }
  /** The member that hands over the copy has more copies than its share. */
  | { readonly kind: "over-bound"; readonly copies: number; readonly most: number }
  | Overload
  /** The holder is a reserve, and enough other members accept shards. */
  | { readonly kind: "reserve-unneeded"; readonly member: string }
  /** Both copies were on the same host. */
  | { readonly kind: "host-shared"; readonly host: string }
  /** Both copies were in the same zone. */
  | { readonly kind: "zone-shared"; readonly zone: string }
  /** The previous primary serves more primaries than its share, or the new one serves fewer. */
  | { readonly kind: "primaries-uneven"; readonly from: number; readonly to: number }
  | { readonly kind: "endpoint-changed" };

export interface Overload {
  readonly kind: "over-loaded";
  /** Smoothed load of the overloaded member, in eighths. */
  readonly level: number;
  /** The same for the mean of the others. */
  readonly mean: number;
  /** The overloaded member, if its application is the cause. */
  readonly applicationOf?: string;
}

export interface CopyMove {
  readonly shard: number;
  /** A move of a "primary" with both `from` and `to` means that they swap roles, or that `from` has lost its copy. */
  readonly role: "primary" | "standby";
  readonly from?: string;
  /** Absent if no member gets the copy for now. */
  readonly to?: string;
  readonly reason: MoveReason;
}

export function moveText(move: CopyMove): string {
  const { shard, role, from = "none", to = "none" } = move;
  return `shard ${shard}: ${role} ${from} → ${to}: ${reasonText(move.reason, from, to)}`;
}

function reasonText(reason: MoveReason, from: string, to: string): string {
  switch (reason.kind) {
    case "first":
      return "first assignment of the cluster";
    case "member-left":
      return `${reason.member} is gone`;
    case "member-draining":
      return `${reason.member} is draining`;
    case "copy-stalled":
      return `the copy at ${reason.member} made no progress`;
    case "member-unreachable":
      return reason.obstacle;
    case "promoted":
      return reason.cause === undefined
        ? `promoted in place of ${reason.insteadOf}`
        : reasonText(reason.cause, from, "another member");
    case "reserve-unneeded":
      return `${reason.member} is only a reserve`;
    case "standby-missing":
      return "the shard had only one copy";
    case "pinned":
      return "pinned by an operator";
    case "filling":
      return `${to} has ${reason.copies} copies, and its minimum is ${reason.least}`;
    case "over-bound":
      return `${from} has ${reason.copies} copies, and its maximum is ${reason.most}`;
    case "over-loaded": {
      const what =
        reason.applicationOf === undefined
          ? `${from} is overloaded`
          : `${reason.applicationOf} is overloaded by its application`;
      return `${what} (${percentOf(reason.level)}%, others ${percentOf(reason.mean)}%)`;
    }
    case "host-shared":
      return `both copies were on the host ${reason.host}`;
    case "zone-shared":
      return `both copies were in zone ${reason.zone}`;
    case "primaries-uneven":
      return `${from} serves ${reason.from} primaries, ${to} ${reason.to}`;
    case "endpoint-changed":
      return `the endpoint of ${to} has changed`;
    default:
      return reason satisfies never;
  }
}
