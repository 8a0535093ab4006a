/**
 * Codes that stand beside the texts of refusals, waits and troubles. People read the text, and programs decide by the cause.
 * A new cause is one row of this table. A released cause keeps its spelling and its meaning.
 */

export const causes = {
  other: "No other cause applies, or the reader does not know the one that was sent.",

  // Refusals. Their ErrorCode says what kind of refusal it is.
  revoked: "The caller's certificate is revoked.",
  token: "A reusable token has ended, has reached its limit, or does not allow the name.",
  clock: "A certificate is not valid at the time that the other host's clock shows.",
  role: "The caller's role may not make the call.",
  certificate: "The caller has no certificate of this cluster.",
  "no-server": "The target of a drain or a resume does not listen at a port of the address.",

  // Why a node is held back. A refusal with NODE_HELD_BACK has them too.
  "roll-call": "The store was restored, and the leader waits to hear from the members.",
  adoption: "The leader is adopting the node's receipts.",
  "unknown-state": "The store does not explain the node's state.",
  "invalid-state": "The node's state can't be from this cluster.",

  // What a remap waits for.
  "awaits-node": "An action or a report of the node.",
  "awaits-proof": "A test packet along the path of followed packets.",
  "awaits-size": "Such a packet of full size.",
  "awaits-tracker": "The trackers.",
  "awaits-edge": "The edge, such as a provider or a router.",
  "awaits-client": "A client's packet at the target, after the provider has answered, or after a drain's hook or cut.",
  "awaits-packets": "The end of a stall.",
  "awaits-check": "A check at the target.",
  "awaits-share": "The target's full share.",
  "awaits-group": "Another remap of the group.",
  "source-offline": "The source's first count of its connections, while its agent is not connected.",

  // Why an instance is in use after its evacuation.
  "address-in-use": "Clients of a mapped address depend on it.",
  "floating-in-use": "Only clients of floating addresses depend on it.",

  // Further reasons why a host may not be switched off, or is not in service.
  "clients-at-source": "New clients still arrive at the host that the address has left.",
  shards: "The host has yet to hand over shards.",
  majority: "The cluster would have no leader without the host, because other control hosts are drained or don't work.",
  "control-service": "The host's coordinator, tracker or NATS server is not ready.",
  mover: "The program that moves addresses could not take one over.",
  handover: "The host can't hand its floating addresses to its peers.",
  offline: "The host's agent is not connected.",
  drained: "The host is drained.",
  deadline: "The deadline of the drain or the resume has passed.",

  // Troubles of a node.
  "node-fault": "The node has refused its desired state, or could not apply a part of it.",
  "flows-unpublished": "The agent can't publish flow events.",
  "private-address": "A private address is missing, outside the fabric, or also at another host.",
  "name-in-use": "Another host has asked for the node's name. The refusal of that host has this cause too.",
  "default-route": "The default route does not lead to a gateway.",
  disk: "A disk is full or can't be written.",
  takeover: "The host has taken an address over, or can't take one.",
  tracking: "Connection tracking does not work as baton needs it.",
  floating: "A floating address or one of its peers does not work.",
  edge: "The edge does not have an address where baton has it.",
  "no-standby": "An address of the instance has no healthy standby.",
  "failover-blocked": "An address can't fail over for another reason.",
  "failover-aborted": "The holder of an address has failed, and its last failover has aborted.",
  "clients-unserved": "Clients are refused, or get no answer, at a port that was served before the address moved here.",
  bypassed: "A remap sends new connections past the instance.",
} as const;

export type Cause = keyof typeof causes;

/** A text for people, with its cause for programs. */
export interface Explanation {
  readonly cause: Cause;
  readonly text: string;
}

/** A later version may send a cause that this one lacks. */
export function knownCause(sent: string): Cause {
  return Object.hasOwn(causes, sent) ? (sent as Cause) : "other";
}

export function withCause(cause: Cause, texts: readonly string[]): Explanation[] {
  return texts.map((text) => ({ cause, text }));
}

/** Troubles as messages and JSON have them. Version 0.5.0 has only the texts, so the causes are a second list. */
export interface TroubleLists {
  /** Conditions that an operator should mend, in words. */
  readonly troubles?: readonly string[];
  /** The cause of each trouble, in the same order. Absent if there are no troubles. */
  readonly troubleCauses?: readonly Cause[];
}

export function troubleLists(all: readonly Explanation[]): TroubleLists & { readonly troubles: readonly string[] } {
  return {
    troubles: all.map(({ text }) => text),
    ...(all.length > 0 && { troubleCauses: all.map(({ cause }) => cause) }),
  };
}

/** The inverse of {@link troubleLists}. */
export function troublesIn({ troubles = [], troubleCauses = [] }: TroubleLists): Explanation[] {
  return troubles.map((text, index) => ({ cause: troubleCauses[index] ?? "other", text }));
}
