/** The answer to "who owns this connection?", and how the answers of several instances become one. */
import type { FlowAnswer } from "../flow/answer.ts";
import type { LiveFlowState } from "../flow/flow.ts";

export type Ownership =
  | { readonly kind: "owned"; readonly owner: string; readonly state: LiveFlowState }
  /** The connection has ended, or has never existed. */
  | { readonly kind: "absent"; readonly owner?: undefined }
  /** An instance that may own the connection can't tell, or does not answer. */
  | { readonly kind: "unknown"; readonly owner?: undefined; readonly reason: string };

export type OwnerAnswer = Ownership | { readonly kind: "unknown-address" };

/** A handshake proves less, because a host that passes a SYN on may have a tracking entry for it. */
export function isEstablished(answer: Ownership): boolean {
  return answer.kind === "owned" && answer.state !== "half-open";
}

/**
 * `answers` begins with the holder's. If a client has used the ports of a dead connection again, an earlier holder may
 * still have the old socket.
 */
export function combinedOwnership(answers: readonly Ownership[]): Ownership {
  const first = (wanted: Ownership["kind"]): Ownership | undefined => answers.find(({ kind }) => kind === wanted);
  return answers.find(isEstablished) ?? first("owned") ?? first("unknown") ?? { kind: "absent" };
}

export function trackedOwnership(answer: FlowAnswer): Ownership {
  if (answer.kind === "unknown") return answer;
  if (answer.kind !== "owned" || answer.flow.state === "closed") return { kind: "absent" };
  return { kind: "owned", owner: answer.flow.owner, state: answer.flow.state };
}
