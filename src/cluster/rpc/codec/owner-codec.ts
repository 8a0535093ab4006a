/** Converts the messages of owner.proto. The readers throw a FieldFault. */

import type { OwnerAnswer } from "../../../core/api/owner.ts";
import { familyOf } from "../../../core/flow/address.ts";
import type { FlowKey } from "../../../core/flow/flow.ts";
import {
  OwnerAnswer as AnswerMessage,
  type LookupOwnersRequest,
  type LookupOwnersResponse,
  OwnerKind,
} from "../../gen/baton/v1/owner.ts";
import { ownerKeysMax } from "../limits.ts";
import { readEnum } from "./enums.ts";
import { FieldFault, readList, readName, readText } from "./fields.ts";
import { flowKeyToProto, readFlowKey } from "./flow-codec.ts";
import { stateNumbers } from "./flow-columns.ts";

export interface OwnerQuery {
  readonly keys: readonly FlowKey[];
  readonly fresh: boolean;
}

const kindNumbers: Record<OwnerAnswer["kind"], OwnerKind> = {
  owned: OwnerKind.OWNED,
  absent: OwnerKind.ABSENT,
  unknown: OwnerKind.UNKNOWN,
  "unknown-address": OwnerKind.UNKNOWN_ADDRESS,
};

export function ownerQueryToProto({ keys, fresh }: OwnerQuery): LookupOwnersRequest {
  return { keys: keys.map(flowKeyToProto), fresh };
}

export function readOwnerQuery({ keys, fresh = true }: LookupOwnersRequest): OwnerQuery {
  return {
    keys: readList("keys", keys, ownerKeysMax, (key, field) => ofOneFamily(`${field}.peer`, readFlowKey(field, key))),
    fresh,
  };
}

/** Returns the key if its two addresses have the same family. */
export function ofOneFamily(peerField: string, key: FlowKey): FlowKey {
  const family = familyOf(key.address);
  if (familyOf(key.peer) !== family) throw new FieldFault(peerField, `an IPv${family} address`, key.peer);
  return key;
}

export function ownersToProto(answers: readonly OwnerAnswer[]): LookupOwnersResponse {
  return {
    answers: answers.map((answer) =>
      AnswerMessage.fromPartial({
        kind: kindNumbers[answer.kind],
        ...(answer.kind === "owned" && { owner: answer.owner, state: stateNumbers[answer.state] }),
        ...(answer.kind === "unknown" && { reason: answer.reason }),
      }),
    ),
  };
}

/** `asked`: the number of keys in the request. */
export function readOwners({ answers }: LookupOwnersResponse, asked: number): OwnerAnswer[] {
  if (answers.length !== asked) throw new FieldFault("answers", `${asked} entries`, `${answers.length} entries`);
  return readList("answers", answers, asked, (answer, field): OwnerAnswer => {
    const kind = readEnum(`${field}.kind`, kindNumbers, answer.kind);
    if (kind === "unknown") return { kind, reason: readText(`${field}.reason`, answer.reason) };
    if (kind !== "owned") return { kind };
    const state = readEnum(`${field}.state`, stateNumbers, answer.state);
    if (state === "closed") throw new FieldFault(`${field}.state`, "the state of a live flow", state);
    return { kind, owner: readName(`${field}.owner`, answer.owner), state };
  });
}
