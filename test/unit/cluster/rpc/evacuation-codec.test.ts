import { expect, it } from "vitest";
import { DrainRequest, EvacuateRequest, EvacuateSelfRequest } from "../../../../src/cluster/gen/baton/v1/evacuation.ts";
import {
  readDrainOrder,
  readEvacuationOrder,
  readOwnEvacuation,
} from "../../../../src/cluster/rpc/codec/evacuation-codec.ts";

const source = "vm-a";

it.each([
  ["Drain", (idempotencyKey: string) => readDrainOrder(DrainRequest.fromPartial({ source, idempotencyKey }), false)],
  [
    "Evacuate",
    (idempotencyKey: string) => readEvacuationOrder(EvacuateRequest.fromPartial({ source, idempotencyKey })),
  ],
])("takes each %s without an idempotency key for a new request (R7)", (_call, read) => {
  expect(read("").idempotencyKey).not.toBe(read("").idempotencyKey);
  expect(read("mine").idempotencyKey).toBe("mine");
});

it("demands the key of EvacuateSelf, whose caller follows it by repeating the call", () => {
  expect(() => readOwnEvacuation(EvacuateSelfRequest.fromPartial({ source }))).toThrow(
    "idempotency_key: expected 1 to",
  );
});
