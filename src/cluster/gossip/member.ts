/** Members of a cluster, and the events that report their changes. */

/** 1 to 64 characters of `A-Z a-z 0-9 . _ -`; unique in a cluster. */
export type MemberName = string;

/** Address of a member's UDP and TCP ports: `10.0.0.1:7946` or `[fd00::1]:7946`. */
export type MemberAddress = string;

export const metadataBytesMax = 512;
export const loadLevels = 8;

/** Highest incarnation. Only the member itself increases its incarnation, and it never reaches this number. */
export const incarnationMax = 0xffff_fffe;

/** `left`: the member announced that it leaves. `dead`: other members concluded that it is dead. */
export const memberStates = ["alive", "suspect", "dead", "left"] as const;
export type MemberState = (typeof memberStates)[number];

export interface ProtocolVersions {
  readonly min: number;
  readonly max: number;
  /** The version that the member uses at present. */
  readonly current: number;
}

/** What a member publishes about itself. A profile is immutable: changes need a new incarnation. */
export interface MemberProfile {
  readonly name: MemberName;
  readonly address: MemberAddress;
  /** Roles and service addresses, encoded by metadata.ts. The protocol does not interpret them. */
  readonly metadata: Uint8Array;
  readonly versions: ProtocolVersions;
}

export interface Member {
  readonly profile: MemberProfile;
  readonly incarnation: number;
  readonly state: MemberState;
  /** When the state changed, by the clock of the member that reports it. */
  readonly changedAtMs: number;
  /** 0 (idle) to 7. Undefined if the member has not published its load. */
  readonly load: number | undefined;
}

export type MemberEvent =
  /** A new member, or one that was dead or had left. */
  | { readonly kind: "joined"; readonly member: Member }
  /** The member's address, metadata or versions have changed. */
  | { readonly kind: "updated"; readonly member: Member }
  | { readonly kind: "load"; readonly member: Member }
  | { readonly kind: "suspect"; readonly member: Member }
  /** A suspect member has shown that it is alive. */
  | { readonly kind: "refuted"; readonly member: Member }
  | { readonly kind: "dead"; readonly member: Member }
  | { readonly kind: "left"; readonly member: Member }
  /** Another process claims the name of a live member or of this one. */
  | { readonly kind: "conflict"; readonly member: Member; readonly claimant: MemberAddress };

const namePattern = /^[A-Za-z0-9._-]{1,64}$/;

export function isMemberName(text: string): boolean {
  return namePattern.test(text);
}
