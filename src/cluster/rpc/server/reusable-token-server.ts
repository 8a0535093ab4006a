/** The messages of AuthorityService about reusable tokens. */
import type { Result } from "../../../core/api/result.ts";
import {
  forgetAfterMaxMs,
  forgetAfterMinMs,
  prefixFault,
  type ReusableTerms,
  type ReusableTokenView,
  reusableLifetimeMaxMs,
  reusableLimitMax,
} from "../../authority/reusable-token.ts";
import type { CreateReusableTokenRequest, ReusableToken } from "../../gen/baton/v1/authority.ts";
import { FieldFault, readCount, readInteger } from "../codec/fields.ts";

export interface CreatedReusableToken {
  readonly id: string;
  readonly token: string;
  readonly expiresAtMs: number;
  /** Of all coordinators. */
  readonly endpoints: readonly string[];
}

export interface ReusableTokenApi {
  create(terms: ReusableTerms, by: string): Promise<Result<CreatedReusableToken>>;
  list(): Promise<Result<readonly ReusableTokenView[]>>;
  revoke(id: string, by: string): Promise<Result<void>>;
}

export function readTerms({ prefix, limit, lifetimeMs, forgetAfterMs }: CreateReusableTokenRequest): ReusableTerms {
  const expected = prefixFault(prefix);
  if (expected !== undefined) throw new FieldFault("prefix", expected, prefix);
  const duration = (field: string, ms: bigint, min: number, max: number): number =>
    readInteger(field, readCount(field, ms), min, max);
  return {
    prefix,
    limit: readInteger("limit", limit, 1, reusableLimitMax),
    lifetimeMs: duration("lifetime_ms", lifetimeMs, 1, reusableLifetimeMaxMs),
    forgetAfterMs: duration("forget_after_ms", forgetAfterMs, forgetAfterMinMs, forgetAfterMaxMs),
  };
}

export function tokenToProto({ expiresAtMs, forgetAfterMs, hosts, ...view }: ReusableTokenView): ReusableToken {
  return { ...view, expiresAtMs: BigInt(expiresAtMs), forgetAfterMs: BigInt(forgetAfterMs), hosts: [...hosts] };
}
