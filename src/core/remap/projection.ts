/**
 * Computes the complete desired state of an agent from the address table, the remaps and the configuration.
 *
 * The functions are pure: the same input gives the same state, whatever happened before. A restart of the coordinator,
 * a repeated message and an abort are therefore harmless. A remap that is aborted before its flip contributes nothing,
 * so the nodes get exactly their previous state again.
 */

import type { ReturnPath } from "../api/policy.ts";
import type { IpAddress, Prefix } from "../flow/address.ts";
import type { ClientWatch } from "../node/clients.ts";
import { entryWith } from "../node/entries.ts";
import { compareText } from "../node/gateway-change.ts";
import type { SegmentRequest } from "../node/segment.ts";
import type {
  AgentAddress,
  AgentState,
  BarrierRequest,
  CheckRequest,
  Follow,
  Link,
  OrphanRequest,
  ProofRequest,
} from "../node/state.ts";
import { hasSwitched } from "../node/state.ts";
import {
  type AddressRemaps,
  activeOwners,
  drainingOwners,
  holderOf,
  movingAt,
  remapsInForce,
} from "./address-remaps.ts";
import { withBypasses } from "./bypass.ts";
import { checkRequests } from "./checks.ts";
import { baselineWatches, clientWatches } from "./clients.ts";
import { isCutGradually } from "./cuts.ts";
import type { AgentOrders } from "./edge.ts";
import { edgeOfAddress } from "./edges/edges.ts";
import { entryOf } from "./entry.ts";
import { orphanRequests } from "./orphans.ts";
import { hasReached, isSourceLost } from "./phase.ts";
import {
  loadId,
  type OwnerLink,
  type RemapRecord,
  type RemapState,
  snapshotBarrierId,
  switchBarrierId,
} from "./record.ts";
import { returnPathOf } from "./return-path.ts";
import { roleOf, stayingRole } from "./roles.ts";
import { segmentRequests } from "./segment-proof.ts";
import { shareAt } from "./share.ts";

export interface ProjectionConfig {
  readonly fabric: readonly Prefix[];
  readonly publicPrefixes: readonly Prefix[];
  readonly probeSource: IpAddress;
}

/** What one address contributes to the state of an agent. */
interface AgentPart extends AgentOrders {
  readonly name: string;
  readonly barriers: readonly BarrierRequest[];
  readonly offline: readonly string[];
  readonly vacates: boolean;
  readonly checks: readonly CheckRequest[];
  readonly orphans: readonly OrphanRequest[];
  readonly watches: readonly ClientWatch[];
  readonly baselines: readonly ClientWatch[];
  readonly segments: readonly SegmentRequest[];
}

/** The parts that were computed for each address. Its remaps are immutable, and concern few agents. */
const agentParts = new WeakMap<AddressRemaps, readonly AgentPart[]>();
/** Shared by the many addresses that have neither remaps nor buckets. */
const noOrders = {
  links: [],
  barriers: [],
  offline: [],
  discards: [],
  proofs: [],
  checks: [],
  orphans: [],
  watches: [],
  baselines: [],
  segments: [],
  vacates: false,
} as const;

/** `known` has one entry for each address; their order does not affect the result. */
export function projectAgent(name: string, known: readonly AddressRemaps[], config: ProjectionConfig): AgentState {
  const addresses: AgentAddress[] = [];
  const links = new Map<number, Link>();
  const barriers: BarrierRequest[] = [];
  const offlines: string[] = [];
  const left: IpAddress[] = [];
  const proofs: ProofRequest[] = [];
  const checks: CheckRequest[] = [];
  const orphans: OrphanRequest[] = [];
  const watches: ClientWatch[] = [];
  const baselines: ClientWatch[] = [];
  const segments: SegmentRequest[] = [];
  let vacates = false;
  for (const remaps of known) {
    const part = agentPart(name, remaps);
    if (part.address !== undefined) addresses.push(part.address);
    for (const link of part.links) links.set(link.id, link);
    for (const barrier of part.barriers) barriers.push(barrier);
    for (const id of part.offline) offlines.push(id);
    for (const own of part.discards) left.push(own);
    for (const proof of part.proofs) proofs.push(proof);
    checks.push(...part.checks);
    orphans.push(...part.orphans);
    for (const watch of part.watches) watches.push(watch);
    for (const watch of part.baselines) baselines.push(watch);
    for (const request of part.segments) segments.push(request);
    vacates ||= part.vacates;
  }
  addresses.sort((a, b) => compareText(a.address, b.address));
  barriers.sort((a, b) => compareText(a.id, b.id));
  const { fabric, probeSource } = config;
  const [offline] = offlines.sort(compareText);
  const discards = left.filter((own) => !entryWith(addresses, "private", own)).sort(compareText);
  const departure = { ...(offline !== undefined && { offline }), ...(vacates && { vacate: true as const }) };
  proofs.sort((a, b) => compareText(a.id, b.id));
  const orders = {
    barriers,
    ...departure,
    ...(discards.length > 0 && { discards }),
    ...(proofs.length > 0 && { proofs }),
    ...(checks.length > 0 && { checks: checks.sort((a, b) => compareText(a.address, b.address)) }),
    ...(orphans.length > 0 && { orphans: orphans.sort((a, b) => compareText(a.id, b.id)) }),
    ...(watches.length > 0 && { clientWatches: watches.sort((a, b) => compareText(a.address, b.address)) }),
    ...(baselines.length > 0 && { baselineWatches: baselines.sort((a, b) => compareText(a.address, b.address)) }),
    ...(segments.length > 0 && { segments: segments.sort((a, b) => compareText(a.id, b.id)) }),
  };
  return { fabric, probeSource, addresses, links: [...links.values()].sort((a, b) => a.id - b.id), ...orders };
}

/** `offered`: the instance's private addresses, if somebody else may map a public address to one of them. */
export function withSpares(state: AgentState, offered: readonly IpAddress[] = []): AgentState {
  const spares = offered.filter((own) => !entryWith(state.addresses, "private", own));
  return spares.length === 0 ? state : { ...state, spares };
}

function agentPart(name: string, remaps: AddressRemaps): AgentPart {
  const others = agentParts.get(remaps) ?? [];
  const known = others.find((part) => part.name === name);
  if (known !== undefined) return known;
  const isQuiet = remaps.flipped.length === 0 && remaps.pending === undefined && remaps.layout === undefined;
  const plain = { name, address: agentAddress(name, remaps), ...(isQuiet ? noOrders : ordersOf(name, remaps)) };
  const part = { ...plain, ...edgeOfAddress(remaps).atAgent(name, remaps, plain) };
  agentParts.set(remaps, [...others, part]);
  return part;
}

function ordersOf(name: string, remaps: AddressRemaps): Omit<AgentPart, "name" | "address"> {
  return {
    links: agentLinks(name, remaps),
    barriers: [...agentBarriers(name, remaps), ...layoutBarriers(name, remaps)],
    offline: offlineOrder(name, remaps),
    discards: discardsOf(name, remaps),
    proofs: [],
    vacates: isToVacate(name, remaps),
    checks: checkRequests(name, remaps),
    orphans: orphanRequests(name, remaps),
    watches: clientWatches(name, remaps),
    baselines: baselineWatches(name, remaps),
    segments: segmentRequests(name, remaps),
  };
}

/**
 * Private addresses whose remaining connections the agent must reset: after a release, and on a source that was
 * declared lost and has come back. Empty while the instance has a role for the address.
 */
function discardsOf(name: string, remaps: AddressRemaps): IpAddress[] {
  if (roleOf(name, remaps) !== undefined) return [];
  const left = remaps.flipped.filter(
    ({ record }) => record.source === name && (isReleased(record) || isSourceLost(record)),
  );
  return [...new Set(left.map(({ record }) => record.sourcePrivate))];
}

function isReleased({ phase }: RemapRecord): boolean {
  return phase.kind === "finalizing" && phase.released === true;
}

/** Id of the remap that is taking this instance offline, if there is one. */
function offlineOrder(name: string, remaps: AddressRemaps): string[] {
  return remaps.flipped.flatMap(({ record: { id, source, phase } }) =>
    source === name && phase.kind === "finalizing" && phase.offline === true ? [id] : [],
  );
}

/** An instance that is taken offline hands over its shards first, and gets no new ones until its remap has ended. */
function isToVacate(name: string, remaps: AddressRemaps): boolean {
  return remaps.flipped.some(
    ({ record }) =>
      record.source === name &&
      record.policy.offlineSource &&
      record.phase.kind === "finalizing" &&
      !isSourceLost(record),
  );
}

function agentAddress(name: string, remaps: AddressRemaps): AgentAddress | undefined {
  const role = roleOf(name, remaps) ?? stayingRole(name, remaps);
  if (role === undefined) return undefined;
  const { state, link } = role.drained ?? {};
  const cut = state !== undefined && isCut(remaps, state, name, link);
  const address: AgentAddress = {
    address: remaps.base.address,
    private: role.private,
    generation: role.generation,
    egress: role.egress,
    holdOpens: role.holdOpens,
    follows: followsOf(name, remaps),
    watchDrain: role.drained !== undefined,
    cut,
    ...(remaps.layout !== undefined && { layout: remaps.layout }),
    ...shareAt(name, remaps),
    ...(link !== undefined && cutsOf(name, remaps, link)),
    ...(link !== undefined && hasSwitched(role.egress) && { keptBy: link.remap }),
  };
  return withinPart(withBypasses(address, remaps), name, remaps);
}

/** Limits a role to the part that moves. Only the instance with the rest of the address gets answers to what it opens. */
function withinPart(address: AgentAddress, name: string, remaps: AddressRemaps): AgentAddress {
  if (remaps.split === undefined) return address;
  const { whole, ports } = remaps.split;
  const holdOpens = ports === undefined ? address.holdOpens : name !== whole.instance;
  const isSteady = address.egress.kind === "normal" && address.follows.length === 0 && !address.watchDrain;
  const moving = isSteady ? undefined : movingAt(remaps, name);
  return { ...address, holdOpens, ...(moving && { moving }) };
}

/** The instance holds the address, is about to hold it, or owns flows of it. */
export function hasPart(name: string, remaps: AddressRemaps): boolean {
  return (roleOf(name, remaps) ?? stayingRole(name, remaps)) !== undefined;
}

export const layoutBarrierId = (address: IpAddress, generation: number): string => `layout.${address}.${generation}`;

/**
 * While the bucket layout changes, every instance that owns flows of the address, or may soon own some, has to publish
 * all of them to the shards of the new layout.
 */
function layoutBarriers(name: string, remaps: AddressRemaps): BarrierRequest[] {
  const { layout, base } = remaps;
  if (layout?.before === undefined || !hasPart(name, remaps)) return [];
  return [{ id: layoutBarrierId(base.address, layout.generation), address: base.address, snapshot: true }];
}

function isCut(
  remaps: AddressRemaps,
  state: RemapState,
  name: string,
  link: Pick<OwnerLink, "remap"> | undefined,
): boolean {
  if (link === undefined) return hasReached(state.record.phase, "return");
  if (holderOf(remaps).instance === name) return false;
  const drains = remaps.flipped.find(({ record }) => record.id === link.remap);
  return drains?.record.phase.kind === "draining" && drains.record.phase.cut;
}

/** The orders of the remap that drains this owner. They end when the address returns to it. */
function cutsOf(name: string, remaps: AddressRemaps, link: Pick<OwnerLink, "remap">): Partial<AgentAddress> {
  const record = remaps.flipped.find((state) => state.record.id === link.remap)?.record;
  if (record?.phase.kind !== "draining" || record.phase.cut || holderOf(remaps).instance === name) return {};
  const { cuts, policy } = record;
  return { ...(cuts && { cuts }), ...(policy.closeIdleMs !== undefined && { closeIdleMs: policy.closeIdleMs }) };
}

function followsOf(name: string, remaps: AddressRemaps): Follow[] {
  const follows = new Map<string, Follow>();
  let newest: RemapState | undefined;
  const add = (state: RemapState, settled: boolean) => {
    if (entryOf(state.record).instance !== name) return;
    newest ??= state;
    // A relay sends nothing to the target before the flip.
    for (const owner of state === remaps.pending ? drainingOwners(remaps, state) : activeOwners(remaps, state)) {
      const held = state === newest && owner.owner === state.record.source;
      if (!follows.has(owner.owner)) follows.set(owner.owner, followOf(state, owner, settled, held));
    }
  };
  if (remaps.pending?.record.phase.kind === "arming") add(remaps.pending, false);
  for (const state of remapsInForce(remaps)) add(state, hasReached(state.record.phase, "settle"));
  return [...follows.values()].sort((a, b) => a.link - b.link);
}

function followOf({ record }: RemapState, owner: OwnerLink, settled: boolean, heldBefore: boolean): Follow {
  const { clientAffinityMs } = record.policy;
  return {
    owner: owner.owner,
    ownerPrivate: owner.ownerPrivate,
    link: owner.link,
    unknown: record.policy.unknown,
    settled,
    loadId: loadId(record.id, owner.owner),
    loadAtLeast: owner.loadAtLeast,
    ...(heldBefore && { heldBefore }),
    // Affinity would bring the clients of a gradual cut back to the source.
    ...(clientAffinityMs !== undefined && !isCutGradually(record) && { clientAffinityMs }),
  };
}

function agentLinks(name: string, remaps: AddressRemaps): Link[] {
  // Remaps with the same entry share links. The last one counts, which is that of the newest remap in force.
  const states = [...(remaps.pending ? [remaps.pending] : []), ...[...remapsInForce(remaps)].reverse()];
  return states.flatMap((state) =>
    activeOwners(remaps, state).flatMap((owner) => linkEnd(name, state, owner, returnPathOf(remaps, state, owner))),
  );
}

function linkEnd(name: string, { record }: RemapState, owner: OwnerLink, returnPath: ReturnPath): Link[] {
  const udp = record.policy.udp;
  const entry = entryOf(record);
  const common = {
    id: owner.link,
    kind: owner.kind,
    mtu: owner.packetSize,
    returnPath,
    ...(udp !== undefined && { udp }),
  };
  const atOwner = {
    peer: entry.instance,
    localPrivate: owner.ownerPrivate,
    peerPrivate: entry.private,
    peerLinkAddress: owner.targetLinkAddress,
    ...(owner.targetKey !== undefined && { peerKey: owner.targetKey }),
    ...(owner.targetEndpoint !== undefined && { peerEndpoint: owner.targetEndpoint }),
    ownerEnd: true,
  };
  const atTarget = {
    peer: owner.owner,
    localPrivate: entry.private,
    peerPrivate: owner.ownerPrivate,
    peerLinkAddress: owner.ownerLinkAddress,
    ...(owner.ownerKey !== undefined && { peerKey: owner.ownerKey }),
    ...(owner.ownerEndpoint !== undefined && { peerEndpoint: owner.ownerEndpoint }),
    ownerEnd: false,
  };
  if (owner.owner === name) return [{ ...common, ...atOwner }];
  return entry.instance === name ? [{ ...common, ...atTarget }] : [];
}

function agentBarriers(name: string, remaps: AddressRemaps): BarrierRequest[] {
  const { address } = remaps.base;
  const barriers: BarrierRequest[] = [];
  const pending = remaps.pending;
  if (pending?.record.phase.kind === "preparing" && ownsIn(name, remaps, pending))
    barriers.push({ id: snapshotBarrierId(pending.record.id), address, snapshot: true });
  for (const state of remapsInForce(remaps)) {
    const { id, phase } = state.record;
    const asked = phase.kind === "switching" && phase.stage === "barrier";
    if (asked && ownsIn(name, remaps, state)) barriers.push({ id: switchBarrierId(id), address, snapshot: false });
  }
  return barriers;
}

function ownsIn(name: string, remaps: AddressRemaps, state: RemapState): boolean {
  return drainingOwners(remaps, state).some(({ owner }) => owner === name);
}
