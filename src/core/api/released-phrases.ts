/**
 * The only file that matches baton's own texts. Versions up to 0.5.0 send no causes, and decide by these phrases instead.
 * So a reader derives the cause from the text if the peer has sent none. A writer keeps its phrase for as long as those
 * versions may read it. Never add a phrase for a new cause.
 */
import { type Cause, knownCause } from "./cause.ts";

const phrases = {
  refusal: [
    ["revoked", /\bthe certificate of \S+ is revoked/],
    ["clock", / is not valid now/],
    ["role", / has the role /],
  ],
  wait: [["source-offline", /^to report its open connections./]],
  heldBack: [["roll-call", /^the store was restored/]],
  inUse: [
    ["floating-in-use", / the floating address /],
    ["address-in-use", / is in use: /],
  ],
  trouble: [["no-standby", / has no healthy standby/]],
} as const satisfies Record<string, readonly (readonly [Cause, RegExp])[]>;

export type TextKind = keyof typeof phrases;

/** The cause of a text that a peer has sent. Undefined if it has sent no cause, and the text has no phrase. */
export function receivedCause(kind: TextKind, text: string, sent: string | undefined): Cause | undefined {
  if (sent !== undefined && sent !== "") return knownCause(sent);
  return phrases[kind].find(([, phrase]) => phrase.test(text))?.[0];
}

const checkRequester = "check ";

/** Who requests the remap back when a check fails. The store has the check only in this form. */
export function requesterFor(check: string): string {
  return `${checkRequester}${check}`;
}

/** The inverse of {@link requesterFor}. */
export function checkIn(requestedBy: string): string | undefined {
  return requestedBy.startsWith(checkRequester) ? requestedBy.slice(checkRequester.length) : undefined;
}

/** What the process that holds the kernel's lock answers to others, which may be of any version. */
export function lockHolderText(service: string, pid: number): string {
  return `${service} (process ${pid})`;
}

/** The inverse of {@link lockHolderText}. */
export function pidIn(holder: string): number | undefined {
  const pid = /\(process (\d+)\)$/.exec(holder)?.[1];
  return pid === undefined ? undefined : Number(pid);
}
