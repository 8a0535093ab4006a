import { describe, expect, it } from "vitest";
import type { CutOrder, Follow, Link } from "../../../../src/core/node/state.ts";
import { bypassWarnings } from "../../../../src/core/remap/bypass.ts";
import { deferralWarnings } from "../../../../src/core/remap/deferred-checks.ts";
import { areFlowsUnknown, lostEndRemark } from "../../../../src/core/remap/figures.ts";
import { step } from "../../../../src/core/remap/machine.ts";
import { noFlows, type RemapState } from "../../../../src/core/remap/record.ts";
import { reasonToReturn } from "../../../../src/core/remap/returns.ts";
import { stallRemarks, stallWaits, watchStall } from "../../../../src/core/remap/stall-watch.ts";
import type { RemapEvent, Step } from "../../../../src/core/remap/transition.ts";
import { remapOf } from "../../../../src/core/remap/view.ts";
import {
  type Around,
  address,
  applying,
  checked,
  contextOf,
  drainWith,
  type Fields,
  lan,
  linkWith,
  type Node,
  nextTo,
  nowMs,
  offline,
  otherAddress,
  ownerOf,
  type Phase,
  privateOf,
  remapIn,
  unattended,
} from "./facts.ts";

/** The pattern matches "phase; effects; each wait", or the refusal. */
type Row = [what: string, fields: Fields, around: Around, expected: RegExp];

function textOf({ state: { record, live }, effects, refusal }: Step): string {
  const phase = Object.entries(record.phase).flatMap(([key, value]: [string, unknown]) =>
    value === true ? key : value ? (typeof value === "object" ? Object.values(value) : value) : [],
  );
  const parts = [
    phase.join(" "),
    ...effects.map(({ kind }) => kind),
    ...live.waits.map(({ node, what }) => `${node} ${what}`),
  ];
  return refusal?.message ?? parts.join("; ");
}

function check(phase: Phase, rows: readonly Row[], event: RemapEvent = { kind: "observed" }): void {
  for (const [what, fields, around, expected] of rows)
    it(`in ${phase}, a remap ${what}`, () => {
      expect(textOf(after(remapIn(phase, fields), around, event))).toMatch(expected);
    });
}

function after(state: RemapState, around: Around = {}, event: RemapEvent = { kind: "observed" }): Step {
  return step(state, event, contextOf(state, around));
}

const checks = ["tcp:80"];
const unfollowed = { policy: { follow: false } };
const unheard = { ...offline, hello: null, applied: null };
const late = { live: { enteredMs: nowMs - 10_000 } };
const twoOwners = { owners: [ownerOf("a"), ownerOf("c")] };
const published = (id: string, shard = 1): Node => ({
  barriers: [
    { id: "other", flows: 0, positions: [] },
    { id, flows: 0, positions: [{ shard, sequence: 1n }] },
  ],
});
const linkedTo = (peer: string, more: Partial<Link> = {}): Node => ({
  applied: { links: [{ id: 1, kind: "direct", peerPrivate: privateOf(peer), ...more } as Link] },
});
const proving = (mtu: number, sender = "gw1"): Node => ({
  proofs: [
    { id: "other", sender, mtu: 9_000 },
    { id: "r2.proof.1.direct", sender, mtu },
  ],
});
const fault = (more = {}): Node => ({ faults: [{ code: "NODE_FAILED", message: "broken", ...more }] });
const prepared = { a: { ...linkedTo("b"), ...published("r2.snapshot") }, b: linkedTo("a"), gw1: proving(1_400) };
const passed = { live: { ...late.live, barriersPassed: ["r2.snapshot"] }, policy: { channel: "direct" } } as const;
const watching: Node = {
  tracking: { bySnapshot: true, watchMs: 5_000, unwatchedPorts: ["udp/5000"], trackedPorts: [] },
};

check("preparing", [
  ["arms when all is ready", passed, prepared, /^arming; store$/],
  [
    "asks the trackers for the snapshot",
    {},
    prepared,
    /^preparing; barrier; tracker to apply the snapshot in shard 1$/,
  ],
  ["asks them only when all owners have published", twoOwners, prepared, /^preparing; c to set up.*none came back$/],
  ["takes no channel of another id", {}, { ...prepared, b: linkedTo("a", { id: 2 }) }, /b to set up/],
  ["takes no channel of another kind", {}, { ...prepared, b: linkedTo("a", { kind: "gre" }) }, /b to set up/],
  ["takes no channel to another peer", {}, { ...prepared, b: linkedTo("c") }, /b to set up/],
  ["needs nothing of a source that may be dead", unattended, { b: prepared.b, gw1: {}, a: fault() }, /^arming/],
  ["times out for an end", late, {}, /NODE_TIMEOUT timed out after 10 s.* with baton instances rm/],
  ["times out for a gateway", late, { gw1: offline }, /gw1 to connect.*baton gateways rm/],
  ["times out for a check", { ...late, policy: { follow: false, checks } }, {}, /NODE_FAILED .*no result yet/],
  [
    "times out for a small proof",
    passed,
    { ...prepared, gw1: proving(1_399) },
    /MTU_TOO_SMALL .*gw1 → b → a → b → a gateway; .* 1399 bytes/,
  ],
  ["needs a proof of each gateway", passed, { ...prepared, gw2: {} }, /CHANNEL_UNPROVEN .* gw2 .*none came back/],
  ["gives nodes time to find a new leader", late, { a: unheard, nodesArriving: true }, /^preparing/],
  ["gives no more time to nodes that have found it", late, { nodesArriving: true }, /^aborting/],
  ["gives no more time under an old leader", late, { a: unheard }, /^aborting/],
  [
    "gives the source time to watch UDP",
    passed,
    { ...prepared, a: { ...prepared.a, ...watching } },
    /^preparing; a to watch the flows of udp\/5000 for 5 s$/,
  ],
  ["does not watch in a failover", unattended, { ...prepared, a: watching }, /^arming/],
  ["does not watch flows that it gives up", unfollowed, { a: watching }, /^arming/],
  ["aborts for a fault of its address", {}, { a: fault({ address }) }, /^aborting NODE_FAILED a: broken/],
  ["aborts for a fault of its channel", twoOwners, { b: fault({ link: 1 }) }, /^aborting/],
  [
    "ignores faults of other addresses and channels",
    {},
    { a: fault({ address: otherAddress }), b: fault({ link: 7 }) },
    /^preparing/,
  ],
  ["needs no working address at a source that it gives up", unfollowed, { a: fault({ address }) }, /^arming/],
  ["aborts if the address has moved and returned", { sourceGeneration: 0n }, {}, /ADDRESS_BUSY .* has moved/],
  [
    "aborts if another part of the address moves",
    {},
    { other: nextTo("c", "draining", { policy: { ports: ["tcp/1"] } }) },
    /another part/,
  ],
  ["aborts with its group", {}, { companions: [remapIn("arming"), remapIn("aborting")] }, /same group.*broken/],
  [
    "goes on with a deferred check",
    { policy: { follow: false, checks } },
    { b: checked(false, { deferred: true }) },
    /^arming/,
  ],
]);

const follows = (...links: number[]) => links.map((link) => ({ link, settled: false }) as Follow);
const loaded = {
  loads: [
    { id: "other", entries: 0 },
    { id: "r2.load.a", entries: 0 },
  ],
};
const armed = {
  a: applying({ egress: { kind: "armed", link: 1 } }),
  b: { ...applying({ holdOpens: true, follows: follows(1, 7) }), ...loaded },
};
const accepting = (name: string, more = {}): Node => ({
  applied: { accepts: [{ address, private: privateOf(name), retiring: false, ...more }] },
});

check("arming", [
  ["flips when all is ready", {}, { ...armed, gw1: accepting("b") }, /^switching flip/],
  ["waits for a gateway that accepts another host", {}, { ...armed, gw1: accepting("c") }, /gw1 to translate/],
  [
    "waits for a gateway that accepts another address",
    {},
    { ...armed, gw1: accepting("b", { address: otherAddress }) },
    /gw1 to translate/,
  ],
  ["waits for a gateway without a state", {}, { ...armed, gw1: unheard }, /gw1 to translate.*not connected$/],
  ["waits for a target without the address", {}, { ...armed, b: loaded }, /b to be ready/],
  [
    "waits until the target holds its own SYNs",
    {},
    { ...armed, b: { ...loaded, ...applying({ follows: follows(1) }) } },
    /b to be ready/,
  ],
  [
    "waits until the target follows every owner",
    twoOwners,
    armed,
    /b to be ready.*b to load the connections of c from the trackers$/,
  ],
  [
    "waits for a source that is armed for another channel",
    {},
    { ...armed, a: applying({ egress: { kind: "armed", link: 2 } }) },
    /a to prepare/,
  ],
  [
    "waits for a source that is not armed",
    {},
    { ...armed, a: applying({ egress: { kind: "channel", link: 1 } }) },
    /a to prepare/,
  ],
  [
    "waits for its group without a limit",
    late,
    { ...armed, companions: [remapIn("preparing")] },
    /^arming; .*same group$/,
  ],
  ["times out for its own nodes", late, {}, /^aborting NODE_TIMEOUT/],
]);

check("aborting", [
  ["waits for a gateway that accepts the target", {}, { gw1: accepting("b") }, /gw1 to stop/],
  [
    "ignores other hosts and port mappings",
    {},
    { gw1: accepting("c"), gw2: accepting("b", { ports: ["tcp/1"] }) },
    /^aborted/,
  ],
  ["does not wait for disconnected nodes", {}, { gw1: unheard, b: unheard }, /^aborted/],
]);

const returned = { a: applying({ egress: { kind: "channel", link: 1 } }), b: applying() };
check("return", [
  ["goes on when both ends have switched", {}, returned, /^switching barrier$/],
  [
    "waits for a source at another channel",
    {},
    { ...returned, a: applying({ egress: { kind: "channel", link: 2 } }) },
    /a to reply through channel 1$/,
  ],
  [
    "waits for a source with another return path",
    { policy: { returnPath: "direct" } },
    returned,
    /a to open new connections/,
  ],
  ["waits for a target that holds its SYNs", {}, { ...returned, b: armed.b }, /b to allow/],
  ["waits for a target that still uses a channel", {}, { ...returned, b: returned.a }, /b to allow/],
  ["waits for the generation of moved ports", { policy: { ports: ["tcp/1"] } }, returned, /b to allow/],
  ["waits for the order to reset", unfollowed, { ...returned, a: drainWith(0) }, /a to reset/],
  [
    "waits for the resets",
    unfollowed,
    { ...returned, a: { ...applying({ cut: true }), ...drainWith(1) } },
    /a to reset/,
  ],
  [
    "does not wait for impossible resets",
    unfollowed,
    { ...returned, a: { ...applying({ cut: true }), ...drainWith(1, { unresettable: 1 }) } },
    /barrier$/,
  ],
  [
    "lets a source that must reset find a new leader",
    unfollowed,
    { ...returned, a: unheard, nodesArriving: true },
    /a to connect/,
  ],
  ["does not wait for it under an old leader", unfollowed, { ...returned, a: unheard }, /barrier$/],
  [
    "does not wait for it in a failover",
    { ...unfollowed, ...unattended },
    { ...returned, a: unheard, nodesArriving: true },
    /barrier$/,
  ],
  ["does not wait for it twice", unfollowed, { ...returned, a: offline, nodesArriving: true }, /barrier$/],
  ["is stored after 200 ms", { live: { unstored: true, enteredMs: nowMs - 200 } }, {}, /^switching return; store/],
  ["is not stored earlier", { live: { unstored: true, enteredMs: nowMs - 199 } }, {}, /^switching return; a/],
  ["drains when a later remap has overtaken it", {}, { other: nextTo("c", "draining") }, /^draining/],
  ["ends then if it follows nothing", unfollowed, { other: nextTo("c", "draining") }, /^finalizing completed/],
  [
    "ends when the address is back from a lost target",
    {},
    { other: nextTo("a", "draining"), b: offline },
    /^finalizing target-lost/,
  ],
]);

check("barrier", [
  [
    "does not ask the trackers before all owners have published",
    twoOwners,
    { a: published("r2.barrier") },
    /^switching barrier; c to publish a barrier after the switch$/,
  ],
  [
    "then asks for all their positions",
    { ...twoOwners, live: { barrierTrouble: "behind" } },
    { a: published("r2.barrier", 4), c: published("r2.barrier") },
    /; barrier; .* in shards 1, 4: behind$/,
  ],
]);
check("settle", [["waits until the target has settled", {}, armed, /b to apply the policy/]]);
check("retire", [
  [
    "loses a silent source that it does not follow",
    { ...unfollowed, ...unattended },
    { a: offline },
    /^finalizing source-lost/,
  ],
  ["completes if that source is back", { ...unfollowed, ...unattended }, {}, /^finalizing completed/],
  ["completes without a failover", unfollowed, { a: offline }, /^finalizing completed/],
  ["waits for a gateway without a state", {}, { gw1: unheard }, /gw1 to stop/],
  [
    "takes no report of an earlier retirement",
    {},
    { gw1: { ...accepting("a"), retired: [privateOf("a")] } },
    /gw1 to stop/,
  ],
  [
    "ignores the translations of others",
    {},
    { gw1: accepting("c"), gw2: accepting("a", { address: otherAddress }) },
    /^draining/,
  ],
]);

const busy = { a: drainWith(2), b: linkWith() };
const idle = { a: drainWith(0), b: linkWith() };
const quietFor = (ms: number): Fields => ({ live: { tracked: 0, quiet: { sinceMs: nowMs - ms, counters: "0 0" } } });
const withoutCookies = { ...idle, a: drainWith(0, { hasSynCookies: false }) };
/** The remap belongs to the drain of a host. */
const ofHost = (quietMs: number, more: Fields = {}): Fields => ({
  ...quietFor(quietMs),
  needsServersExcept: [],
  ...more,
});
const due = { drainedMs: 5_000, policy: { deadlineMs: 5_000, onDeadline: "cut", checks } } as const;
const silentFor = (ms: number, answered = 1): Fields => ({
  live: { silence: { sinceMs: nowMs - ms, counters: `1 ${answered} 0`, probesSent: 4n } },
});
const probed = (probesSent: bigint, probesAnswered = 1n): Around => ({
  a: offline,
  b: linkWith({ probesSent, probesAnswered }),
});

check("draining", [
  ["cuts at its deadline", due, { ...busy, b: checked(true) }, /^draining cut; store$/],
  [
    "does not cut at its deadline while a check fails",
    due,
    { ...busy, b: checked(false) },
    /^draining; b to pass the check tcp:80 \(refused\); a to finish 2 connections, past the deadline$/,
  ],
  [
    "does not cut while a check is deferred",
    due,
    { ...busy, b: checked(false, { deferred: true }) },
    /^draining; b to pass/,
  ],
  [
    "does not trust the check of a disconnected target",
    due,
    { ...busy, b: { ...checked(true), ...offline } },
    /^draining; b to pass/,
  ],
  [
    "does not cut early",
    { ...due, drainedMs: 4_999 },
    { ...busy, b: checked(true) },
    /^draining; a to finish 2 connections$/,
  ],
  [
    "does not repeat a gradual cut",
    { ...due, cuts: [{ id: 1, overMs: 9 }] },
    { ...busy, b: checked(true) },
    /^draining; a to reset 2/,
  ],
  ["ends after the linger time", quietFor(2_000), idle, /^finalizing completed/],
  ["lingers until then", quietFor(1_999), idle, /^draining; a to have no open connections for 2 s$/],
  ["of a host ends after a second", ofHost(1_000), withoutCookies, /^finalizing completed/],
  ["of a host lingers for that second", ofHost(999), withoutCookies, /no open connections for 1 s$/],
  ["of a host ends after a second with DNS", ofHost(1_000, { servedPorts: ["udp/53"] }), withoutCookies, /^finalizing/],
  ["of a host awaits UDP clients", ofHost(1_999, { servedPorts: ["udp/443"] }), withoutCookies, /2 s, .* udp\/443/],
  [
    "of a host awaits handshakes with SYN cookies",
    ofHost(1_999),
    { ...idle, a: drainWith(0, { hasSynCookies: true }) },
    /2 s, because a client may still complete a handshake/,
  ],
  ["of a host keeps the linger time at an older agent", ofHost(1_999), idle, /2 s, because its agent does not/],
  [
    "of a host awaits routers",
    ofHost(1_999, { edge: { name: "routed", onHost: true } }),
    withoutCookies,
    /2 s, because the network may still send/,
  ],
  ["keeps the linger time of a user's remap", quietFor(1_999), withoutCookies, /no open connections for 2 s$/],
  ["lingers again after a packet", quietFor(2_000), { ...idle, b: linkWith({ returnedPackets: 1n }) }, /^draining/],
  ["needs the holder's counters", quietFor(2_000), { ...idle, b: {} }, /b to report the packets in the channel to a$/],
  ["asks the trackers", {}, idle, /^draining; count; tracker to count/],
  ["waits for the trackers' flows", { live: { tracked: 3 } }, idle, /to remove 3 connections/],
  [
    "waits for a remap back that is armed",
    quietFor(2_000),
    { ...idle, other: nextTo("a", "arming") },
    /a to take the address over$/,
  ],
  ["does not wait for a remap elsewhere", quietFor(2_000), { ...idle, other: nextTo("c", "arming") }, /^finalizing/],
  [
    "lasts while the source has a share",
    { policy: { sharePercent: 40 } },
    idle,
    /^draining; b to get all .* 40%; raise it with baton remaps share$/,
  ],
  [
    "names an interruption",
    {},
    { ...busy, b: linkWith({ interruption: "no route" }) },
    /b to forward .*no route; a to finish/,
  ],
  [
    "ends despite an interruption",
    quietFor(2_000),
    { ...idle, b: linkWith({ interruption: "no route" }) },
    /^finalizing/,
  ],
  ["loses a source after a minute and three probes", silentFor(60_000), probed(7n), /source-lost/],
  ["keeps it until then", silentFor(59_999), probed(7n), /after 60 s it counts as lost$/],
  ["keeps it after only two probes", silentFor(60_000), probed(6n), /but its kernel answers$/],
  ["keeps a source that has never answered", silentFor(60_000, 0), probed(7n, 0n), /it is not connected$/],
  [
    "loses that source sooner after a failover",
    { ...silentFor(20_000, 0), ...unattended },
    probed(7n, 0n),
    /source-lost/,
  ],
  [
    "stores that a partial cut is done",
    {
      cuts: [
        { id: 1, overMs: 0, ports: ["tcp/1"] },
        { id: 2, overMs: 9 },
      ],
    },
    { a: drainWith(2, { cutsDone: [1] }) },
    /^draining; store$/,
  ],
  [
    "resets the rest after a gradual cut",
    {
      cuts: [
        { id: 1, overMs: 0, ports: ["tcp/1"] },
        { id: 2, overMs: 9 },
      ],
    },
    { a: drainWith(2, { cutsDone: [1, 2] }) },
    /^draining cut; store$/,
  ],
]);
check("cutting", [["waits until the source has the order", {}, idle, /a to reset its connections$/]]);
check("retiring", [["drains again after a late connection", {}, busy, /^draining; store$/]]);

const owned = { live: { ownershipPublished: true } };
const leaving = { ...owned, policy: { offlineSource: true } };
const claiming = (more = {}): Node => ({
  claims: [
    { address: otherAddress, holds: true, unanswered: 0, takenFrom: 2n },
    { address, holds: true, unanswered: 0, ...more },
  ],
});
const hosting = (count: number, takers = 1): Node => ({
  hosting: { readiness: "draining", shards: [...Array(count).keys()], vacated: count === 0, takers },
});

check("finalizing", [
  ["publishes the owner last", {}, {}, /^finalizing completed; own; tracker/],
  ["first waits for the channel's removal", {}, { b: linkedTo("a") }, /^finalizing completed; b to remove[^;]*$/],
  ["waits while the target follows", owned, { b: armed.b }, /b to remove/],
  ["waits while the source has the address", owned, { a: applying() }, /a to remove/],
  ["waits for a source without a state", owned, { a: unheard }, /a to remove/],
  [
    "waits for a gateway that has not retired the source",
    { ...owned, sourceRetiring: true },
    { gw1: accepting("a") },
    /gw1 to stop/,
  ],
  ["publishes no owner if it has not followed", unfollowed, {}, /^completed/],
  ["publishes no owner after a later remap", {}, { other: nextTo("c", "completed") }, /^completed/],
  ["publishes no owner of single ports", { policy: { ports: ["tcp/1"] } }, {}, /^completed/],
  [
    "waits for the adoption of its source's takeover",
    owned,
    { a: claiming({ takenFrom: 2n }) },
    /a to have its takeover/,
  ],
  [
    "ends when the adoption has begun",
    owned,
    { a: claiming({ takenFrom: 2n }), other: nextTo("a", "preparing") },
    /^completed/,
  ],
  ["ignores other claims", owned, { a: claiming() }, /^completed/],
  ["takes a free source offline", leaving, {}, /^finalizing completed offline/],
  ["keeps a source with another channel", leaving, { a: linkedTo("c", { id: 9 }) }, /a to report its state$/],
  ["keeps a source to which the address is returning", leaving, { other: nextTo("a", "preparing") }, /^completed/],
  ["keeps a source to which it has returned", leaving, { other: nextTo("a", "completed") }, /^completed/],
  ["takes no removed source offline", leaving, { a: null }, /^completed/],
  ["waits until the source's tracker has the order to vacate", leaving, { a: hosting(0) }, /a to confirm/],
  ["names eight shards", leaving, { a: hosting(8) }, /6, 7 before it is taken offline$/],
  ["counts further shards", leaving, { a: hosting(10, 0) }, /7 and 2 more .*no other tracker/],
]);
check("lost", [
  [
    "has the clients of a failed source reset",
    { ...owned, ...unattended },
    { b: loaded },
    /b to reset the clients of a$/,
  ],
  [
    "then ends",
    { ...owned, ...unattended },
    { b: { loads: [...loaded.loads, { id: "r2.orphans", entries: 0 }] } },
    /^completed/,
  ],
  ["neither resets clients nor runs the hook without a failover", leaving, { a: unheard }, /^completed source-lost/],
  ["still waits for its target", owned, { b: unheard }, /b to remove/],
]);
check("offline", [
  [
    "waits 15 s for a disconnected source",
    { live: { disconnectedSinceMs: nowMs - 14_999 } },
    { a: offline },
    /offline; it is not connected$/,
  ],
  ["then ends", { live: { disconnectedSinceMs: nowMs - 15_000 } }, { a: offline }, /^completed/],
  ["keeps waiting for a source that is back", { live: { disconnectedSinceMs: 0 } }, {}, /taking it offline$/],
  ["ends if the source was removed", {}, { a: null }, /^completed/],
]);

const old = { hello: { features: [] } };
const orders = (count: number, more = {}): CutOrder[] =>
  Array.from({ length: count }, (_, index) => ({ id: index + 1, overMs: 0, ports: [`tcp/${index + 2}`], ...more }));
const cutPort: RemapEvent = { kind: "cut-some", ports: ["tcp/1"] };
const share = (percent: number, rampMs = 0): RemapEvent => ({ kind: "share", percent, rampMs });

check(
  "draining",
  [
    ["takes a 15th partial cut", { cuts: orders(14) }, {}, /^draining; store$/],
    ["refuses a 16th", { cuts: orders(15) }, {}, /^15 cuts/],
    ["ignores a repeated cut", { cuts: [...orders(1), { id: 2, overMs: 0, ports: ["tcp/1"] }] }, {}, /^draining$/],
    ["refuses a partial cut for an old source", {}, { a: old }, /upgrade it/],
  ],
  cutPort,
);
check(
  "draining",
  [
    ["refuses a share for an old target", {}, { b: old }, /upgrade it/],
    ["refuses a share after a later remap", {}, { other: nextTo("c", "draining") }, /a later remap/],
  ],
  share(50),
);
for (const phase of ["cutting", "retiring"] as const) {
  check(phase, [["ignores a partial cut", {}, {}, /^draining \w+$/]], cutPort);
  check(phase, [["ignores a cut", {}, {}, /^draining \w+$/]], { kind: "cut", by: "test" });
  check(phase, [["refuses a share", {}, {}, /is ending/]], share(50));
}

it.each([
  [15, 1],
  [16, 2],
])("a new cut after %i finished ones keeps those from number %i", (count, first) => {
  const { cuts = [] } = after(remapIn("draining", { cuts: orders(count, { done: true }) }), {}, cutPort).state.record;
  expect([cuts[0]?.id, cuts.at(-1)]).toStrictEqual([first, { id: count + 1, overMs: 0, ports: ["tcp/1"] }]);
});

it.each([
  [20, 0, 20, undefined],
  [60, 4_000, 60, undefined],
  [20, 4_000, 60, { toPercent: 20, stepMs: 100 }],
])("a share of 60 that is ordered to %i over %i ms is %i at once", (percent, rampMs, now, ramp) => {
  const { record } = after(remapIn("draining", { policy: { sharePercent: 60 } }), {}, share(percent, rampMs)).state;
  expect([record.policy.sharePercent, record.ramp]).toEqual([now, ramp]);
});

it.each<[string, number, Around, number, boolean]>([
  ["makes the steps that are due", 90, { b: checked(true) }, 53, true],
  ["ends at its goal", 52, { b: checked(true) }, 52, false],
  ["does not rise while a check fails", 90, { b: checked(false) }, 50, true],
  ["falls while a check fails", 10, { b: checked(false) }, 47, true],
  ["pauses without the holder's agent", 10, { b: offline }, 50, true],
  ["ends at a later remap", 90, { other: nextTo("c", "draining") }, 50, false],
])("a ramp %s", (_what, toPercent, around, percent, goesOn) => {
  const fields = {
    policy: { sharePercent: 50, checks },
    ramp: { toPercent, stepMs: 100 },
    live: { rampedMs: nowMs - 350 },
  };
  const { record, live } = after(remapIn("draining", fields), around).state;
  expect([record.policy.sharePercent, record.ramp !== undefined]).toEqual([percent, goesOn]);
  if (goesOn) expect(live.rampedMs).toBe(percent === 50 ? undefined : nowMs - 50);
});

it.each([
  [60_000, 10_999, 1_000],
  [60_000, 11_000, 11_000],
  [201_000, 20_999, 1_000],
  [201_000, 21_000, 21_000],
  [1_000, 50_000, 1_000],
])("with a deadline of %i ms, after %i ms the record has counted %i ms", (deadlineMs, elapsedMs, storedMs) => {
  const state = remapIn("draining", {
    drainedMs: 1_000,
    policy: { deadlineMs, onDeadline: "keep" },
    live: { drainStartMs: nowMs - elapsedMs },
  });
  expect(after(state, busy).state.record.drainedMs).toBe(storedMs);
});

it.each<[string, Fields, Around, string | undefined]>([
  [
    "that does not answer",
    {},
    {
      b: {
        hosts: [
          { host: privateOf("c"), answers: true },
          { host: privateOf("a"), answers: false },
        ],
      },
    },
    "a",
  ],
  ["that is the source, and fails", {}, { a: checked(false) }, "a"],
  ["that is the target, and fails", {}, { b: checked(false) }, "b"],
  ["that fails like the other side", {}, { a: checked(false), b: checked(false) }, undefined],
  ["that has failed, and has no new result", { live: { bypass: { instance: "b", reason: "failed" } } }, {}, "b"],
  ["that passes again", { live: { bypass: { instance: "b", reason: "failed" } } }, { b: checked(true) }, undefined],
  [
    "that answers again",
    { live: { bypass: { instance: "a", reason: "it does not answer b" } } },
    { b: { hosts: [{ host: privateOf("a"), answers: true }] } },
    undefined,
  ],
  ["that gets no new flows anyway", { policy: {} }, { a: checked(false) }, undefined],
  ["that is being cut", { cuts: [{ id: 1, overMs: 9 }] }, { a: checked(false) }, undefined],
  ["that gets flows by affinity", { policy: { clientAffinityMs: 9 } }, { a: checked(false) }, "a"],
  ["that is the target of an affinity", { policy: { clientAffinityMs: 9, checks } }, { b: checked(false) }, undefined],
  ["whose share a later remap has ended", {}, { a: checked(false), other: nextTo("c", "draining") }, undefined],
  [
    "that gets flows by a later affinity",
    {},
    { a: checked(false), other: nextTo("c", "draining", { policy: { clientAffinityMs: 9 } }) },
    "a",
  ],
])("the bypass of a side %s", (_what, fields, around, bypassed) => {
  const { state } = after(remapIn("draining", { policy: { sharePercent: 50, checks }, ...fields }), {
    ownChecks: checks,
    ...around,
  });
  expect(state.live.bypass?.instance).toBe(bypassed);
  expect(bypassWarnings(state).map(([name]) => name)).toEqual(bypassed ? [bypassed] : []);
});

it("a remap says who ended its connections, and leaves out the half-closed ones (R34)", () => {
  const ended = { closedByClient: 5, closedByServer: 3, resetByClient: 0, resetByServer: 1 };
  const { state } = after(remapIn("draining", { flows: { ...noFlows, atSwitch: 20 } }), {
    a: drainWith(13, { atSwitch: 20, ended, interrupted: 1 }),
  });
  expect(remapOf(state).flows).toMatchObject({ closed: 7, ended: { ...ended, closedByClient: 3 }, interrupted: 1 });
});

it("the figures of a drain add up over a restart of the source's agent", () => {
  const target = drainWith(0, { generation: 2n, opened: 7 });
  const first = after(remapIn("draining", { flows: { ...noFlows, atSwitch: 20 } }), {
    a: drainWith(10, { atSwitch: 20, cut: 1, superseded: 2, timedOut: 3, interrupted: 2, longestSilenceMs: 40 }),
    b: target,
  }).state;
  const second = after(first, {
    a: { ...drainWith(5, { cut: 2, timedOut: 1, interrupted: 1 }), hello: { boot: "second" } },
  }).state;
  expect(remapOf(second)).toMatchObject({
    longestSilenceMs: 40,
    flows: { atSwitch: 20, remaining: 5, closed: 6, cut: 3, superseded: 2, lost: 4, interrupted: 2, newAtTarget: 7 },
  });
});

it.each<[string, Phase, Fields, boolean]>([
  ["before the drain", "retire", { counts: [] }, false],
  ["without a report", "draining", { counts: [] }, true],
  ["with the trackers' count", "draining", { counts: [], flows: { ...noFlows, atSwitch: 1 } }, false],
  ["with a report from before the switch", "draining", { live: { isCountPending: true } }, true],
  ["at the end of a relay", "completed", { counts: [], target: "a" }, false],
  ["after possible resets on a LAN", "completed", { edge: lan, ...unattended }, true],
  ["during that drain", "draining", { edge: lan, ...unattended }, false],
  ["after a planned move on a LAN", "completed", { edge: lan }, false],
  ["after a failover with gateways", "completed", unattended, false],
  ["after lost records", "completed", { remarks: [lostEndRemark] }, true],
  ["of a lost source with a share", "lost", { policy: { sharePercent: 50 } }, true],
  ["of a lost source with affinity", "lost", { policy: { clientAffinityMs: 9 } }, true],
  ["of another lost source", "lost", {}, false],
  ["of a live source with a share", "draining", { policy: { sharePercent: 50 } }, false],
])("whether the flows are unknown %s", (_what, phase, fields, isUnknown) => {
  const counts = ["a", "b"].map((node) => ({ node, boot: "first", cut: 0, superseded: 0, opened: 0 }));
  expect(areFlowsUnknown(remapIn(phase, { counts, ...fields }))).toBe(isUnknown);
});

it("the public form of a remap has an optional field only if there is a value", () => {
  const plain = remapOf(remapIn("preparing"));
  for (const part of [plain, plain.channel ?? {}]) expect(Object.values(part)).not.toContain(undefined);
  const same = {
    takenOverAtMs: 5,
    returned: "by hand",
    remarks: ["late"],
    warnings: ["no server"],
    companions: ["r9"],
  };
  const live = { checks: [{ check: "tcp:80", passing: true, message: "" }], estimate: { endsAtMs: 9 }, samples: [] };
  const fields = {
    ...same,
    switchMs: 1.23456,
    ramp: { toPercent: 80, stepMs: 1 },
    live: { ...live, fastPathObstacle: "old kernel" },
  };
  expect(remapOf(remapIn("draining", fields))).toMatchObject({
    ...same,
    ...live,
    switchMs: 1.235,
    rampToPercent: 80,
    channel: { fastPathObstacle: "old kernel" },
  });
  const ended = remapOf(remapIn("completed", fields));
  expect([ended.estimate, ended.rampToPercent, plain.warnings]).toEqual([undefined, undefined, undefined]);
});

describe("the watch for stalls", () => {
  /** One reading a second, in which 20 packets enter the holder and none leaves it. */
  function watched(flipAgoMs: number, sequenceOf = (second: number) => second): RemapState {
    let state = remapIn("draining", { phaseAtMs: { draining: nowMs - flipAgoMs }, policy: { onFailure: "return" } });
    for (let second = 1; second <= 5; second++) {
      const none = { passedOnBytes: 0n, passedBackBytes: 0n };
      const progress = {
        address,
        generation: 1n,
        sequence: sequenceOf(second),
        sampled: 0,
        working: 0,
        stalled: 0,
        unheard: 0,
        unserved: 0,
      };
      const a = {
        ...linkWith(none),
        progress: [
          { ...progress, sequence: 0, generation: 9n },
          { ...progress, sequence: 0, address: otherAddress },
          progress,
        ],
      };
      const b = linkWith({
        ...none,
        probesSent: BigInt(second),
        followedPackets: BigInt(20 * second),
        followedBytes: BigInt(2_000 * second),
      });
      state = watchStall(state, { ...contextOf(state, { a, b }), now: { wallMs: nowMs, monotonicMs: 1_000 * second } });
    }
    return state;
  }

  it("names the place, and returns the address only within a minute of the flip", () => {
    expect(stallWaits(watched(60_001))).toMatchObject([{ node: "b", what: expect.stringContaining("lost in b") }]);
    expect([60_000, 60_001].map((ms) => reasonToReturn(watched(ms))?.by)).toEqual(["stall at the flip", undefined]);
  });

  it("concludes nothing while an agent repeats its report", () => {
    expect(stallWaits(watched(0, () => 1))).toEqual([]);
  });

  it("keeps only a remark without the source's agent, or when the drain ends", () => {
    const stalled = watched(0);
    const ending = (["cutting", "retiring", "finalizing"] as const).map((phase) =>
      remapIn(phase, { live: stalled.live }),
    );
    for (const state of [watchStall(stalled, contextOf(stalled, { a: offline })), ...ending])
      expect([stallWaits(state).length, stallRemarks(state).length]).toEqual([0, 1]);
  });
});

it.each<[Phase, Fields, boolean, boolean]>([
  ["draining", { policy: { onFailure: "return" } }, false, true],
  ["finalizing", { policy: { onFailure: "return" } }, false, true],
  ["offline", { policy: { onFailure: "return" } }, false, false],
  ["completed", { policy: { onFailure: "return" } }, false, false],
  ["draining", {}, false, false],
  ["draining", {}, true, true],
  ["draining", unattended, true, false],
  ["draining", { requestedBy: "stall at the flip" }, true, false],
])("in %s with %j, a failed check (overdue: %s) returns the address: %s", (phase, fields, overdue, returns) => {
  const state = remapIn(phase, {
    ...fields,
    live: { checks: [{ check: "tcp:80", passing: false, message: "refused", overdue }] },
  });
  expect(reasonToReturn(state) !== undefined).toBe(returns);
  expect(deferralWarnings(state)).toEqual(
    overdue ? ["the check tcp:80 has not passed at b within 30 s after the switch: refused"] : [],
  );
});
