/** What a leader concludes from single reports about the holder a and its standbys b and c, and what it orders them. */
import { describe, expect, it } from "vitest";
import { Brake } from "../../../../src/core/failover/brake.ts";
import { type Claimed, claimOrders, isCovered, isMissed } from "../../../../src/core/failover/claim-orders.ts";
import { isToAdopt, takeoversIn } from "../../../../src/core/failover/claim-reports.ts";
import { departedInstances } from "../../../../src/core/failover/departed.ts";
import { type Guarded, peerEnds, standbyRefusals, watchOrders } from "../../../../src/core/failover/guarded.ts";
import {
  candidatesOf,
  type FailoverFacts,
  failureOf,
  obstacleAt,
  troubleOf,
  unheardMs,
} from "../../../../src/core/failover/verdict.ts";
import type { ClaimReport } from "../../../../src/core/node/claim.ts";
import {
  address,
  checked,
  deviceAt,
  lan,
  type Node,
  type Nodes,
  offline,
  placeOf,
  privateOf,
  worldWith,
} from "../remap/facts.ts";

interface Facts extends Nodes {
  /** Nodes that have missed three heartbeats. */
  readonly silent?: string;
  readonly cordoned?: string;
}

const factsOf = ({ silent = "", cordoned = "", ...nodes }: Facts = {}): FailoverFacts => ({
  world: worldWith(nodes),
  cordoned: new Set(cordoned),
  silentMs: (name) => (silent.includes(name) ? unheardMs : unheardMs - 1),
});
const guardedWith = (more: Partial<Guarded> = {}): Guarded => ({
  address,
  holder: placeOf("a"),
  standbys: [placeOf("b"), placeOf("c")],
  checks: [],
  hasGateways: false,
  ...more,
});
const echo = (name: string, answers: boolean): Node => ({ hosts: [{ host: privateOf(name), answers }] });
const claim = (more: Partial<ClaimReport> = {}): Node => ({
  claims: [{ address, holds: false, unanswered: 0, ...more }],
});
const [hears, misses] = [echo("a", true), echo("a", false)];
const gateways = { hasGateways: true };
const checks = ["tcp:80"];
const old = { hello: { features: [] } };
const silence = (reason: string) => ({ reason, unattended: true });

it.each<[string, Partial<Guarded>, Facts, object | undefined]>([
  ["that nobody hears has failed", {}, { b: misses, c: misses, silent: "a" }, silence("a does not answer b, c")],
  ["that the leader hears works", {}, { b: misses, c: misses }, undefined],
  ["that one standby hears works", {}, { b: misses, c: hears, silent: "a" }, undefined],
  [
    "fails without the word of a silent standby",
    {},
    { b: misses, c: hears, silent: "ac" },
    silence("a does not answer b"),
  ],
  [
    "fails without the word of one that is cut off",
    {},
    { b: misses, c: claim({ cutOff: true }), silent: "a" },
    silence("a does not answer b"),
  ],
  ["without witnesses works", {}, { silent: "abc" }, undefined],
  ["that no gateway hears has failed", gateways, { gw1: misses }, silence("a does not answer gw1")],
  ["works while a gateway is disconnected", gateways, { gw1: misses, gw2: { ...misses, ...offline } }, undefined],
  [
    "fails with its relay",
    { ...gateways, relay: placeOf("c") },
    { gw1: echo("c", false) },
    silence("the relay c does not answer gw1"),
  ],
  [
    "works while one gateway hears its relay",
    { ...gateways, relay: placeOf("c") },
    { gw1: echo("c", false), gw2: echo("c", true) },
    undefined,
  ],
  ["works if no gateway can ask its relay", { ...gateways, relay: placeOf("c") }, {}, undefined],
  ["fails with its check", { checks }, { a: checked(false) }, { reason: "the check tcp:80 fails at a: refused" }],
  ["does not fail by an old result", { checks }, { a: checked(false), silent: "a" }, undefined],
])("a holder %s", (what, more, facts, failure) => {
  expect(failureOf(guardedWith(more), factsOf(facts))).toEqual(failure);
  expect(candidatesOf(guardedWith(more), factsOf(facts))[0]?.instance).toBe(
    what === "fails with its relay" ? "a" : "b",
  );
});

it.each<[string | undefined, Partial<Guarded>, Facts]>([
  ["b is cordoned", { fallback: { kind: "relay", ...placeOf("b") } }, { cordoned: "b" }],
  ["b is cordoned", { fallback: { kind: "share", ...placeOf("c") } }, { cordoned: "b" }],
  [undefined, { fallback: { kind: "share", ...placeOf("b") } }, { cordoned: "b" }],
  [undefined, { holder: placeOf("b") }, { cordoned: "b" }],
  ["the agent of b does not report", {}, { b: offline }],
  ["b is cut off from the LAN", {}, { b: claim({ cutOff: true }) }],
  ["b does not answer gw2", gateways, { gw1: {}, gw2: echo("b", false) }],
  [undefined, {}, { c: echo("b", false), a: { bgpSessions: 1 }, b: { bgpSessions: 0 } }],
  ["b has no BGP session", { isRouted: true }, { a: { bgpSessions: 1 }, b: { bgpSessions: 0 } }],
  [undefined, { isRouted: true, checks }, { a: { bgpSessions: 0 }, b: { bgpSessions: 0, ...checked(true) } }],
  ["the check tcp:81 does not pass at b", { checks: ["tcp:80", "tcp:81"] }, { b: checked(true) }],
])("the obstacle at a standby is %s, case %#", (obstacle, more, facts) => {
  expect(obstacleAt(placeOf("b"), guardedWith(more), factsOf(facts))).toBe(obstacle);
});

it.each<[RegExp, Partial<Guarded>, Facts]>([
  [/^$/, {}, { b: hears, silent: "c" }],
  [/^$/, { isImplicit: true }, {}],
  [/echo requests of c/, {}, { b: hears }],
  [/with a private address/, { standbys: [] }, {}],
  [/with a free private address/, { standbys: [], ...gateways }, {}],
  [/c does not report$/, {}, { silent: "bc" }],
  [/between c and a, because both/, { isOnLan: true }, { silent: "bc", cordoned: "b" }],
  [/cut off from the LAN$/, { isOnLan: true }, { c: claim({ cutOff: true }), cordoned: "b" }],
])("the trouble of an address matches %s, case %#", (expected, more, facts) => {
  expect(troubleOf(guardedWith(more), factsOf(facts))?.text ?? "").toMatch(expected);
});

describe("claims", () => {
  const claimed = (more: Partial<Claimed> = {}): Claimed => ({
    ...guardedWith(),
    guarded: guardedWith(),
    edge: lan,
    mayReturn: true,
    ...more,
  });
  const b = claim({ rival: "a" });

  it.each<[string, boolean, Partial<Claimed>, Facts]>([
    ["2 0 1", true, {}, { b, c: claim({ rival: "a", cutOff: true }) }],
    ["2 0 1", false, {}, { b, silent: "b" }],
    ["- 0 1", false, {}, { b: { ...b, ...offline } }],
    ["- 0 1", true, { mayReturn: false }, { b }],
    ["- 0 1", true, {}, { b, cordoned: "a" }],
    ["- 0 1", false, { edge: { ...lan, tunnel: true } }, { b }],
    ["- - 0", false, {}, { b, cordoned: "b" }],
    ["- - -", false, {}, { b, a: old }],
    ["- - -", false, { edge: { ...lan, name: "routed" } }, { b }],
  ])("give a, b and c the turns %s, and cover the address: %s, case %#", (turns, covers, more, facts) => {
    const orders = claimOrders([claimed(more)], new Map(), factsOf(facts));
    expect([...orders.values()].map(([order]) => order?.turn ?? "-").join(" ")).toBe(turns);
    expect(isCovered(claimed(more), factsOf(facts))).toBe(covers);
  });

  it("tell the standbys the holder's kernel and the leader's veto", () => {
    const orders = claimOrders([claimed()], new Map([[address, 7]]), factsOf({ a: { hello: { kernel: "k" } }, b }));
    expect([...orders.values()].flat().map(({ holderKernel, veto }) => [holderKernel, veto])).toEqual([
      [undefined, 7],
      ["k", 7],
      ["k", 7],
    ]);
  });

  it("show a missed holder at one unanswered question", () => {
    expect([0, 1].map((unanswered) => isMissed(claimed(), worldWith({ c: claim({ unanswered }) })))).toEqual([
      false,
      true,
    ]);
  });

  it("show takeovers only of hosts that are connected and on the LAN", () => {
    const taken = claim({ takenFrom: 1n });
    const world = worldWith({ a: { ...taken, ...offline }, b: taken, c: claim({ takenFrom: 1n, cutOff: true }) });
    expect([takeoversIn(world), takeoversIn(worldWith({ b }))]).toEqual([
      [{ instance: "b", address, takenFrom: 1n }],
      [],
    ]);
  });

  const apart = {
    hello: {
      devices: [
        deviceAt("c", {
          addresses: [
            { address, prefixLength: 24 },
            { address: privateOf("c"), prefixLength: 32 },
          ],
        }),
      ],
    },
  };
  it.each<[string, bigint, boolean, Nodes]>([
    ["a", 1n, false, { a: offline }],
    ["b", 1n, true, {}],
    ["b", 0n, false, {}],
    ["b", 0n, true, { a: claim() }],
    ["b", 0n, true, { a: offline, b: apart }],
    ["c", 1n, false, {}],
    ["c", 1n, true, { a: claim({ holds: true, rival: "c" }) }],
    ["c", 1n, true, { a: offline }],
    ["c", 1n, false, { a: offline, c: apart }],
  ])(
    "with b as the only standby, a takeover by %s from generation %s is adopted: %s, case %#",
    (instance, takenFrom, adopts, nodes) => {
      expect(isToAdopt({ instance, address, takenFrom }, placeOf("a"), ["b"], worldWith(nodes))).toBe(adopts);
    },
  );
});

it("gateways watch all hosts, standbys the holder, and an entry the source that it feeds", () => {
  const summary = (...given: Parameters<typeof watchOrders>): string[] =>
    [...watchOrders(...given)].map(([name, order]) =>
      [name, ...order.hosts, ...order.checks.map(({ check }) => check)].join(" "),
    );
  expect(summary([guardedWith(gateways)], worldWith({ gw1: {} }))).toEqual([
    "a",
    "b",
    "c",
    "gw1 10.0.0.1 10.0.0.2 10.0.0.3",
  ]);
  expect(
    summary([guardedWith({ standbys: [placeOf("b")], checks: ["tcp:80", "https:443/"] })], worldWith({ b: old })),
  ).toEqual(["a tcp:80 https:443/", "b 10.0.0.1 tcp:80"]);
  const fed = (entry: string) =>
    summary([], worldWith({ c: old }), [{ address, ...placeOf("a"), entry, checks, onHost: false }]);
  expect(["a", "b", "c"].map(fed)).toEqual([["a tcp:80"], ["b 10.0.0.1", "a tcp:80"], []]);
});

it("a standby keeps what it remembers of a holder that the leader has not heard", () => {
  const end = peerEnds([guardedWith()], worldWith()).get("b")?.get(privateOf("a"));
  expect(end).toMatchObject({ name: "a", mtu: 1_500 });
  const world = worldWith({ a: { hello: null }, b: { hello: { peers: end ? [end] : [] } } });
  expect(peerEnds([guardedWith()], world)).toEqual(new Map([["b", new Map([[privateOf("a"), end]])]]));
});

it("standbys need a new version only at the nodes that watch", () => {
  const refusals = (more: object) =>
    standbyRefusals({ address, ...placeOf("a"), ...more }, worldWith({ gw1: old })).length;
  expect([{}, { standbys: ["b"] }, { standbys: ["b"], edge: lan }].map(refusals)).toEqual([0, 1, 0]);
});

it("an instance has departed until it is back", () => {
  expect(departedInstances({ removed: new Set("ax"), revoked: new Set("bcy") }, worldWith({ c: offline }))).toEqual([
    "x",
    "c",
  ]);
});

it("the brake counts a failover for its time, and holds only while a holder fails", () => {
  const brake = new Brake({ hostsMax: 1, withinMs: 100 });
  for (const holder of ["a", "b"]) brake.noteFailover(holder, 50);
  expect([brake.heldBy([], 149), brake.heldBy(["c"], 149), brake.heldBy(["c"], 150)]).toEqual([
    [],
    ["a", "b", "c"],
    [],
  ]);
});
