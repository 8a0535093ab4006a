/** A gateway that is sent changes has the state that it would have been sent whole. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import {
  type DesiredGateway,
  GatewayChangeReader,
  gatewayChangeParts,
} from "../../src/cluster/rpc/codec/gateway-change-codec.ts";
import { digestOfGateway } from "../../src/cluster/rpc/codec/gateway-digest.ts";
import { acceptKey, changedGateway, compareText, gatewayChange, proofKey } from "../../src/core/node/gateway-change.ts";
import type { GatewayState } from "../../src/core/node/state.ts";
import { before, ip } from "../unit/host/dataplane/gateway-states.ts";

const publicAddress = fc.integer({ min: 1, max: 12 }).map((host) => ip(`203.0.113.${host}`));
const privateAddress = fc.integer({ min: 11, max: 30 }).map((host) => ip(`10.77.0.${host}`));
const generation = fc.bigInt({ min: 1n, max: 3n });
const state: fc.Arbitrary<GatewayState> = fc
  .record({
    mappings: fc.uniqueArray(fc.record({ address: publicAddress, private: privateAddress, generation }), {
      selector: ({ address }) => address,
    }),
    accepts: fc.uniqueArray(fc.record({ address: publicAddress, private: privateAddress, retiring: fc.boolean() }), {
      selector: acceptKey,
    }),
    proofs: fc.uniqueArray(
      fc.record({
        id: fc.constantFrom("p1", "p2", "p3"),
        link: fc.integer({ min: 1, max: 3 }),
        targetPrivate: privateAddress,
        mtu: fc.constant(1500),
      }),
      { selector: proofKey },
    ),
  })
  .map(({ mappings, accepts, proofs }) => ({
    ...before,
    mappings: mappings.sort((a, b) => compareText(a.address, b.address)),
    accepts: accepts.sort((a, b) => compareText(acceptKey(a), acceptKey(b))),
    proofs: proofs.sort((a, b) => compareText(proofKey(a), proofKey(b))),
  }));

const desiredOf = (own: GatewayState, at: number): DesiredGateway => ({
  kind: "gateway",
  fence: { term: 1n, leader: "c1", generation: BigInt(at + 1), digest: digestOfGateway({ ...own }) },
  state: own,
});

test("states that follow each other arrive by their changes (F10)", async () => {
  await fc.assert(
    fc.property(fc.array(state, { minLength: 1, maxLength: 8 }), (states) => {
      const reader = new GatewayChangeReader();
      let sent: DesiredGateway | undefined;
      for (const desired of states.map(desiredOf)) {
        const read = [...gatewayChangeParts(sent, desired)].map((part) => reader.read(part));
        expect(read.at(-1)).toEqual({ ok: true, value: desired });
        sent = desired;
      }
    }),
  );
});

test("a digest that was computed from a change is that of the whole state", async () => {
  await fc.assert(
    fc.property(state, state, (from, to) => {
      digestOfGateway(from);
      const change = gatewayChange(from, to);
      const changed = changedGateway(from, change);
      expect(changed).toEqual(to);
      expect(digestOfGateway(changed, from, change)).toBe(digestOfGateway({ ...to }));
    }),
  );
});

test("a long table arrives in parts, and takes effect with the last of them", () => {
  const mappings = Array.from({ length: 5_000 }, (_, index) => ({
    address: ip(`203.0.${index >> 8}.${index & 255}`),
    private: ip(`10.1.${index >> 8}.${index & 255}`),
    generation: 1n,
  })).sort((a, b) => compareText(a.address, b.address));
  const desired = desiredOf({ ...before, mappings }, 0);
  const reader = new GatewayChangeReader();
  const read = [...gatewayChangeParts(undefined, desired)].map((part) => reader.read(part));
  expect(read.length).toBeGreaterThan(2);
  expect(read.slice(0, -1)).toEqual(read.slice(0, -1).map(() => ({ ok: true, value: undefined })));
  expect(read.at(-1)).toEqual({ ok: true, value: desired });
});

test("a change of a state that was never read is refused", () => {
  const [first, second] = [desiredOf(before, 0), desiredOf({ ...before, mappings: [] }, 1)];
  const [part] = gatewayChangeParts(first, second);
  if (part === undefined) throw new Error("a change has a part");
  expect(new GatewayChangeReader().read(part)).toMatchObject({ ok: false, error: expect.stringContaining("base") });
});
