/**
 * Turns a request into a remap, or lists every reason to refuse it before anything has started.
 *
 * Preview and create use the same plan. A request without refusals in its preview can be created, unless the cluster
 * changes in between.
 */

import type { AddressEdge } from "../api/edge.ts";
import type { DetailedError } from "../api/error.ts";
import type { RemapPolicy } from "../api/policy.ts";
import type { MtuVerdict } from "../api/remap.ts";
import type { IpAddress, Prefix } from "../flow/address.ts";
import type { Port, PortSelection } from "../flow/port.ts";
import type { PortRange } from "../flow/port-range.ts";
import { choosePrivate, type Inventory, type NodeRecord } from "../inventory/inventory.ts";
import type { LinkId } from "../node/state.ts";
import { moveObstacle } from "../reach/moves.ts";
import { holderOf, movingAt, remapsOfPart } from "./address-remaps.ts";
import type { ChosenChannel } from "./channel.ts";
import { directRoutingRefusals, withReturnPath } from "./direct-routing.ts";
import { chooseEdge } from "./edges/edges.ts";
import { occupiedRemark, otherPublicAt, vacantFirst } from "./edges/survey.ts";
import { type PlannedOwner, planOwners, type Route } from "./owner-plan.ts";
import type { Holdings } from "./proposal.ts";
import { type Failover, noFlows, type RemapRecord } from "./record.ts";
import { refusalsOf, requestRefusals } from "./refusals.ts";
import { remarksOf, untrackedPortsOf } from "./remarks.ts";
import { portsServedByHolder } from "./serving.ts";
import { firstShare } from "./share.ts";
import type { World } from "./world.ts";

export interface RemapRequest {
  readonly address: IpAddress;
  readonly target: string;
  readonly policy: RemapPolicy;
  readonly requestedBy: string;
  readonly idempotencyKey: string;
  /** Somebody else has moved the address to this private address of the target. */
  readonly adopted?: IpAddress;
  readonly failover?: Failover;
  readonly takenOverAtMs?: number;
  readonly needsServersExcept?: readonly PortRange[];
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
  readonly sourcePrivate?: IpAddress;
  /** The part of the address that moves, if the source keeps another one. */
  readonly moving?: PortSelection;
  readonly targetPrivate?: IpAddress;
  /** Channel for the source's own connections; absent if they are not followed or no channel is possible. */
  readonly channel?: ChosenChannel;
  /** MTU check of that channel; also present if the channel is refused because of it. */
  readonly mtu?: MtuVerdict;
  readonly refusals: readonly DetailedError[];
  /** Consequences that the operator should know, but that are no reason to refuse. */
  readonly remarks: readonly string[];
  /** A broken path because of which the remap would probably abort. It is no refusal, because it may be repaired by then. */
  readonly obstacle?: { readonly text: string; readonly next: string };
  /** Moving ports at which the source's agent can't see flows; absent if there are none. */
  readonly untrackedPorts?: readonly Port[];
  /** As in the record. */
  readonly edge?: AddressEdge;
  readonly servedPorts?: readonly Port[];
  /** Present when there are no refusals. */
  readonly draft?: RemapDraft;
}

/** A remap without its id and start time. */
export type RemapDraft = Omit<RemapRecord, "id" | "phaseAtMs" | "owners"> & {
  readonly owners: readonly PlannedOwner[];
};

export function planRemap(request: RemapRequest, input: PlanInput): Plan {
  const { address, target } = request;
  const { inventory, holdings, world } = input;
  const present = holdings.addressRemaps(address);
  const remaps =
    present && remapsOfPart(present.split?.whole ?? present.base, holdings.rememberedOf(address), request.policy.ports);
  const source = remaps === undefined ? "" : holderOf(remaps).instance;
  const first = requestRefusals(request, remaps, inventory);
  const node = inventory.nodes.get(target);
  if (remaps === undefined || node?.kind !== "agent") return { source, refusals: first, remarks: [] };
  const { edge, relay } = chooseEdge(request.policy, target, remaps);
  const policy = withReturnPath({ policy: request.policy, remaps, world }, edge);
  const entry = edge.entry === "same" ? (relay?.instance ?? source) : target;
  const proposal = {
    address,
    source,
    target,
    policy,
    remaps,
    relay,
    entry,
    world,
    holdings,
    failover: request.failover,
  };
  const refusals = [...first, ...refusalsOf(proposal, edge)];
  const remarks = [...remarksOf(proposal, edge), ...(inventory.cordoned.has(target) ? [`${target} is cordoned`] : [])];
  const isOnHost = remaps.base.edge?.onHost === true;
  const survey = holdings.surveyAt(isOnHost ? undefined : remaps.base.edge?.name);
  const offered = presentFirst(vacantFirst(node, survey, inventory), world);
  const chosen = choosePrivate(offered, address, isOnHost ? [] : holdings.reservedAt(target), request.adopted);
  if (!chosen.ok) return { source, refusals: [...refusals, chosen.error], remarks };
  if (otherPublicAt(chosen.value, survey, inventory) !== undefined)
    remarks.push(occupiedRemark(target, chosen.value, survey));
  const limits = { clientMtu: edge.clientMtu(world, input.fabric), needsTunnel: edge.needsTunnel };
  const route = { ...proposal, targetPrivate: chosen.value, limits };
  const { owners, channels, mtu, refusals: ofChannels } = planOwners(route, input.recentLinks);
  const channel = channels.get(target) ?? channels.get(source);
  const moving = movingAt(remaps, source);
  const untrackedPorts = untrackedPortsOf(proposal);
  const servedPorts = portsServedByHolder(remaps, world, policy.ports);
  const served = servedPorts.length > 0 && { servedPorts };
  const obstacle = policy.follow ? moveObstacle(world.reach, request) : undefined;
  const warned = obstacle && { warnings: [obstacle.text] };
  const plan = {
    ...served,
    ...(obstacle && { obstacle }),
    ...(remaps.base.edge && { edge: remaps.base.edge }),
    ...(untrackedPorts.length > 0 && { untrackedPorts }),
    ...(moving && { moving }),
    source,
    sourcePrivate: holderOf(remaps).private,
    targetPrivate: chosen.value,
    ...(channel && { channel }),
    ...(mtu && { mtu }),
    refusals: [...refusals, ...directRoutingRefusals(proposal, chosen.value), ...ofChannels],
    remarks,
  };
  return plan.refusals.length > 0
    ? plan
    : { ...plan, draft: { ...draftOf({ ...request, policy }, route, owners), ...served, ...warned } };
}

/** A private address that its host has lost is chosen only if no other one is free. */
function presentFirst(node: NodeRecord, { agents }: World): NodeRecord {
  const hello = agents.get(node.name)?.hello;
  const present = new Set(hello?.devices.flatMap(({ addresses }) => addresses.map(({ address }) => address)));
  const all = node.privateAddresses;
  return { ...node, privateAddresses: [...new Set([...all.filter((own) => present.has(own)), ...all])] };
}

function draftOf({ adopted, ...request }: RemapRequest, route: Route, owners: readonly PlannedOwner[]): RemapDraft {
  const { remaps, relay, targetPrivate, holdings } = route;
  const holder = holderOf(remaps);
  const known = [holder.generation, ...holdings.rememberedOf(request.address).map(({ record }) => record.generation)];
  return {
    ...request,
    ...firstShare(request.policy),
    targetPrivate,
    generation: known.reduce((a, b) => (a > b ? a : b)) + 1n,
    ...(relay && { relay: { instance: relay.instance, private: relay.private, generation: relay.generation } }),
    ...(remaps.base.edge && { edge: remaps.base.edge }),
    ...(adopted && { adopts: true }),
    step: 0,
    source: holder.instance,
    sourcePrivate: holder.private,
    sourceGeneration: holder.generation,
    owners,
    phase: { kind: "preparing" },
    provenMtu: 0,
    flows: noFlows,
    traffic: [],
    counts: [],
  };
}

export function startRemap(draft: RemapDraft, id: string, nowMs: number): RemapRecord {
  const owners = draft.owners.map((owner) => ({ ...owner, remap: owner.remap ?? id }));
  return { ...draft, id, owners, step: 1, phaseAtMs: { preparing: nowMs } };
}
