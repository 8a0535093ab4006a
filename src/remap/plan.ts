/**
 * Turns a request into a remap, or lists every reason to refuse it before anything has started.
 *
 * Preview and create use the same plan. A request without refusals in its preview can be created, unless the cluster
 * changes in between.
 */

import type { BatonError } from "../api/error.ts";
import type { RemapPolicy } from "../api/policy.ts";
import type { MtuVerdict } from "../api/remap.ts";
import type { Result } from "../api/result.ts";
import type { IpAddress, Prefix } from "../flow/address.ts";
import type { PortSelection } from "../flow/port.ts";
import {
  choosePrivate,
  type Inventory,
  type Place,
  type Reservation,
  unknownAddress,
  unknownInstance,
} from "../inventory/inventory.ts";
import { followsPerAddressMax, type LinkId } from "../node/state.ts";
import type { NodeHello } from "../node/status.ts";
import {
  type AddressRemaps,
  activeOwners,
  holderOf,
  movingAt,
  placementOf,
  predecessors,
  relayOf,
  remapsInForce,
  remapsOfPart,
} from "./address-remaps.ts";
import { type ChannelChoice, type ChosenChannel, chooseChannel, freeLinks } from "./channel.ts";
import { entryOf, keepsEntry, type Route } from "./entry.ts";
import { hasEnded } from "./phase.ts";
import { policyRefusals } from "./policy.ts";
import { noFlows, type OwnerLink, type RemapRecord, type RemapState } from "./record.ts";
import { portRefusals, relayRefusals } from "./steering-refusals.ts";
import type { World } from "./world.ts";

export interface RemapRequest {
  readonly address: IpAddress;
  readonly target: string;
  readonly policy: RemapPolicy;
  readonly requestedBy: string;
  readonly idempotencyKey: string;
}

/** What a plan needs to know of the addresses. */
export interface Holdings {
  /** The address with its remaps; undefined if it is not mapped. */
  addressRemaps(address: IpAddress): AddressRemaps | undefined;
  /** All remaps of the address that are remembered. */
  rememberedOf(address: IpAddress): readonly RemapState[];
  /** Private addresses of the instance that are taken. */
  reservedAt(instance: string): readonly Reservation[];
  /** Addresses that are mapped to the instance. */
  heldBy(instance: string): readonly IpAddress[];
  /** The remap that takes the instance offline now. */
  takesOffline(instance: string): RemapState | undefined;
  readonly usedLinks: ReadonlySet<LinkId>;
}

export interface PlanInput {
  readonly inventory: Inventory;
  readonly holdings: Holdings;
  readonly world: World;
  readonly fabric: readonly Prefix[];
  /** Recently used link ids, oldest first; they are avoided. */
  readonly recentLinks: readonly LinkId[];
}

export interface Plan {
  readonly source: string;
  /** The part of the address that moves, if the source keeps another one. */
  readonly moving?: PortSelection;
  readonly targetPrivate?: IpAddress;
  /** Channel for the source's own connections; absent if they are not followed or no channel is possible. */
  readonly channel?: ChosenChannel;
  /** MTU check of that channel; also present if the channel is refused because of it. */
  readonly mtu?: MtuVerdict;
  readonly refusals: readonly BatonError[];
  /** Consequences that the operator should know, but that are no reason to refuse. */
  readonly remarks: readonly string[];
  /** Present when there are no refusals. */
  readonly draft?: RemapDraft;
}

/** A remap without its id and start time. */
export type RemapDraft = Omit<RemapRecord, "id" | "phaseAtMs" | "owners"> & {
  readonly owners: readonly (Omit<OwnerLink, "remap"> & { readonly remap?: string })[];
};

export function planRemap(request: RemapRequest, input: PlanInput): Plan {
  const refusals: BatonError[] = [...policyRefusals(request.policy)];
  const { holdings } = input;
  const present = holdings.addressRemaps(request.address);
  if (present === undefined)
    return {
      source: "",
      refusals: [...refusals, refusalOf(unknownAddress(input.inventory, request.address))],
      remarks: [],
    };
  const remembered = holdings.rememberedOf(request.address);
  const remaps = remapsOfPart(present.split?.whole ?? present.base, remembered, request.policy.ports);
  const holder = holderOf(remaps);
  const { pending } = remaps;
  if (pending !== undefined)
    refusals.push({
      code: "REMAP_IN_PROGRESS",
      message: `remap ${pending.record.id} of ${request.address} is ${pending.record.phase.kind}: wait until it drains, or abort it`,
    });
  const target = input.inventory.nodes.get(request.target);
  if (target?.kind !== "agent")
    return {
      source: holder.instance,
      refusals: [...refusals, refusalOf(unknownInstance(input.inventory, request.target))],
      remarks: [],
    };
  const steered = request.policy.steer === "source";
  const relay = relayOf(present) ?? (steered ? holder : undefined);
  const what = `${request.policy.ports?.join(", ").concat(" of ") ?? ""}${request.address}`;
  if (holder.instance === request.target && (steered || relay === undefined))
    refusals.push({ code: "SOURCE_IS_TARGET", message: `${request.target} holds ${what} already` });
  refusals.push(
    ...relayRefusals(request, present, input.world),
    ...portRefusals(request, remaps, remembered, input.world),
    ...nodeRefusals(request, holder.instance, input),
  );
  const remarks = [...routeRemarks(request, remaps, relay), ...remarksOn(request, holder.instance, input)];
  const chosen = choosePrivate(target, request.address, holdings.reservedAt(request.target));
  if (!chosen.ok) return { source: holder.instance, refusals: [...refusals, chosen.error], remarks };
  const known = [holder.generation, ...remembered.map(({ record }) => record.generation)];
  const route = {
    ...request,
    targetPrivate: chosen.value,
    generation: known.reduce((a, b) => (a > b ? a : b)) + 1n,
    ...(relay && { relay: { instance: relay.instance, private: relay.private, generation: relay.generation } }),
  };
  return completePlan(route, remaps, { refusals, remarks }, input);
}

function completePlan(
  route: RemapRequest & Route,
  remaps: AddressRemaps,
  { refusals, remarks }: Pick<Plan, "refusals" | "remarks">,
  input: PlanInput,
): Plan {
  const holder = holderOf(remaps);
  const ownerPlan = planOwners(route, remaps, input);
  const channel = ownerPlan.channels.get(route.target) ?? ownerPlan.channels.get(holder.instance);
  const moving = movingAt(remaps, holder.instance);
  const plan = {
    ...(moving && { moving }),
    source: holder.instance,
    targetPrivate: route.targetPrivate,
    ...(channel && { channel }),
    ...(ownerPlan.mtu && { mtu: ownerPlan.mtu }),
    refusals: [...refusals, ...ownerPlan.refusals],
    remarks,
  };
  if (plan.refusals.length > 0) return plan;
  const draft: RemapDraft = {
    ...route,
    step: 0,
    source: holder.instance,
    sourcePrivate: holder.private,
    sourceGeneration: holder.generation,
    owners: ownerPlan.owners,
    phase: { kind: "preparing" },
    provenMtu: 0,
    flows: noFlows,
    traffic: [],
    counts: [],
  };
  return { ...plan, draft };
}

export function startRemap(draft: RemapDraft, id: string, nowMs: number): RemapRecord {
  const owners = draft.owners.map((owner) => ({ ...owner, remap: owner.remap ?? id }));
  return { ...draft, id, owners, step: 1, phaseAtMs: { preparing: nowMs } };
}

function nodeRefusals(request: RemapRequest, source: string, { world, holdings }: PlanInput): BatonError[] {
  const refusals: BatonError[] = [];
  const needed = request.policy.follow ? [request.target, source] : [request.target];
  for (const name of new Set(needed)) {
    if (world.agents.get(name)?.connected === true) continue;
    const hint = name === source ? "; use --no-follow to move the address without its connections" : "";
    refusals.push({ code: "INSTANCE_DOWN", message: `the agent of ${name} is not connected${hint}` });
  }
  refusals.push(...offlineRefusals(request, source, world), ...leavingRefusals(request, holdings));
  const gateways = [...world.gateways.values()];
  if (gateways.length === 0)
    refusals.push({ code: "GATEWAY_DOWN", message: "no gateway has ever connected: start one first" });
  for (const { name, connected } of gateways) {
    if (connected) continue;
    const message = `gateway ${name} is not connected, but may still forward traffic: restore its connection; only if its host is off, remove it with baton gateways rm ${name}`;
    refusals.push({ code: "GATEWAY_DOWN", message });
  }
  return refusals;
}

function offlineRefusals({ policy }: RemapRequest, source: string, world: World): BatonError[] {
  const hello = world.agents.get(source)?.hello;
  if (!policy.offlineSource || hello === undefined || hello.offlineHook === true) return [];
  const message = `the agent of ${source} has no command to take it offline: set offlineHook in its configuration, or omit --offline-source and take ${source} offline yourself`;
  return [{ code: "NO_OFFLINE_HOOK", message }];
}

/** An instance that is being taken offline can't become a target. */
function leavingRefusals({ target }: RemapRequest, holdings: Holdings): BatonError[] {
  const leaving = holdings.takesOffline(target);
  if (leaving === undefined) return [];
  return [{ code: "INSTANCE_DOWN", message: `${target} is being taken offline by remap ${leaving.record.id}` }];
}

/** Consequences that the operator should know before the remap starts. */
function remarksOn({ address, policy }: RemapRequest, source: string, input: PlanInput): string[] {
  const hello = input.world.agents.get(source)?.hello;
  const resets = !policy.follow || (policy.deadlineMs !== undefined && policy.onDeadline === "cut");
  const remarks = directRemarks(policy);
  if (resets && hello !== undefined && hello.resetsConnections !== true)
    remarks.push(
      `the kernel of ${source} can't reset connections: connections that are cut are reset at their next packet instead`,
    );
  if (!policy.offlineSource) return remarks;
  const others = input.holdings.heldBy(source).filter((held) => held !== address);
  if (others.length > 0)
    remarks.push(`${source} also holds ${others.join(", ")}: it is taken offline only after they have moved`);
  const shards = input.world.agents.get(source)?.status.hosting?.shards.length ?? 0;
  if (shards > 0)
    remarks.push(
      `${source} hosts ${shards} shards of the flow table: it is taken offline only after other trackers have taken them over`,
    );
  return remarks;
}

/** Says which instances the address depends on afterwards, if that is not the target alone. */
function routeRemarks(
  { address, target, policy }: RemapRequest,
  remaps: AddressRemaps,
  relay: Place | undefined,
): string[] {
  if (relay === undefined) {
    const staying = policy.ports === undefined ? (placementOf(remaps).ports ?? []) : [];
    return staying.map(({ port, instance }) => `${port} has a mapping of its own, and stays at ${instance}`);
  }
  if (relay.instance === target) return [];
  return policy.steer === "source"
    ? [`${relay.instance} relays all packets of ${address}, also after the remap: keep it running`]
    : [`the gateways stop sending ${address} to its relay ${relay.instance}; --steer source leaves them as they are`];
}

/** Consequences of direct return for the target. */
function directRemarks(policy: RemapPolicy): string[] {
  if (!policy.follow || policy.returnPath !== "direct" || policy.unknown !== "reset") return [];
  return ["the target sees no replies of old connections, so a connection that the trackers don't know is reset"];
}

interface OwnerPlan {
  readonly owners: RemapDraft["owners"];
  readonly channels: ReadonlyMap<string, ChosenChannel>;
  /** MTU check of the source's own channel. */
  readonly mtu?: MtuVerdict;
  readonly refusals: readonly BatonError[];
}

function planOwners(request: RemapRequest & Route, remaps: AddressRemaps, input: PlanInput): OwnerPlan {
  const entry = entryOf(request);
  const holder = holderOf(remaps);
  const former = predecessors(remaps, holder.instance, request.target).map(({ record }) => record);
  const owners = [
    ...(request.policy.follow ? [{ owner: holder.instance, ownerPrivate: holder.private }] : []),
    ...former.map(({ id, source, sourcePrivate }) => ({ owner: source, ownerPrivate: sourcePrivate, remap: id })),
    { owner: request.target, ownerPrivate: request.targetPrivate },
  ].filter(({ owner }) => owner !== entry.instance);
  const [current] = remapsInForce(remaps);
  const existing = current === undefined ? [] : activeOwners(remaps, current);
  if (owners.length > followsPerAddressMax) {
    const message = `${entry.instance} would have to follow connections of ${owners.length} instances, but the limit is ${followsPerAddressMax}: wait until a drain of ${request.address} ends, or cut one`;
    return { owners: [], channels: new Map(), refusals: [{ code: "LIMIT_EXCEEDED", message }] };
  }
  const links = freeLinks(owners.length, input.holdings.usedLinks, input.recentLinks);
  const refusals: BatonError[] = [];
  const channels = new Map<string, ChosenChannel>();
  let mtu: MtuVerdict | undefined;
  const planned = owners.flatMap((owner, index) => {
    const kept = existing.find((link) => link.owner === owner.owner);
    if (kept !== undefined && keepsEntry(request)) {
      const { remap: _earlier, ...channel } = kept;
      channels.set(owner.owner, channel);
      return [{ ...channel, ...owner, loadAtLeast: [] }];
    }
    const link = links[index];
    if (link === undefined) {
      refusals.push({ code: "LIMIT_EXCEEDED", message: "all 1023 channels are in use: wait until a drain ends" });
      return [];
    }
    const choice = channelTo(owner, request, entry, input);
    if (owner.owner === holder.instance || owner.owner === request.target) mtu = choice.mtu;
    if (!choice.ok) {
      refusals.push(choice.error);
      return [];
    }
    channels.set(owner.owner, choice.channel);
    return [{ ...owner, ...choice.channel, link, loadAtLeast: [] }];
  });
  return { owners: planned, channels, refusals, ...(mtu && { mtu }) };
}

function channelTo(
  owner: { readonly owner: string; readonly ownerPrivate: IpAddress },
  request: RemapRequest,
  { instance: entry, private: targetPrivate }: Place,
  { world, fabric, holdings }: PlanInput,
): ChannelChoice {
  const ownerHello = world.agents.get(owner.owner)?.hello;
  const targetHello = world.agents.get(entry)?.hello;
  if (ownerHello === undefined || targetHello === undefined) {
    const name = ownerHello === undefined ? owner.owner : entry;
    const message = `the agent of ${name} is not connected, so no channel to it can be chosen`;
    return { ok: false, error: { code: "INSTANCE_DOWN", message } };
  }
  const gateways = [...world.gateways.values()].flatMap(({ hello }): NodeHello[] => (hello ? [hello] : []));
  const ends = [
    { hello: ownerHello, private: owner.ownerPrivate },
    { hello: targetHello, private: targetPrivate },
  ] as const;
  if (!haveIpip(owner.ownerPrivate, targetPrivate, holdings.rememberedOf(request.address)))
    return chooseChannel(request.policy.channel, ...ends, gateways, fabric);
  if (request.policy.channel === "ipip") {
    const message = `an ipip channel between ${owner.ownerPrivate} and ${targetPrivate} is in use, and a kernel supports only one: use --channel gre`;
    return { ok: false, error: { code: "CHANNEL_UNAVAILABLE", message } };
  }
  const [ownerEnd, targetEnd] = ends;
  const withoutIpip = { ...ownerHello, channels: ownerHello.channels.filter((kind) => kind !== "ipip") };
  return chooseChannel(request.policy.channel, { ...ownerEnd, hello: withoutIpip }, targetEnd, gateways, fabric);
}

/** Whether an ipip channel between these addresses exists, in either direction. */
function haveIpip(one: IpAddress, other: IpAddress, remembered: readonly RemapState[]): boolean {
  return remembered.some(
    ({ record }) =>
      !hasEnded(record) &&
      record.owners.some(({ kind, ownerPrivate }) => {
        const ends = [ownerPrivate, entryOf(record).private];
        return kind === "ipip" && ends.includes(one) && ends.includes(other);
      }),
  );
}

function refusalOf(outcome: Result<never>): BatonError {
  if (outcome.ok) throw new TypeError("expected a refusal");
  return outcome.error;
}
