/** Compares the flow table with a simple but slow model. */
import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { type IpAddress, ipAddressFromBytes } from "../../src/core/flow/address.ts";
import { type Flow, flowKeyText, type LiveFlowState } from "../../src/core/flow/flow.ts";
import { FlowTable } from "../../src/core/flow/flow-table.ts";
import type { ObservedChange } from "../../src/core/flow/observe.ts";
import { reconciled } from "../support/reconciled.ts";

const owner = "vm-a";
const addresses = ["203.0.113.10", "2001:db8:f::10"] as IpAddress[];

/** There are only a few values of each field, so that many changes are about the same flow. */
const change: fc.Arbitrary<ObservedChange> = fc.record({
  key: fc.record({
    address: fc.constantFrom(...addresses),
    protocol: fc.constantFrom("tcp" as const, "udp" as const),
    peer: fc.constantFrom("198.51.100.2" as IpAddress, ipAddressFromBytes(new Uint8Array(16).fill(0x20))),
    peerPort: fc.constantFrom(1, 65_535),
    port: fc.constantFrom(0, 443),
  }),
  state: fc.constantFrom("half-open", "open", "closing", "closed"),
  generation: fc.bigInt({ min: 1n, max: 3n }),
  forgotten: fc.boolean(),
});

type Step =
  | { readonly kind: "apply"; readonly change: ObservedChange }
  | { readonly kind: "reconcile"; readonly address: IpAddress; readonly listing: ObservedChange[] };

const step: fc.Arbitrary<Step> = fc.oneof(
  { weight: 5, arbitrary: fc.record({ kind: fc.constant("apply" as const), change }) },
  {
    weight: 1,
    arbitrary: fc.record({
      kind: fc.constant("reconcile" as const),
      address: fc.constantFrom(...addresses),
      listing: fc.array(change, { maxLength: 12 }),
    }),
  },
);

/** The model: a list of flows with a linear search. */
class Model {
  flows: Flow[] = [];

  apply({ key, state, generation }: ObservedChange, capacity: number, nowMs: number): "event" | "unchanged" | "full" {
    const known = this.flows.find((flow) => flowKeyText(flow.key) === flowKeyText(key));
    if (known?.state === state || (known === undefined && state === "closed")) return "unchanged";
    if (known === undefined && this.flows.length >= capacity) return "full";
    this.flows = this.flows.filter((flow) => flow !== known);
    if (state === "closed") return "event";
    const fresh = { key, owner, state, openedAtMs: nowMs, generation };
    this.flows.push(known === undefined || state === "half-open" ? fresh : { ...known, state });
    return "event";
  }
}

const sorted = (flows: Iterable<Flow>) =>
  [...flows].sort((a, b) => flowKeyText(a.key).localeCompare(flowKeyText(b.key)));

const contentOf = (table: FlowTable) => addresses.flatMap((address) => sorted(table.flowsOf(address)));

/** Applies an event to the flows that are known from events alone. */
function replay(replayed: Map<string, Flow>, flow: Flow): void {
  if (flow.state === "closed") expect(replayed.delete(flowKeyText(flow.key))).toBe(true);
  else replayed.set(flowKeyText(flow.key), flow);
}

describe("the flow table after any changes", () => {
  it("equals the model, stays within its capacity, and can be rebuilt from its events alone", async () => {
    await fc.assert(
      fc.property(fc.array(step, { maxLength: 60 }), fc.integer({ min: 1, max: 40 }), (steps, capacity) => {
        const table = new FlowTable(owner, capacity);
        const model = new Model();
        const replayed = new Map<string, Flow>();
        steps.forEach((one, nowMs) => {
          if (one.kind === "apply") {
            const applied = table.apply(one.change, nowMs);
            expect(applied.kind).toBe(model.apply(one.change, capacity, nowMs));
            if (applied.kind === "event") replay(replayed, applied.flow);
          } else {
            for (const flow of reconciled(table, one.address, one.listing, nowMs).events) replay(replayed, flow);
            model.flows = addresses.flatMap((address) => [...table.flowsOf(address)]);
          }
          expect(contentOf(table)).toEqual(
            addresses.flatMap((a) => sorted(model.flows.filter((f) => f.key.address === a))),
          );
          expect(sorted(replayed.values())).toEqual(sorted(model.flows));
          expect(table.size).toBe(model.flows.length);
          expect(table.size).toBeLessThanOrEqual(capacity);
        });
      }),
    );
  });

  it("contains exactly the live flows of a listing after a reconciliation, and leaves other addresses unchanged", async () => {
    await fc.assert(
      fc.property(fc.array(change, { maxLength: 30 }), fc.array(change, { maxLength: 30 }), (before, listing) => {
        const table = new FlowTable(owner);
        for (const one of before) table.apply(one, 0);
        const [address, untouched] = addresses as [IpAddress, IpAddress];
        const kept = sorted(table.flowsOf(untouched));
        const wanted = new Map<string, LiveFlowState>();
        for (const { key, state } of listing) {
          if (key.address !== address) continue;
          if (state === "closed") wanted.delete(flowKeyText(key));
          else wanted.set(flowKeyText(key), state);
        }
        reconciled(table, address, listing, 1);
        expect(new Map([...table.flowsOf(address)].map((flow) => [flowKeyText(flow.key), flow.state]))).toEqual(wanted);
        expect(sorted(table.flowsOf(untouched))).toEqual(kept);
      }),
    );
  });
});
