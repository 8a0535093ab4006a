/** The optional orders that a remap gives each agent, and the phases in which it gives them. */
import { expect, it } from "vitest";
import type { AgentAddress, AgentState } from "../../../../src/core/node/state.ts";
import { addressRemapsOf } from "../../../../src/core/remap/address-remaps.ts";
import { projectAgent, withSpares } from "../../../../src/core/remap/projection.ts";
import type { RemapState } from "../../../../src/core/remap/record.ts";
import { withdrawals } from "../../../../src/core/remap/withdrawal.ts";
import {
  address,
  type Fields,
  lan,
  nextTo,
  nowMs,
  otherAddress,
  ownerOf,
  type Phase,
  placeOf,
  privateOf,
  remapIn,
  remapsOf,
  unattended,
} from "./facts.ts";

const stateAt = (name: string, ...states: RemapState[]): AgentState =>
  projectAgent(name, [remapsOf(...states)], { fabric: [], publicPrefixes: [], probeSource: otherAddress });
const phases: readonly Phase[] = [
  "preparing",
  "arming",
  "flip",
  "return",
  "draining",
  "cutting",
  "finalizing",
  "lost",
  "offline",
  "completed",
];
const cloud = { edge: { name: "aws", onHost: false } };

it.each<[keyof AgentState | keyof AgentAddress, Fields, string, string]>([
  [
    "checks",
    { policy: { checks: ["tcp:80"] } },
    "",
    "preparing arming flip return draining cutting finalizing lost offline",
  ],
  ["orphans", unattended, "", "lost"],
  ["orphans", { ...unattended, policy: { follow: false } }, "", "finalizing lost offline"],
  ["orphans", { failover: { reason: "check" }, policy: { follow: false } }, "", "lost"],
  ["discards", {}, "lost", ""],
  ["discards", { edge: lan }, "lost", ""],
  ["offline", {}, "offline", ""],
  ["vacate", { policy: { offlineSource: true } }, "finalizing offline", ""],
  ["proofs", { edge: lan }, "", "draining cutting"],
  ["proofs", { edge: lan, live: { linksUp: true } }, "", "preparing draining cutting"],
  ["cuts", { cuts: [{ id: 1, overMs: 9 }] }, "draining", ""],
  ["closeIdleMs", { policy: { closeIdleMs: 9 } }, "draining", ""],
  ["keptBy", {}, "return draining cutting", ""],
  ["share", { policy: { sharePercent: 5 } }, "", "arming flip return draining cutting"],
  ["compared", { policy: { sharePercent: 5 } }, "flip return draining cutting", "arming flip return draining cutting"],
  ["guarded", cloud, "arming flip return", ""],
  ["guarded", { ...cloud, policy: { follow: false } }, "arming flip", ""],
])("%s of a remap with %j goes to the source in %j, and to the target in %j", (key, fields, atSource, atTarget) => {
  const phasesAt = (name: string): string =>
    phases
      .filter((phase) => {
        const state = stateAt(name, remapIn(phase, fields));
        return key in { ...state, ...state.addresses[0] };
      })
      .join(" ");
  expect(["a", "b", "c"].map(phasesAt)).toEqual([atSource, atTarget, ""]);
});

it("a state has no field without a value, and does not depend on the order of the addresses", () => {
  const all = phases.map((phase) =>
    [address, otherAddress].map((own, index) => {
      const id = `r${index}`;
      const state = remapIn(phase, {
        id,
        address: own,
        edge: lan,
        owners: [ownerOf("a", { remap: id, link: index + 1 })],
        live: { linksUp: true },
      });
      return addressRemapsOf({ address: own, ...placeOf("a"), edge: lan }, [state]);
    }),
  );
  const config = { fabric: [], publicPrefixes: [], probeSource: otherAddress };
  for (const known of all)
    for (const name of ["a", "b"]) {
      const state = projectAgent(name, known, config);
      expect(projectAgent(name, known.toReversed(), config)).toEqual(state);
      const parts = [state, ...state.links, ...state.addresses, ...state.addresses.flatMap(({ follows }) => follows)];
      expect(parts.flatMap((part) => Object.values(part))).not.toContain(undefined);
    }
});

it("each end of a tunnel gets the key and the endpoint of the other", () => {
  const state = remapIn("draining", {
    owners: [ownerOf("a", { ownerKey: "A", targetKey: "B", ownerEndpoint: address, targetEndpoint: otherAddress })],
  });
  expect(["a", "b"].flatMap((name) => stateAt(name, state).links)).toMatchObject([
    { peerKey: "B", peerEndpoint: otherAddress },
    { peerKey: "A", peerEndpoint: address },
  ]);
});

it.each<[string, Fields, number, number | undefined]>([
  ["nothing else", {}, 40, 9],
  ["a gradual cut", { cuts: [{ id: 1, overMs: 9 }] }, 100, undefined],
  ["a partial cut", { cuts: [{ id: 1, overMs: 9, ports: ["tcp/1"] }] }, 40, 9],
  ["a bypassed source", { live: { bypass: { instance: "a", reason: "" } } }, 100, undefined],
  ["a bypassed target", { live: { bypass: { instance: "b", reason: "" } } }, 0, undefined],
])("the share and the affinity of a target with %s", (_what, fields, percent, affinityMs) => {
  const [entry] = stateAt(
    "b",
    remapIn("draining", { policy: { sharePercent: 40, clientAffinityMs: 9 }, ...fields }),
  ).addresses;
  expect([entry?.share?.percent, entry?.follows[0]?.clientAffinityMs]).toEqual([percent, affinityMs]);
});

it("a source to which the address returns stops cutting at the flip", () => {
  const back = nextTo("a", "flip");
  expect(stateAt("a", remapIn("cutting"), back).addresses[0]?.cut).toBe(false);
  expect(stateAt("a", remapIn("draining", { cuts: [{ id: 1, overMs: 9 }] }), back).addresses[0]?.cuts).toBeUndefined();
});

it("spares are the offered addresses that no entry uses", () => {
  const state = stateAt("a");
  expect(withSpares(state, [privateOf("a")])).toBe(state);
  expect(withSpares(state, [privateOf("a"), otherAddress]).spares).toEqual([otherAddress]);
});

it.each<[string, string[], string[], string[]]>([
  ["nothing of a complete group", ["r2", "r3"], [], []],
  ["a remap whose group lacks a record", ["r2", "r9"], [], ["r2"]],
  ["a late remap with its group", ["r2", "r3"], ["r3"], ["r2", "r3"]],
  ["a late remap without a group", [], ["r3"], ["r3"]],
  ["the rest of a withdrawn group", ["r2", "r4"], [], ["r2"]],
])("a new leader withdraws %s", (_what, group, late, ids) => {
  const records = [{}, { generation: 3n }, { generation: 4n, idempotencyKey: "withdrawn.r4" }].map(
    (fields) => remapIn("preparing", fields).record,
  );
  const first = { groups: new Map(group.length > 0 ? [["r2", group]] : []), late: new Set(late) };
  expect(withdrawals(records, first, nowMs)).toMatchObject(
    ids.map((id) => ({ id, step: 2, phase: { kind: "aborted" } })),
  );
});
