/** What is decided before a remap or an address exists: refusals, remarks, channels and the properties of an edge. */
import { describe, expect, it } from "vitest";
import { defaultPolicy, type RemapPolicy } from "../../../../src/core/api/policy.ts";
import type { IpAddress } from "../../../../src/core/flow/address.ts";
import type { Listener, TrackingReport } from "../../../../src/core/node/status.ts";
import { remapsOfPart } from "../../../../src/core/remap/address-remaps.ts";
import { withNextChannels } from "../../../../src/core/remap/channel-fallback.ts";
import { directRoutingRefusals, withReturnPath, withReturnPathOf } from "../../../../src/core/remap/direct-routing.ts";
import { networkWarnings, planEdge } from "../../../../src/core/remap/edges/address-edge.ts";
import type { Location } from "../../../../src/core/remap/edges/driver-contract.ts";
import { edges } from "../../../../src/core/remap/edges/edges.ts";
import { gateways } from "../../../../src/core/remap/edges/gateways.ts";
import { surveyOf } from "../../../../src/core/remap/edges/survey.ts";
import { planOwners } from "../../../../src/core/remap/owner-plan.ts";
import { peerEndOf } from "../../../../src/core/remap/peer-ends.ts";
import type { Holdings, Proposal } from "../../../../src/core/remap/proposal.ts";
import type { OwnerLink, RemapState } from "../../../../src/core/remap/record.ts";
import { refusalsOf } from "../../../../src/core/remap/refusals.ts";
import { remarksOf } from "../../../../src/core/remap/remarks.ts";
import { ip } from "../../../support/flows.ts";
import {
  address,
  contextOf,
  deviceAt,
  type Fields,
  helloOf,
  lan,
  type Node,
  type Nodes,
  offline,
  otherAddress,
  ownerOf,
  type Phase,
  placeOf,
  privateOf,
  remapIn,
  remapsOf,
  unattended,
  worldWith,
} from "./facts.ts";

function proposalOf(
  policy: Partial<RemapPolicy>,
  nodes: Nodes = {},
  more: Partial<Proposal> = {},
  remembered: readonly RemapState[] = [],
): Proposal {
  const remaps = remapsOfPart({ address, ...placeOf("a") }, remembered, policy.ports);
  const holdings: Holdings = {
    addressRemaps: () => remaps,
    rememberedOf: () => remembered,
    reservedAt: () => [],
    heldBy: () => [address],
    takesOffline: () => undefined,
    surveyAt: () => surveyOf(),
    usedLinks: new Set(),
  };
  const ends = { source: "a", target: "b", entry: "b", relay: undefined };
  return {
    address,
    ...ends,
    policy: { ...defaultPolicy, ...policy },
    remaps,
    world: worldWith({ gw1: {}, ...nodes }),
    holdings,
    ...more,
  };
}

const none = /^$/;
const old = { hello: { features: [] } };
const hook = { a: { hello: { offlineHook: true } } };
const tcpChecks = (count: number): string[] => Array.from({ length: count }, (_, index) => `tcp:${index + 1}`);

it.each<[Partial<RemapPolicy>, RegExp, Nodes?, Partial<Proposal>?]>([
  [{}, none, { a: old, b: old, gw1: old }],
  [{}, /no gateway has ever/, { gw1: null }],
  [{}, /of b is not connected$/, { b: offline }],
  [{}, /use policy.follow=false/, { a: offline }],
  [{}, none, { a: offline }, unattended],
  [{ follow: false, rampMs: 1, cutOverMs: 1 }, /no drain: omit policy.rampMs and policy.cutOverMs$/],
  [{ closeIdleMs: 1 }, /^this remap has no drain/, {}, { target: "a", entry: "a", relay: placeOf("c") }],
  [{ follow: false, onFailure: "return" }, /needs a check/],
  [{ follow: false, onFailure: "return", checks: tcpChecks(8) }, none],
  [{ onFailure: "return" }, none],
  [{ checks: tcpChecks(9) }, /at most 8/],
  [{ checks: ["80"] }, /it has: none\): for a port, write tcp:80$/],
  [{ checks: ["web", "db"] }, /no check db \(it has: web\): add it/, { b: { hello: { checks: ["web"] } } }],
  [{ checks: ["db"] }, /not support checks:/, { b: old }],
  [{ checks: ["tcp:1", "https:443/"] }, /checks with HTTPS/, { b: { hello: { features: ["checks"] } } }],
  [{ sharePercent: 5 }, /at a does not support a share/, { a: old }],
  [{ cutOverMs: 5 }, /partial cuts/, { a: old }],
  [{ ports: ["tcp/1"] }, /at b .* port mappings.*at gw1 .* port mappings/, { b: old, gw1: old }],
  [{ offlineSource: true }, none, hook, { relay: placeOf("c") }],
  [{ offlineSource: true }, /still receives/, hook, { relay: placeOf("a") }],
  [{ offlineSource: true }, /still receives/, hook, { target: "a", entry: "a", relay: placeOf("c") }],
  [{ offlineSource: true, ports: ["tcp/1"] }, /still receives/, hook],
  [{ unknown: "reset" }, /c passes on every packet/, {}, { entry: "c" }],
])("a remap with %j gets the refusals %s, case %#", (policy, expected, nodes = {}, more = {}) => {
  expect(
    refusalsOf(proposalOf(policy, nodes, more), gateways)
      .map(({ message }) => message)
      .join("; "),
  ).toMatch(expected);
});

const tracking = (more: Partial<TrackingReport>): Node => ({
  tracking: { bySnapshot: true, watchMs: 0, unwatchedPorts: [], trackedPorts: [], ...more },
});
const untracked: Node = {
  untracked: [
    { address: otherAddress, ports: ["tcp/9"] },
    { address, ports: ["tcp/1", "udp/2"] },
  ],
};

it.each<[Partial<RemapPolicy>, RegExp, Node]>([
  [{ onDeadline: "cut", unknown: "reset" }, none, {}],
  [{ follow: false }, /can't reset/, {}],
  [{ deadlineMs: 1, onDeadline: "cut" }, /can't reset/, {}],
  [{ deadlineMs: 1, onDeadline: "keep", returnPath: "direct", offlineSource: true }, none, {}],
  [{ follow: false, returnPath: "direct", unknown: "reset" }, none, { hello: { resetsConnections: true } }],
  [{ follow: false }, none, { hello: null }],
  [{ returnPath: "direct", unknown: "reset" }, /sees no replies/, {}],
  [{}, /flows of tcp\/1, udp\/2, .*a UDP flow stays/, untracked],
  [{ ports: ["tcp/1"] }, /flows of tcp\/1, because .* tracking$/, untracked],
  [{}, /nf_conntrack_max=99$/, tracking({ neededEntries: 99 })],
  [{}, /^a tracks udp\/5000 [^;]*$/, tracking({ trackedPorts: ["udp/5000"] })],
  [{}, /^a does not know .* during the switch/, tracking({ unwatchedPorts: ["udp/5000"] })],
  [{}, /watches them for 3 s/, tracking({ unwatchedPorts: ["udp/5000"], watchMs: 3_000 })],
  [{ ports: ["tcp/1"] }, none, tracking({ unwatchedPorts: ["udp/5000"] })],
])("a remap with %j gets the remarks %s, case %#", (policy, expected, a) => {
  expect(remarksOf(proposalOf(policy, { a }), gateways).join("; ")).toMatch(expected);
});

it.each<[string, Partial<RemapPolicy>, Partial<Listener>, boolean]>([
  ["at the private address", {}, { directRouting: true }, true],
  ["at another address", {}, { directRouting: true, address }, false],
  ["at a port that stays", { ports: ["tcp/1"] }, { directRouting: true }, false],
  ["nowhere", {}, {}, false],
])(
  "direct routing %s decides the return path, and whether a relay is possible",
  (_what, policy, listener, isDirect) => {
    const own = { port: "tcp/80", address: privateOf("a") } as const;
    const proposal = proposalOf(policy, { a: { listeners: [own, { ...own, ...listener }] } });
    const { record } = remapIn("draining", { policy: { returnPath: "direct" } });
    const path = isDirect ? "direct" : "channel";
    expect([gateways, edges.steering].map((edge) => withReturnPath(proposal, edge).returnPath)).toEqual([
      path,
      "channel",
    ]);
    expect(
      [record, remapIn("draining").record].map(
        (one) => withReturnPathOf(one, proposal.policy, proposal.world).returnPath,
      ),
    ).toEqual([path, "channel"]);
    expect(
      ["c", "a"].map((entry) => directRoutingRefusals({ ...proposal, target: "a", entry }, own.address).length),
    ).toEqual([Number(isDirect), 0]);
  },
);

it.each<[string, Phase, Fields, RegExp]>([
  ["is refused beside another one between the same hosts", "aborting", {}, /supports only one/],
  ["may follow one that has ended", "completed", {}, none],
  ["may exist beside one to another target", "aborting", { target: "c" }, none],
  [
    "may exist beside one from another owner",
    "aborting",
    { owners: [ownerOf("a"), ownerOf("c", { kind: "ipip" })] },
    none,
  ],
])("an ipip channel %s", (_what, phase, fields, expected) => {
  const remembered = [
    remapIn("aborting"),
    remapIn(phase, { owners: [ownerOf("c"), ownerOf("a", { kind: "ipip" })], ...fields }),
  ];
  const proposal = proposalOf({ channel: "ipip" }, {}, { remaps: remapsOf() }, remembered);
  expect(
    planOwners({ ...proposal, targetPrivate: privateOf("b"), limits: { clientMtu: 1_400 } }, []).refusals[0]?.message ??
      "",
  ).toMatch(expected);
});

it.each<[OwnerLink["kind"], Parameters<typeof withNextChannels>[2]["code"], Nodes, RegExp]>([
  ["direct", "CHANNEL_UNPROVEN", {}, /^vxlan: test packets/],
  ["gre", "MTU_TOO_SMALL", {}, /^ipip: test packets/],
  ["vxlan", "CHANNEL_UNAVAILABLE", {}, /^gre: .* failed at b/],
  ["direct", "CHANNEL_UNPROVEN", { b: { hello: { channels: ["gre"] } } }, /^gre/],
  ["direct", "CHANNEL_UNAVAILABLE", {}, none],
  ["direct", "NODE_TIMEOUT", {}, none],
  ["ipip", "CHANNEL_UNPROVEN", {}, none],
  ["direct", "CHANNEL_UNPROVEN", { a: { hello: null } }, none],
  ["direct", "CHANNEL_UNPROVEN", { b: { hello: null } }, none],
  ["direct", "MTU_TOO_SMALL", { b: { faults: [{ code: "MTU_TOO_SMALL", message: "" }] } }, none],
  ["direct", "CHANNEL_UNPROVEN", { gw1: { proofs: [{ id: "r2.proof.1.direct", sender: "gw1", mtu: 1_400 }] } }, none],
])("the channel after %s and %s with %j is %s", (kind, code, nodes, expected) => {
  const state = remapIn("preparing", { owners: [ownerOf("a", { kind })] });
  const next = withNextChannels(state, contextOf(state, { gw1: {}, ...nodes }).view, { code, message: "b" });
  expect(next ? `${next[0]?.kind}: ${next[0]?.reason}` : "").toMatch(expected);
});

it("a standby's memory of a holder replaces the holder's hello, for channels to that standby", () => {
  const keys = { wireguardKey: "w", sshKey: "s", tunnelAddress: otherAddress };
  const end = {
    name: "a",
    address: privateOf("a"),
    prefixLength: 24,
    linkAddress: "a",
    mtu: 1_500,
    channels: helloOf("a").channels,
    ...keys,
  };
  expect(peerEndOf(placeOf("a"), "b", worldWith({ a: { hello: keys } }))).toEqual(end);
  const world = worldWith({
    a: { hello: null },
    b: { hello: { peers: [{ ...end, name: "c" }, { ...end, address }, end] } },
  });
  expect(["b", "c"].map((follower) => peerEndOf(placeOf("a"), follower, world))).toEqual([end, undefined]);
});

describe("a new address", () => {
  const location = { at: [], onHost: false, clientMtu: 1_300, keepsFlows: false };
  it.each<[string, string, RegExp | object, Node?, Location?]>([
    ["10.0.0.50", "lan", lan],
    ["10.0.1.255", "lan", lan],
    ["10.0.0.255", "lan", /the broadcast address of 10.0.0.0\/24/],
    ["10.0.0.0", "lan", /the address of the network/],
    [
      "10.0.0.0",
      "lan",
      lan,
      { hello: { devices: [deviceAt("a", { addresses: [{ address: privateOf("a"), prefixLength: 31 }] })] } },
    ],
    ["10.0.0.2", "lan", /a private address of b/],
    ["10.0.0.50", "lan", /the router of a/, { defaultHops: [ip("10.0.0.50")] }],
    ["10.0.0.50", "lan", /not connected/, offline],
    ["10.0.0.50", "lan", /no interface/, { hello: { devices: [deviceAt("b")] } }],
    ["10.0.0.50", "lan", /upgrade it/, old],
    ["10.0.0.255", "routed", { name: "routed", onHost: true, packetSize: 1_450 }],
    ["10.0.0.50", "aws", { name: "aws", onHost: false, tunnel: true, packetSize: 1_300 }, {}, location],
    ["10.0.0.50", "aws", /keeps open connections/, {}, { ...location, keepsFlows: true }],
  ])("%s with the edge %s results in %o", (text, edge, expected, a = {}, found = undefined) => {
    const planned = planEdge({ address: ip(text), instance: "a", edge }, privateOf("a"), found, worldWith({ a }));
    expect(planned.ok ? planned.value : planned.error.message).toEqual(
      expected instanceof RegExp ? expect.stringMatching(expected) : expected,
    );
  });

  it("outside the networks of a LAN gets a warning that names them", () => {
    const having = (name: string, ...texts: string[]) =>
      deviceAt("a", { name, addresses: texts.map((text) => ({ address: ip(text), prefixLength: 24 })) });
    const world = worldWith({
      a: { hello: { devices: [having("lo", "192.0.2.1"), having("eth0", "10.0.0.1", "fd00::1")] } },
    });
    const warnings = (own: IpAddress, name: string) =>
      networkWarnings({ address: own, ...placeOf("a"), edge: { name, onHost: true } }, world);
    expect([warnings(address, "lan"), warnings(address, "routed"), warnings(ip("10.0.0.50"), "lan")]).toEqual([
      [expect.stringContaining("of a (10.0.0.0/24), so")],
      [],
      [],
    ]);
  });
});
