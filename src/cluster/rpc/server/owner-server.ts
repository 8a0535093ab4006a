/** OwnerService of a coordinator. */
import type { OwnerAnswer } from "../../../core/api/owner.ts";
import type { Result } from "../../../core/api/result.ts";
import { OwnerServiceService } from "../../gen/baton/v1/owner.ts";
import { type OwnerQuery, ownersToProto, readOwnerQuery } from "../codec/owner-codec.ts";
import { handlers, type OnBug } from "./handler.ts";
import type { Service } from "./server.ts";

type LookUp = (query: OwnerQuery, signal: AbortSignal) => Promise<Result<readonly OwnerAnswer[]>>;

export function ownerService(lookUp: LookUp, onBug: OnBug): Service {
  return [OwnerServiceService, { lookupOwners: handlers(onBug)(readOwnerQuery, lookUp, ownersToProto) }];
}
