/** Plans which instance receives each address of an instance that is evacuated. Pure. */

import type { Remap } from "../../../src/api/remap.ts";
import type { AddressView, InstanceView } from "../../../src/api/views.ts";
import { type AddressFamily, familyOf, type IpAddress } from "../../../src/flow/address.ts";

export interface Move {
  readonly address: IpAddress;
  readonly target: string;
}

export interface Evacuation {
  /** Remaps to start. */
  readonly moves: readonly Move[];
  /** Remaps from the instance that have started before. The evacuation waits for them too. */
  readonly underWay: readonly Remap[];
}

interface Impossible {
  readonly kind: "impossible";
  readonly message: string;
  /** What the operator can do. */
  readonly next: string;
}

export interface PlannedEvacuation extends Evacuation {
  readonly kind: "moves";
  /** Targets that remaps have emptied. They get only addresses for which no other target has room. */
  readonly emptied: readonly string[];
}

export type EvacuationPlan = PlannedEvacuation | Impossible;

/** Instances that one message names. */
const namedMax = 10;

interface Candidate {
  readonly name: string;
  readonly emptied: boolean;
  load: number;
  /** Public addresses that have a private address here. One that moves here needs no second one. */
  readonly placed: ReadonlySet<IpAddress>;
  /** Number of unused private addresses. */
  readonly free: Record<AddressFamily, number>;
}

/**
 * Gives each address to the instance that then has the fewest. `addresses` and `open`: all addresses and open remaps of
 * the cluster. `to`: names of possible targets; without them, all connected instances that no address is leaving.
 * `recent`: the newest remaps, which tell an instance that was emptied from one that is new.
 */
export function planEvacuation(
  source: string,
  instances: readonly InstanceView[],
  addresses: readonly AddressView[],
  to: readonly string[] | undefined,
  open: readonly Remap[],
  recent: readonly Remap[] = [],
): EvacuationPlan {
  const known = new Set(instances.map(({ name }) => name));
  const unknown = [source, ...(to ?? [])].find((name) => !known.has(name));
  if (unknown !== undefined)
    return { kind: "impossible", message: `there is no instance ${unknown}`, next: "list them: baton instances" };
  if (to?.includes(source))
    return { kind: "impossible", message: `${source} can't be its own target`, next: "name others with --to" };
  const [obstacle] = [
    ...open.filter(isBeforeFlip).flatMap((remap) => comingObstaclesOf(remap, addresses, source)),
    ...addresses.flatMap((view) => obstaclesOf(view, source)),
  ];
  if (obstacle !== undefined) return obstacle;
  const leaving = open.filter((remap) => remap.source !== remap.target && remap.phase !== "aborting");
  const underWay = leaving.filter((remap) => remap.source === source);
  const going = new Set(underWay.filter(isBeforeFlip).map(({ address }) => address));
  const held = addresses.flatMap(({ address, instance }) =>
    instance === source && !going.has(address) ? [address] : [],
  );
  // An instance that drains may be under evacuation itself, and would be chosen first because it is empty.
  const draining = new Set(to === undefined ? leaving.map((remap) => remap.source) : []);
  const targets = instances.filter((instance) => isTarget(instance, source, to));
  const relayed = addresses.filter(({ relay }) => relay !== undefined);
  const left = new Set(to === undefined ? recent.filter(hasMovedAway).map((remap) => remap.source) : []);
  const candidates = targets
    .filter(({ name }) => !draining.has(name))
    .map((one) => ({ ...candidateOf(one, relayed, open), emptied: one.addresses.length === 0 && left.has(one.name) }));
  const leftOut = targets.map(({ name }) => name).filter((name) => draining.has(name));
  const moves = spread(source, held, candidates, leftOut);
  const emptied = candidates.filter((one) => one.emptied).map(({ name }) => name);
  return "kind" in moves ? moves : { kind: "moves", moves, underWay, emptied };
}

function hasMovedAway({ source, target, phase }: Remap): boolean {
  return source !== target && phase === "completed";
}

function isBeforeFlip({ phase }: Remap): boolean {
  return phase === "preparing" || phase === "arming";
}

/** An open remap reserves a private address at both of its ends, and a relay keeps its own. */
function candidateOf(
  instance: InstanceView,
  relayed: readonly AddressView[],
  open: readonly Remap[],
): Omit<Candidate, "emptied"> {
  const { name, addresses, privateAddresses } = instance;
  const coming = open.filter((remap) => remap.target === name && isBeforeFlip(remap)).map(({ address }) => address);
  const reserved = [
    ...open.filter(({ source, target }) => source === name || target === name),
    ...relayed.filter(({ relay }) => relay === name),
  ];
  const placed = new Set([...addresses, ...reserved.map(({ address }) => address)]);
  const free = (family: AddressFamily): number => countOf(privateAddresses, family) - countOf([...placed], family);
  return { name, load: new Set([...addresses, ...coming]).size, placed, free: { 4: free(4), 6: free(6) } };
}

/** `leftOut`: instances that would be targets if they did not drain. */
function spread(
  source: string,
  held: readonly IpAddress[],
  candidates: readonly Candidate[],
  leftOut: readonly string[],
): Move[] | Impossible {
  const returning = new Set(held.filter((address) => candidates.some(({ placed }) => placed.has(address))));
  for (const family of [4, 6] as const) {
    const room = candidates.reduce((sum, { free }) => sum + Math.max(0, free[family]), countOf([...returning], family));
    if (room >= countOf(held, family)) continue;
    const lack =
      candidates.length + leftOut.length === 0 ? "no target is connected" : `the targets have room for ${room}`;
    const message = `${source} has ${countOf(held, family)} IPv${family} addresses, but ${lack}`;
    const more = leftOut.length > namedMax ? ` and ${leftOut.length - namedMax} more` : "";
    const names = `${leftOut.slice(0, namedMax).join(" ")}${more}`;
    const hint = leftOut.length === 0 ? "" : `; left out because addresses are moving away from them: ${names}`;
    const next = `give agents more private addresses, or name more targets with --to${hint}`;
    return { kind: "impossible", message, next };
  }
  // Addresses that can return choose last, so that they take no private address that another one needs.
  const ordered = [...held.filter((address) => !returning.has(address)), ...returning];
  return ordered.map((address) => ({ address, target: takeTarget(candidates, address) }));
}

function countOf(addresses: readonly IpAddress[], family: AddressFamily): number {
  return addresses.filter((address) => familyOf(address) === family).length;
}

/** An evacuation moves whole addresses, so the source would still get packets as a relay or for single ports. */
function obstaclesOf({ address, instance, relay, ports = [] }: AddressView, source: string): EvacuationPlan[] {
  if (relay === source) {
    const next = `end the relay first: baton remap ${address} --to ${instance}`;
    return [{ kind: "impossible", message: `${source} relays ${address} to ${instance}`, next }];
  }
  const own = ports.flatMap((mapping) => (mapping.instance === source ? [mapping.port] : [])).join(",");
  const next = `move the ports first: baton remap ${address} --port ${own} --to INSTANCE`;
  return own === "" ? [] : [{ kind: "impossible", message: `${source} has ${own} of ${address}`, next }];
}

/** A remap before its flip does not show in the list of addresses, but may bring packets to the source afterwards. */
function comingObstaclesOf(remap: Remap, addresses: readonly AddressView[], source: string): EvacuationPlan[] {
  const { id, address, target, policy } = remap;
  const next = `wait until it drains, or abort it: baton remaps abort ${id}`;
  if (target === source)
    return [{ kind: "impossible", message: `remap ${id} is moving ${address} to ${source}`, next }];
  if (remap.source === source && policy.ports !== undefined)
    return [{ kind: "impossible", message: `remap ${id} is moving ports of ${address}`, next }];
  if (remap.source !== source || policy.steer !== "source") return [];
  if (addresses.some((view) => view.address === address && view.relay !== undefined)) return [];
  return [{ kind: "impossible", message: `remap ${id} makes ${source} the relay of ${address}`, next }];
}

function isTarget({ name, connected, heldBack }: InstanceView, source: string, to: readonly string[] | undefined) {
  return name !== source && connected && heldBack === undefined && (to?.includes(name) ?? true);
}

function takeTarget(candidates: readonly Candidate[], address: IpAddress): string {
  const family = familyOf(address);
  const withRoom = candidates.filter(({ free, placed }) => free[family] > 0 || placed.has(address));
  const preferred = withRoom.filter(({ emptied }) => !emptied);
  const [first, ...others] = preferred.length > 0 ? preferred : withRoom;
  if (first === undefined) throw new Error("the plan has more addresses than places");
  const least = others.reduce((best, candidate) => (candidate.load < best.load ? candidate : best), first);
  least.load++;
  if (!least.placed.has(address)) least.free[family]--;
  return least.name;
}
