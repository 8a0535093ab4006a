/** Plans which instance receives each address of an instance that is evacuated. */

import type { ErrorCode } from "../api/error.ts";
import {
  type Evacuation,
  type EvacuationPlan,
  type EvacuationQuery,
  movesIn,
  type PlannedMove,
  termsOf,
} from "../api/evacuation.ts";
import { policyRefusals } from "../api/policy.ts";
import type { Remap } from "../api/remap.ts";
import { accept, type Failure, type Result, refuse, reject } from "../api/result.ts";
import type { AddressView, InstanceView } from "../api/views.ts";
import { type AddressFamily, addressFamilies, familyOf, type IpAddress } from "../flow/address.ts";
import type { Reservation } from "../inventory/inventory.ts";

/** What the leader knows. */
export interface PlanFacts {
  readonly instances: readonly InstanceView[];
  /** At least the addresses in which the source has a part. */
  readonly addresses: readonly AddressView[];
  /** All open remaps. */
  readonly open: readonly Remap[];
  /** Instances from which a completed remap has moved an address. They tell an emptied instance from a new one. */
  readonly left: ReadonlySet<string>;
  /** Instances with an evacuation that is not undone. */
  readonly evacuated?: ReadonlySet<string>;
  /** All open evacuations. */
  readonly evacuations: readonly Evacuation[];
  /** Private addresses of the instance that are taken. */
  reservedAt(instance: string): readonly Reservation[];
  /** Instances have the address itself, so it takes no private address. */
  isOnHost?(address: IpAddress): boolean;
  /** How much the instance lacks of the ports that the address has at its holder; see src/core/serving/judge.ts. */
  shortfallAt?(instance: string, address: IpAddress): number;
}

/** Instances that one message names. */
const namedMax = 10;

interface Candidate {
  readonly name: string;
  readonly emptied: boolean;
  load: number;
  /** Public addresses that need no further private address here. */
  readonly placed: ReadonlySet<IpAddress>;
  /** Number of unused private addresses. */
  readonly free: Record<AddressFamily, number>;
}

/** Among the instances that serve its ports best, gives each address to the one that then has the fewest. */
export function planEvacuation(query: EvacuationQuery, facts: PlanFacts): Result<EvacuationPlan> {
  const { source, to, policy } = query;
  const others = facts.evacuations.filter((evacuation) => evacuation.source !== source);
  const refusal =
    queryRefusal(query, facts) ?? obstacleAt(source, facts.addresses, facts.open) ?? arrivalAt(source, others);
  if (refusal !== undefined) return refusal;
  const leaving = facts.open.filter(isLeaving);
  const underWay = leaving.filter((remap) => remap.source === source);
  const going = new Set(underWay.filter(isBeforeFlip).map(({ address }) => address));
  const held = facts.addresses.flatMap(({ address, instance }) =>
    instance === source && !going.has(address) ? [address] : [],
  );
  const isChosenHere = to.length === 0;
  // An instance that drains may be under evacuation itself, and would be chosen first because it is empty.
  // In a rolling upgrade, instances in service still drain after each resume. So a drain avoids only evacuated ones.
  const evacuations = others.filter(({ undo }) => !undo);
  const isDrain = termsOf(query) !== undefined;
  const away = isDrain ? evacuations.filter((one) => facts.evacuated?.has(one.source)) : [...leaving, ...evacuations];
  const draining = new Set(isChosenHere ? away.map((other) => other.source) : []);
  const left = isDrain ? facts.evacuated : facts.left;
  const targets = facts.instances.filter((instance) => isTarget(instance, query));
  const coming = Map.groupBy(
    [
      ...facts.open.filter(isBeforeFlip),
      ...others.flatMap((other): readonly PlannedMove[] => movesIn("waiting", other)),
    ],
    ({ target }) => target,
  );
  const candidates = targets
    .filter(({ name }) => !draining.has(name))
    .map((instance) => ({
      ...roomOf(instance, facts, coming.get(instance.name) ?? [], held),
      emptied: isChosenHere && instance.addresses.length === 0 && left?.has(instance.name) === true,
    }));
  const leftOut = targets.map(({ name }) => name).filter((name) => draining.has(name));
  const moves = spread(source, unitsOf(held, facts.addresses), candidates, leftOut, facts);
  if (!moves.ok) return moves;
  const emptied = candidates.filter((one) => one.emptied).map(({ name }) => name);
  return accept({ source, policy, moves: moves.value, underWay, emptied });
}

/** The plan with the targets that somebody has confirmed. Without `confirmed` it stays as it is. */
export function confirmPlan(plan: EvacuationPlan, confirmed: readonly PlannedMove[]): Result<EvacuationPlan> {
  if (confirmed.length === 0) return accept(plan);
  const planned = new Set(plan.moves.map(({ address }) => address));
  const moves = confirmed.filter(({ address }) => planned.delete(address));
  const [added] = planned;
  if (added === undefined) return accept({ ...plan, moves });
  return impossible("ADDRESS_BUSY", `${plan.source} has got ${added} since the plan was made`, "make a new plan");
}

export function isLeaving({ source, target, phase }: Remap): boolean {
  return source !== target && phase !== "aborting";
}

export function isBeforeFlip({ phase }: Remap): boolean {
  return phase === "preparing" || phase === "arming";
}

/** Why the source would still get packets of these addresses after remaps of them all. `open`: their open remaps. */
export function obstacleAt(
  source: string,
  addresses: readonly AddressView[],
  open: readonly Remap[],
): Failure | undefined {
  return [
    ...open.filter(isBeforeFlip).map((remap) => comingObstacleOf(remap, addresses, source)),
    ...addresses.map((view) => obstacleOf(view, source)),
  ].find((obstacle) => obstacle !== undefined);
}

export function impossible(code: ErrorCode, message: string, next: string): Failure {
  return reject({ code, message, details: { next } });
}

export function queryRefusal({ source, to, policy }: EvacuationQuery, { instances }: PlanFacts): Failure | undefined {
  const known = new Set(instances.map(({ name }) => name));
  const unknown = [source, ...to].find((name) => !known.has(name));
  if (unknown !== undefined)
    return impossible("UNKNOWN_INSTANCE", `there is no instance ${unknown}`, "list them: baton instances");
  const { heldBack, heldBackCause } = instances.find(({ name }) => name === source) ?? {};
  if (heldBack !== undefined) return refuse("NODE_HELD_BACK", `${source} is held back: ${heldBack}`, heldBackCause);
  if (to.includes(source))
    return impossible("SOURCE_IS_TARGET", `${source} can't be its own target`, "name others with --to");
  const cordoned = instances.filter((one) => one.cordoned === true && to.includes(one.name)).map(({ name }) => name);
  if (cordoned.length > 0 && cordoned.length === new Set(to).size)
    return impossible(
      "INSTANCE_DOWN",
      `${cordoned.join(", ")} is cordoned`,
      "name others, or run  baton resume INSTANCE",
    );
  if (policy.steer !== undefined || policy.ports !== undefined)
    return refuse("INVALID_ARGUMENT", "an evacuation moves whole addresses, so its policy has neither steer nor ports");
  const [beyondLimit] = policyRefusals(policy);
  return beyondLimit && reject(beyondLimit);
}

/** Another evacuation would bring an address to the source later. */
function arrivalAt(source: string, others: readonly Evacuation[]): Failure | undefined {
  const other = others.find((evacuation) => movesIn("waiting", evacuation).some(({ target }) => target === source));
  if (other === undefined) return undefined;
  const next = `wait until it drains, or stop it: baton evacuations stop ${other.id}`;
  return impossible("ADDRESS_BUSY", `evacuation ${other.id} is moving addresses of ${other.source} to ${source}`, next);
}

/** `coming`: moves to the instance that have not flipped. Those of other evacuations have no reservation yet. */
function roomOf(
  { name, addresses, privateAddresses }: InstanceView,
  facts: PlanFacts,
  coming: readonly PlannedMove[],
  held: readonly IpAddress[],
): Omit<Candidate, "emptied"> {
  const reserved = facts.reservedAt(name);
  const arriving = coming.map(({ address }) => address);
  const sharing = [...held, ...arriving].filter(
    (address) => facts.isOnHost?.(address) && countOf(privateAddresses, familyOf(address)) > 0,
  );
  const placed = new Set([...reserved.map(({ address }) => address), ...sharing]);
  const taken = new Set(reserved.map((reservation) => reservation.private));
  const unused = privateAddresses.filter((own) => !taken.has(own));
  const promised = arriving.filter((address) => !placed.has(address));
  const free = (family: AddressFamily): number => countOf(unused, family) - countOf(promised, family);
  return { name, load: new Set([...addresses, ...arriving]).size, placed, free: { 4: free(4), 6: free(6) } };
}

function noTargetText(source: string, { instances }: PlanFacts): string {
  const idle = instances.filter(({ name, connected, cordoned }) => name !== source && connected && cordoned);
  if (idle.length === 0) return "no target is connected";
  const state = idle.every(({ drained }) => drained) ? "drained" : "cordoned";
  const subject = idle.length === 1 ? `${idle[0]?.name} is` : `${idle.length} instances are`;
  return `no target is in service: ${subject} ${state}`;
}

/** `leftOut`: instances that would be targets if they did not drain. */
function spread(
  source: string,
  units: readonly Unit[],
  candidates: readonly Candidate[],
  leftOut: readonly string[],
  facts: PlanFacts,
): Result<readonly PlannedMove[]> {
  const held = units.flatMap(({ addresses }) => addresses);
  const returning = new Set(held.filter((address) => candidates.some(({ placed }) => placed.has(address))));
  for (const family of addressFamilies) {
    const room = candidates.reduce((sum, { free }) => sum + Math.max(0, free[family]), countOf([...returning], family));
    if (room >= countOf(held, family)) continue;
    const none = leftOut.length === 0 ? noTargetText(source, facts) : "every target drains";
    const lack = candidates.length === 0 ? none : `the targets have room for ${room}`;
    const count = countOf(held, family);
    const message = `${source} has ${count} IPv${family} ${count === 1 ? "address" : "addresses"}, but ${lack}`;
    const more = leftOut.length > namedMax ? ` and ${leftOut.length - namedMax} more` : "";
    const names = `${leftOut.slice(0, namedMax).join(" ")}${more}`;
    const hint = leftOut.length === 0 ? "" : `; left out because addresses are moving away from them: ${names}`;
    const getTarget =
      leftOut.length === 0
        ? "start the agent of another instance, or bring a drained one back with  baton resume INSTANCE"
        : "wait until a drain ends, or name a target with --to";
    const ofFamily = held.filter((address) => familyOf(address) === family);
    const next = candidates.length === 0 ? getTarget : roomAdvice(ofFamily, facts);
    return impossible("NO_FREE_PRIVATE", message, `${next}${hint}`);
  }
  // Large units choose first. Addresses that can return choose last, so that they take no private address that another needs.
  const rank = ({ addresses }: Unit): number => (addresses.every((one) => returning.has(one)) ? 0 : addresses.length);
  const moves: PlannedMove[] = [];
  for (const { addresses, group } of [...units].sort((a, b) => rank(b) - rank(a))) {
    const mayPart = group === undefined && isServedBetterApart(candidates, addresses, facts);
    const together = mayPart ? undefined : takeTarget(candidates, addresses, facts);
    for (const address of addresses) {
      const target = together ?? (group === undefined ? takeTarget(candidates, [address], facts) : undefined);
      const what = group === undefined ? address : `all ${addresses.length} addresses of the group ${group}`;
      if (target === undefined)
        return impossible("NO_FREE_PRIVATE", `no target has room for ${what}`, roomAdvice(addresses, facts));
      moves.push({ address, target });
    }
  }
  return accept(moves);
}

/** Addresses that instances have themselves share one private address of their family. */
function roomAdvice(addresses: readonly IpAddress[], facts: PlanFacts): string {
  const families = [...new Set(addresses.map((address) => `an IPv${familyOf(address)}`))].join(" and ");
  const remedy = addresses.every((address) => facts.isOnHost?.(address))
    ? `give a target ${families} address of its own in privateAddresses`
    : "give agents more private addresses";
  return `${remedy}, or name more targets with --to`;
}

/** Addresses that go to one target. Without a group they may part if no target has room for all, or serves all. */
interface Unit {
  readonly addresses: readonly IpAddress[];
  readonly group?: string | undefined;
}

/** An instance's only IPv4 and only IPv6 address are probably those of one service, between which clients change. */
function unitsOf(held: readonly IpAddress[], views: readonly AddressView[]): readonly Unit[] {
  const groups = new Map(views.map(({ address, group }) => [address, group]));
  const units = Array.from(
    Map.groupBy(held, (address) => `${groups.get(address) ?? ` ${address}`}`).values(),
    (addresses): Unit => ({ addresses, group: addresses[0] && groups.get(addresses[0]) }),
  );
  const isPair = units.length === 2 && addressFamilies.every((family) => countOf(held, family) === 1);
  return isPair ? [{ addresses: held }] : units;
}

function countOf(addresses: readonly IpAddress[], family: AddressFamily): number {
  return addresses.filter((address) => familyOf(address) === family).length;
}

/** An evacuation moves whole addresses, so the source would still get packets as a relay or for single ports. */
function obstacleOf({ address, instance, relay, ports = [] }: AddressView, source: string): Failure | undefined {
  if (relay === source) {
    const next = `end the relay first: baton remap ${address} --to ${instance}`;
    return impossible("ADDRESS_BUSY", `${source} relays ${address} to ${instance}`, next);
  }
  const relayed = ports.filter((mapping) => mapping.relay === source);
  if (relayed[0] !== undefined) {
    const part = relayed.map(({ port }) => port).join(",");
    const holder = relayed[0].instance;
    const next = `end the relay first: baton remap ${address} --port ${part} --to ${holder}`;
    return impossible("ADDRESS_BUSY", `${source} relays ${part} of ${address} to ${holder}`, next);
  }
  const own = ports.flatMap((mapping) => (mapping.instance === source ? [mapping.port] : [])).join(",");
  const next = `move the ports first: baton remap ${address} --port ${own} --to INSTANCE`;
  return own === "" ? undefined : impossible("ADDRESS_BUSY", `${source} has ${own} of ${address}`, next);
}

/** A remap before its flip does not show in the address's mapping, but may bring packets to the source afterwards. */
function comingObstacleOf(remap: Remap, addresses: readonly AddressView[], source: string): Failure | undefined {
  const { id, address, target, policy } = remap;
  const inProgress = (what: string): Failure =>
    impossible(
      "REMAP_IN_PROGRESS",
      `remap ${id} ${what}`,
      `wait until it drains, or abort it: baton remaps abort ${id}`,
    );
  if (target === source) return inProgress(`is moving ${address} to ${source}`);
  if (remap.source !== source) return undefined;
  if (policy.ports !== undefined) return inProgress(`is moving ports of ${address}`);
  const hasRelay = addresses.some((view) => view.address === address && view.relay !== undefined);
  return policy.steer === "source" && !hasRelay ? inProgress(`makes ${source} the relay of ${address}`) : undefined;
}

function isTarget({ name, connected, heldBack, cordoned }: InstanceView, { source, to }: EvacuationQuery): boolean {
  const isFit = connected && heldBack === undefined && cordoned !== true;
  return name !== source && isFit && (to.length === 0 || to.includes(name));
}

function needed({ placed }: Candidate, addresses: readonly IpAddress[], family: AddressFamily): number {
  return addresses.filter((address) => familyOf(address) === family && !placed.has(address)).length;
}

/** Of the candidates with room for all addresses, those that serve their ports best. */
function fittest(
  candidates: readonly Candidate[],
  addresses: readonly IpAddress[],
  facts: PlanFacts,
): { readonly best: readonly Candidate[]; readonly shortfall: number } {
  const withRoom = candidates.filter((one) =>
    addressFamilies.every((family) => needed(one, addresses, family) <= Math.max(0, one.free[family])),
  );
  const ranks = Map.groupBy(withRoom, ({ name }) =>
    addresses.reduce((sum, address) => sum + (facts.shortfallAt?.(name, address) ?? 0), 0),
  );
  const shortfall = Math.min(...ranks.keys());
  return { best: ranks.get(shortfall) ?? [], shortfall };
}

function isServedBetterApart(
  candidates: readonly Candidate[],
  addresses: readonly IpAddress[],
  facts: PlanFacts,
): boolean {
  if (addresses.length === 1) return false;
  const apart = addresses.reduce((sum, address) => sum + fittest(candidates, [address], facts).shortfall, 0);
  return apart < fittest(candidates, addresses, facts).shortfall;
}

/** Undefined if no candidate has room for all of them. */
function takeTarget(
  candidates: readonly Candidate[],
  addresses: readonly IpAddress[],
  facts: PlanFacts,
): string | undefined {
  const { best } = fittest(candidates, addresses, facts);
  const preferred = best.filter(({ emptied }) => !emptied);
  const [first, ...others] = preferred.length > 0 ? preferred : best;
  if (first === undefined) return undefined;
  const least = others.reduce((one, other) => (other.load < one.load ? other : one), first);
  least.load += addresses.length;
  for (const family of addressFamilies) least.free[family] -= needed(least, addresses, family);
  return least.name;
}
