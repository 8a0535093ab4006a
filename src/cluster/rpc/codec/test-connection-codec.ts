/** Converts the leader's query for test connections, and an agent's answer. */
import { partsOfPort } from "../../../core/flow/port.ts";
import {
  type TestOutcome,
  type TestQuery,
  testOutcomes,
  testRequestsMax,
} from "../../../core/serving/test-connections.ts";
import type { TryAnswer, TryQuery } from "../../gen/baton/v1/node.ts";
import { readAddress, readInteger, readList } from "./fields.ts";

/** All requests must be for TCP. */
export function testQueryToProto(id: number, { requests, isControl }: TestQuery): TryQuery {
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
export function readTestQuery({ requests, control }: TryQuery): TestQuery {
  return {
    isControl: control,
    requests: readList("requests", requests, testRequestsMax, ({ address, onHost, port }, field) => ({
      address: readAddress(`${field}.address`, address),
      isPublic: onHost,
      port: `tcp/${readInteger(`${field}.port`, port, 1, 65_535)}` as const,
    })),
  };
}

/** A later version may have more outcomes. */
export function testOutcomesFromProto({ outcomes }: TryAnswer): TestOutcome[] {
  return outcomes.slice(0, testRequestsMax).map((text) => testOutcomes.find((known) => known === text) ?? "unknown");
}
