import * as fc from "fast-check";
import { expect, test } from "vitest";
import { LookupFlowsRequest, LookupFlowsResponse } from "../../src/cluster/gen/baton/v1/tracker.ts";
import { FieldFault } from "../../src/cluster/rpc/codec/fields.ts";
import { lookupResponse, readAnswerColumns } from "../../src/cluster/rpc/codec/lookup-answers.ts";
import { keysOf, keysToColumns, readLookupKeys } from "../../src/cluster/rpc/codec/lookup-keys.ts";
import type { FlowAnswer } from "../../src/core/flow/answer.ts";
import { anyKey } from "../support/flows.ts";

const sequence = fc.bigInt({ min: 0n, max: 0xffff_ffff_ffff_ffffn });
const name = fc.constantFrom("vm-a", "vm-b", "vm-c");
const owned = fc.record(
  {
    key: anyKey,
    owner: name,
    via: name,
    state: fc.constantFrom("half-open" as const, "open" as const, "closing" as const),
    openedAtMs: fc.nat({ max: 253_402_300_799_999 }),
    generation: sequence,
  },
  { requiredKeys: ["key", "owner", "state", "openedAtMs", "generation"] },
);
/** Keys of a look-up with their answers. */
const asked = fc.array(
  fc
    .tuple(
      anyKey,
      fc.oneof(
        owned.map((flow): FlowAnswer => ({ kind: "owned", flow })),
        fc.record({ kind: fc.constant("closed" as const), owner: name, appliedSequence: sequence }),
        fc.record({ kind: fc.constant("absent" as const), appliedSequence: sequence }),
        fc.record({ kind: fc.constant("unknown" as const), reason: fc.constantFrom("behind", "served elsewhere, so") }),
      ),
    )
    .map(([key, answer]): { key: typeof key; answer: FlowAnswer } =>
      answer.kind === "owned" ? { key, answer: { kind: "owned", flow: { ...answer.flow, key } } } : { key, answer },
    ),
  { maxLength: 40 },
);

test("keys and answers of a look-up are unchanged after encoding them as columns", async () => {
  await fc.assert(
    fc.property(asked, (rows) => {
      const keys = rows.map(({ key }) => key);
      const answers = rows.map(({ answer }) => answer);
      const sent = { keys: [], atLeast: [], layouts: [], columns: keysToColumns(keys) };
      const request = LookupFlowsRequest.decode(LookupFlowsRequest.encode(sent).finish());
      expect(keysOf(readLookupKeys(request))).toEqual(keys);
      const response = LookupFlowsResponse.encode(lookupResponse(request, answers)).finish();
      expect(readAnswerColumns(keys, LookupFlowsResponse.decode(response).columns)).toEqual(answers);
    }),
  );
});

test("inconsistent columns of a look-up are rejected", async () => {
  const key = (await fc.sample(anyKey, { numRuns: 1 }))[0] ?? expect.fail();
  const good = keysToColumns([key, key]);
  const request = (columns: typeof good) => ({ keys: [], atLeast: [], layouts: [], columns });
  expect(keysOf(readLookupKeys(request(good)))).toEqual([key, key]);
  for (const bad of [
    { ...good, peer: good.peer.subarray(1) },
    { ...good, ports: Buffer.alloc(0) },
    { ...good, protocol: Buffer.from([6, 7]) },
    { ...good, addresses: ["nowhere"] },
    { ...good, addressIndex: [0, 9] },
    keysToColumns(Array(10_001).fill(key)),
  ])
    expect(() => readLookupKeys(request(bad))).toThrow(FieldFault);
  expect(() => readAnswerColumns([key], undefined)).toThrow(FieldFault);
  const answers = lookupResponse(request(good), [{ kind: "closed", owner: "vm-a", appliedSequence: 1n }]).columns;
  expect(() => readAnswerColumns([key, key], answers)).toThrow(FieldFault);
  expect(() => readAnswerColumns([key], answers && { ...answers, textIndex: [9] })).toThrow(FieldFault);
  expect(() => readAnswerColumns([key], answers && { ...answers, kind: Buffer.from([5]) })).toThrow(FieldFault);
});
