/** Converts the leader's query for tries, and an agent's answer. */
import { partsOfPort } from "../../../core/flow/port.ts";
import { type TryOutcome, type TryQuery, tryOutcomes, tryRequestsMax } from "../../../core/serving/tries.ts";
import type { TryAnswer, TryQuery as TryQueryMessage } from "../../gen/baton/v1/node.ts";
import { readAddress, readInteger, readList } from "./fields.ts";

/** All requests must be for TCP. */
export function tryQueryToProto(id: number, { requests, isControl }: TryQuery): TryQueryMessage {
  return {
    id,
    control: isControl,
    requests: requests.map(({ address, isPublic, port }) => ({
      address,
      onHost: isPublic,
      port: partsOfPort(port).number,
    })),
  };
}

/** @throws FieldFault */
export function readTryQuery({ requests, control }: TryQueryMessage): TryQuery {
  return {
    isControl: control,
    requests: readList("requests", requests, tryRequestsMax, ({ address, onHost, port }, field) => ({
      address: readAddress(`${field}.address`, address),
      isPublic: onHost,
      port: `tcp/${readInteger(`${field}.port`, port, 1, 65_535)}` as const,
    })),
  };
}

/** A later version may have more outcomes. */
export function tryOutcomesFromProto({ outcomes }: TryAnswer): TryOutcome[] {
  return outcomes.slice(0, tryRequestsMax).map((text) => tryOutcomes.find((known) => known === text) ?? "unknown");
}
