/** Records and reports for tests of single decisions. The instances are a, b and c, and a has held the address first. */

import { defaultPolicy, type RemapPolicy } from "../../../../src/core/api/policy.ts";
import type { IpAddress } from "../../../../src/core/flow/address.ts";
import type { AgentAddress, AgentState, GatewayState } from "../../../../src/core/node/state.ts";
import {
  type CheckReport,
  type Device,
  type DrainReport,
  emptyStatus,
  type LinkReport,
  type NodeHello,
  type NodeStatus,
  nodeFeatures,
} from "../../../../src/core/node/status.ts";
import { type AddressRemaps, addressRemapsOf, laterOf } from "../../../../src/core/remap/address-remaps.ts";
import {
  noFlows,
  type OwnerLink,
  type PhaseState,
  type RemapLive,
  type RemapRecord,
  type RemapState,
  takeUp,
} from "../../../../src/core/remap/record.ts";
import { amend, type Context } from "../../../../src/core/remap/transition.ts";
import type { View } from "../../../../src/core/remap/waits.ts";
import type { World } from "../../../../src/core/remap/world.ts";
import { ip } from "../../../support/flows.ts";

export const address = ip("203.0.113.10");
export const otherAddress = ip("203.0.113.11");
export const nowMs = 1_000_000;
export const lan = { name: "lan", onHost: true } as const;
export const unattended = { failover: { reason: "silent", unattended: true } } as const;
export const offline = { connected: false } as const;

export const privateOf = (name: string): IpAddress => ip(`10.0.0.${" abc".indexOf(name)}`);
export const placeOf = (instance: string) => ({ instance, private: privateOf(instance), generation: 1n });

export function ownerOf(owner: string, more: Partial<OwnerLink> = {}): OwnerLink {
  const ends = { ownerPrivate: privateOf(owner), ownerLinkAddress: owner, targetLinkAddress: "target" };
  return {
    remap: "r2",
    owner,
    ...ends,
    link: " abc".indexOf(owner),
    kind: "direct",
    packetSize: 1_400,
    mtu: 1_500,
    loadAtLeast: [],
    ...more,
  };
}

const phases = {
  preparing: { kind: "preparing" },
  arming: { kind: "arming" },
  flip: { kind: "switching", stage: "flip" },
  return: { kind: "switching", stage: "return" },
  barrier: { kind: "switching", stage: "barrier" },
  settle: { kind: "switching", stage: "settle" },
  retire: { kind: "switching", stage: "retire" },
  draining: { kind: "draining", cut: false },
  cutting: { kind: "draining", cut: true },
  retiring: { kind: "draining", cut: false, retiring: true },
  finalizing: { kind: "finalizing", outcome: "completed" },
  lost: { kind: "finalizing", outcome: "source-lost" },
  offline: { kind: "finalizing", outcome: "completed", offline: true },
  completed: { kind: "completed", outcome: "completed" },
  aborting: { kind: "aborting", why: { code: "NODE_FAILED", message: "broken" } },
} as const satisfies Record<string, PhaseState>;
export type Phase = keyof typeof phases;

export interface Fields extends Partial<Omit<RemapRecord, "policy">> {
  readonly policy?: Partial<RemapPolicy>;
  readonly live?: Partial<RemapLive>;
}

/** By default the remap r2, from a to b through channel 1. */
export function remapIn(phase: Phase, { policy, live, ...fields }: Fields = {}): RemapState {
  const { source = "a", target = "b", generation = 2n } = fields;
  const id = `r${generation}`;
  const ends = { source, sourcePrivate: privateOf(source), target, targetPrivate: privateOf(target) };
  const figures = { provenMtu: 0, flows: noFlows, traffic: [], counts: [] };
  const record: RemapRecord = {
    id,
    step: 1,
    idempotencyKey: id,
    requestedBy: "test",
    address,
    ...ends,
    ...figures,
    generation,
    sourceGeneration: generation - 1n,
    policy: { ...defaultPolicy, lingerMs: 2_000, ...policy },
    owners: policy?.follow === false ? [] : [ownerOf(source, { remap: id })],
    phase: phases[phase],
    phaseAtMs: {},
    ...fields,
  };
  return amend(takeUp(record, false), live ?? {});
}

/** The remap r3, which takes the address from b. */
export const nextTo = (target: string, phase: Phase, fields: Fields = {}): RemapState =>
  remapIn(phase, { source: "b", target, generation: 3n, ...fields });

export interface Node extends Partial<Omit<NodeStatus, "applied">> {
  readonly connected?: boolean;
  /** Null: the leader has not got it. */
  readonly hello?: Partial<NodeHello> | null;
  readonly applied?: Partial<AgentState & GatewayState> | null;
}

/** Null: the node was removed. Gateways exist only if they are named. */
export type Nodes = Partial<Record<"a" | "b" | "c" | "gw1" | "gw2", Node | null>>;

export function deviceAt(name: string, more: Partial<Device> = {}): Device {
  return {
    name: "eth0",
    linkAddress: name,
    mtu: 1_500,
    addresses: [{ address: privateOf(name), prefixLength: 24 }],
    ...more,
  };
}

export function helloOf(name: string, more: Partial<NodeHello> = {}): NodeHello {
  const host =
    name.length === 1
      ? { devices: [deviceAt(name)], privateAddresses: [privateOf(name)] }
      : { devices: [], privateAddresses: [] };
  return {
    name,
    kind: "agent",
    boot: "first",
    version: "1",
    ...host,
    channels: ["vxlan", "gre", "ipip"],
    publicMtu: 1_400,
    features: nodeFeatures,
    ...more,
  };
}

const emptyState = {
  fabric: [],
  publicPrefixes: [],
  probeSource: ip("192.0.2.1"),
  addresses: [],
  links: [],
  barriers: [],
  mappings: [],
  accepts: [],
  proofs: [],
};

export function worldWith({ a = {}, b = {}, c = {}, gw1 = null, gw2 = null }: Nodes = {}): World {
  const factsOf = (name: string, { connected = true, hello = {}, applied = {}, faults = [], ...status }: Node) => ({
    name,
    connected,
    faults,
    status: { ...emptyStatus, ...status },
    ...(hello && { hello: helloOf(name, hello) }),
    ...(applied && { applied: { ...emptyState, ...applied } }),
  });
  const mapOf = (nodes: Nodes) =>
    new Map(Object.entries(nodes).flatMap(([name, node]) => (node ? [[name, factsOf(name, node)] as const] : [])));
  return { agents: mapOf({ a, b, c }), gateways: mapOf({ gw1, gw2 }) };
}

export function remapsOf(...states: readonly RemapState[]): AddressRemaps {
  const edge = states[0]?.record.edge;
  return addressRemapsOf({ address, ...placeOf("a"), ...(edge && { edge }) }, states);
}

export interface Around extends Nodes, Pick<View, "companions" | "ownChecks"> {
  /** Another remap of the address. */
  readonly other?: RemapState;
  readonly nodesArriving?: boolean;
}

export function contextOf(
  state: RemapState,
  { other, nodesArriving = false, companions = [], ownChecks = [], ...nodes }: Around = {},
): Context {
  const remaps = remapsOf(state, ...(other ? [other] : []));
  return {
    view: { world: worldWith(nodes), remaps, later: laterOf(remaps, state), companions, ownChecks },
    now: { wallMs: nowMs, monotonicMs: nowMs },
    bounds: { preparingMs: 10_000, armingMs: 10_000, sourceLostMs: 60_000, failoverLostMs: 20_000 },
    nodesArriving,
  };
}

export function entryWith(more: Partial<AgentAddress> = {}): AgentAddress {
  return {
    address,
    private: address,
    generation: 1n,
    egress: { kind: "normal" },
    holdOpens: false,
    follows: [],
    watchDrain: false,
    cut: false,
    ...more,
  };
}

export const applying = (more: Partial<AgentAddress> = {}): Node => ({ applied: { addresses: [entryWith(more)] } });

/** The reports before the last one concern other drains. */
export function drainWith(open: number, more: Partial<DrainReport> = {}): Node {
  const own = { address, generation: 1n, open, atSwitch: 5, opened: 0, cut: 0, ...more };
  const wrong = { ...own, open: 99, opened: 99 };
  return { drains: [{ ...wrong, address: otherAddress }, { ...wrong, generation: 9n }, own] };
}

export function linkWith(more: Partial<LinkReport> = {}): Node {
  const packets = { followedPackets: 0n, returnedPackets: 0n, unknownPackets: 0n, refusedPackets: 0n };
  return {
    links: [
      {
        id: 1,
        ...packets,
        followedBytes: 0n,
        returnedBytes: 0n,
        superseded: 0n,
        probesSent: 0n,
        probesAnswered: 0n,
        ...more,
      },
    ],
  };
}

/** The result of tcp:80. Other checks and addresses have the opposite one. */
export function checked(passing: boolean, more: Partial<CheckReport> = {}): Node {
  const own = { address, check: "tcp:80", passing, message: passing ? "open" : "refused", ...more };
  const wrong = { ...own, passing: !passing };
  return { checks: [{ ...wrong, address: otherAddress }, { ...wrong, check: "tcp:81" }, own] };
}
