/** Converts the troubles of a node, and why it is held back, to and from the fields of protobuf messages. */
import type { Cause, TroubleLists } from "../../../core/api/cause.ts";
import { receivedCause } from "../../../core/api/released-phrases.ts";
import type { HeldBack } from "../../../core/api/views.ts";
import { troublesMax } from "../limits.ts";
import { readList, readText } from "./fields.ts";

interface TroubleFields {
  troubles: string[];
  troubleCauses: string[];
}

interface HeldBackFields {
  heldBack: string;
  heldBackCause: string;
}

export function troublesToProto({ troubles = [], troubleCauses = [] }: TroubleLists): TroubleFields {
  return { troubles: [...troubles], troubleCauses: [...troubleCauses] };
}

/** Throws a FieldFault. */
export function readTroubles(message: TroubleFields): TroubleLists {
  if (message.troubles.length === 0) return {};
  const troubles = readList("troubles", message.troubles, troublesMax, (text, at) => readText(at, text));
  const causeOf = (text: string, index: number): Cause =>
    receivedCause("trouble", text, message.troubleCauses[index]) ?? "other";
  return { troubles, troubleCauses: troubles.map(causeOf) };
}

export function heldBackToProto({ heldBack = "", heldBackCause }: HeldBack): HeldBackFields {
  return { heldBack, heldBackCause: heldBackCause ?? "" };
}

/** Throws a FieldFault. */
export function readHeldBack(message: HeldBackFields): HeldBack {
  if (message.heldBack === "") return {};
  const heldBack = readText("held_back", message.heldBack);
  const heldBackCause = receivedCause("heldBack", heldBack, message.heldBackCause);
  return { heldBack, ...(heldBackCause && { heldBackCause }) };
}
