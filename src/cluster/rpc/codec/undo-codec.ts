/** Converts the request and the answer of UndoDrain to and from protobuf messages. */

import { type DrainUndo, movesMax, ownKeyPrefix, type UndoOrder } from "../../../core/api/evacuation.ts";
import { accept, type Result } from "../../../core/api/result.ts";
import type { UndoDrainRequest, UndoDrainResponse } from "../../gen/baton/v1/evacuation.ts";
import { evacuationFromProto, evacuationToProto } from "./evacuation-codec.ts";
import { decode, readAddress, readId, readList, readPresent, readText } from "./fields.ts";
import { readIdempotencyKey } from "./remap-codec.ts";

/** Throws a FieldFault. `isOwn`: an agent asks. */
export function readUndoOrder(request: UndoDrainRequest, isOwn: boolean): UndoOrder {
  const source = readText("source", request.source);
  return {
    source,
    id: readId("id", request.id),
    failing: readList("failing", request.failing, movesMax, (address, field) => readAddress(field, address)),
    isOwn,
    idempotencyKey: (isOwn ? ownKeyPrefix(source) : "") + readIdempotencyKey(request.idempotencyKey),
    requestedBy: readText("requested_by", request.requestedBy),
  };
}

export function undoToProto({ evacuation, obstacle = "" }: DrainUndo): UndoDrainResponse {
  return { evacuation: evacuationToProto(evacuation), obstacle };
}

export function undoFromProto({ evacuation: message, obstacle }: UndoDrainResponse): Result<DrainUndo, string> {
  const present = decode(() => readPresent("evacuation", message));
  const evacuation = present.ok ? evacuationFromProto(present.value) : present;
  return evacuation.ok ? accept({ evacuation: evacuation.value, ...(obstacle !== "" && { obstacle }) }) : evacuation;
}
