/** The calls of AuthorityService with which the authority is replaced: their types and their encoding. */
import type { Result } from "../../../core/api/result.ts";
import type { Subject } from "../../authority/role.ts";
import type { ReportAuthorityRequest, RotateAuthorityResponse } from "../../gen/baton/v1/authority.ts";
import { readId } from "../codec/fields.ts";

export type RotationPhase = "trusting" | "renewing" | "switching" | "ended";

export interface RotationOrder {
  /** Begins a rotation unless one is under way. */
  readonly begin: boolean;
  /** The old authority may end. */
  readonly finish: boolean;
  /** It may end without the members that don't follow. */
  readonly force: boolean;
}

export interface Awaited {
  readonly kind: "member" | "token" | "nats";
  /** Empty for a NATS server. */
  readonly role: string;
  readonly name: string;
}

export interface RotationView {
  readonly generation: number;
  readonly phase: RotationPhase;
  readonly awaited: readonly Awaited[];
  /** No operator has let the old authority end. */
  readonly isHeld: boolean;
}

/** What a member has stored. Authorities are given by their numbers. */
export interface MemberProgress {
  readonly serial: string;
  readonly trusted: number;
  readonly issuer: number;
}

export interface RotationApi {
  order(order: RotationOrder, by: string): Promise<Result<RotationView>>;
  /** Returns whether the member must renew its certificate now. */
  report(caller: Subject, progress: MemberProgress): Promise<Result<boolean>>;
}

export function readProgress({ serial, trusted, issuer }: ReportAuthorityRequest): MemberProgress {
  return { serial: readId("serial", serial), trusted, issuer };
}

export function rotationToProto({ generation, phase, awaited, isHeld }: RotationView): RotateAuthorityResponse {
  return { generation, phase, awaited: [...awaited], held: isHeld };
}
