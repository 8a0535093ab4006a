/** What the judge (src/core/serving) says of a remap's target: the warnings, and the wait for servers that bind the address late. */

import { portOfCheck } from "../api/check.ts";
import type { BatonError } from "../api/error.ts";
import { type Port, partsOfPort } from "../flow/port.ts";
import { portsOutside } from "../flow/port-range.ts";
import type { InstanceAddress } from "../inventory/inventory.ts";
import { entryWith } from "../node/entries.ts";
import { type Destination, destinationOf, type Fitness, judge, servedPorts, verdictAt } from "../serving/judge.ts";
import { firstEphemeralPort } from "../serving/server-ports.ts";
import { type AddressRemaps, holderOf, placementOf } from "./address-remaps.ts";
import { writerWarnings } from "./listeners.ts";
import type { RemapRecord, RemapState, UnservedPort, Wait } from "./record.ts";
import { amend, type Context } from "./transition.ts";
import type { World } from "./world.ts";

export type Route = Pick<
  RemapRecord,
  "address" | "source" | "sourcePrivate" | "target" | "targetPrivate" | "policy" | "edge" | "servedPorts"
>;

const warningsMax = 20;
/** How long after the flip a server has to bind the address. An agent lists its listeners every two seconds. */
const bindMs = 6_000;

const atSource = (route: Route): Destination => destinationOf(route.address, route.sourcePrivate, route.edge);
const atTarget = (route: Route): Destination => destinationOf(route.address, route.targetPrivate, route.edge);

/** Those of the ports, or else of the rest of the address, that its holder serves now. None if its agent has not reported. */
export function portsServedByHolder(
  remaps: AddressRemaps,
  { agents }: World,
  moving?: readonly Port[],
): readonly Port[] {
  const { address, edge, ports: apart = [] } = placementOf(remaps);
  const holder = holderOf(remaps);
  const served = servedPorts(agents.get(holder.instance)?.status, destinationOf(address, holder.private, edge)) ?? [];
  return served.filter((port) => moving?.includes(port) ?? !apart.some((mapping) => mapping.port === port));
}

/** How well the instance would serve these ports of the address. */
export function fitnessAt(
  place: InstanceAddress,
  { base }: AddressRemaps,
  ports: readonly Port[],
  { agents }: World,
): Fitness {
  return judge(agents.get(place.instance)?.status, destinationOf(base.address, place.private, base.edge), ports);
}

/** The target's present fitness for the ports that were served before the move. */
export function targetFitness(route: Route, { agents }: World): Fitness {
  return judge(agents.get(route.target)?.status, atTarget(route), route.servedPorts ?? []);
}

/** A plan may rest on a report from before the server has stopped. The target lists its servers anew for each remap. */
export function missingServerError(record: RemapRecord, world: World): BatonError | undefined {
  if (record.needsServersExcept === undefined) return undefined;
  const lacking = portsOutside(record.needsServersExcept, targetFitness(record, world).lacking);
  if (lacking.length === 0) return undefined;
  return { code: "NODE_FAILED", message: noServerText(record, lacking) };
}

export function noServerText({ address, target }: Pick<Route, "address" | "target">, ports: readonly Port[]): string {
  return `${target} would not serve the clients of ${address}: nothing listens there at ${listed(ports)}`;
}

/** For a preview. `clientPorts`: the source's own ports of its flows. */
export function servingWarnings(route: Route, clientPorts: readonly string[], world: World): string[] {
  return warningsOf(route, unservedOf(route, clientPorts as readonly Port[], [], world), world);
}

/** For a preview. */
export function lateRemarks(route: Route, world: World): string[] {
  const { late } = targetFitness(route, world);
  if (late.length === 0) return [];
  return [`a server of ${route.target} binds ${listed(late)} when it gets the address: the remap confirms that`];
}

/** A port with clients stays in the warnings after the last one has left, because the next one will find no server. */
export function noteServing<S extends RemapState>(state: S, { view: { world, later }, now }: Context): S {
  const { record, live } = state;
  const summary = entryWith(world.agents.get(record.source)?.status.censuses, "address", record.address);
  const known = live.unserved ?? [];
  const withClients = [
    ...known.flatMap(({ port, hasClients }) => (hasClients ? port : [])),
    ...(summary?.ports.map(({ name }) => name as Port) ?? []),
  ];
  if (known.length + withClients.length + (record.servedPorts?.length ?? 0) === 0) return state;
  const checked = new Set(live.checks?.flatMap(({ check, passing }) => (passing && portOfCheck(check)) || []));
  const isOpen = (port: Port): boolean => !later.exists && !checked.has(port);
  const late = record.phase.kind === "preparing" ? [] : targetFitness(record, world).late.filter(() => !later.exists);
  const sinceMs = live.binding?.sinceMs ?? now.monotonicMs;
  const isOverdue = record.phase.kind === "finalizing" || now.monotonicMs - sinceMs >= bindMs;
  const unbound = isOverdue ? late.map((port) => ({ port, hadListener: true, hasClients: false })) : [];
  const unserved = [...unservedOf(record, withClients, known, world).filter(({ port }) => isOpen(port)), ...unbound];
  const warnings = warningsOf(record, unserved, world);
  const binding = late.length === 0 ? undefined : { sinceMs, ports: isOverdue ? [] : late };
  return amend(state, { unserved, binding, warnings: warnings.length === 0 ? undefined : warnings });
}

/** Call {@link noteServing} first. */
export function bindingWaits({ record: { target, address }, live: { binding } }: RemapState): Wait[] {
  if (binding === undefined || binding.ports.length === 0) return [];
  return [{ node: target, what: `to listen at ${listed(binding.ports)} of ${address}`, kind: "check" }];
}

function unservedOf(
  route: Route,
  withClients: readonly Port[],
  known: readonly UnservedPort[],
  { agents }: World,
): readonly UnservedPort[] {
  const [source, target] = [route.source, route.target].map((name) => agents.get(name)?.status);
  if (target?.listeners === undefined) return known;
  const wasServed = new Set([
    ...(route.servedPorts ?? []),
    ...known.flatMap((one) => (one.hadListener ? one.port : [])),
  ]);
  return judge(target, atTarget(route), [...new Set([...withClients, ...wasServed])]).lacking.flatMap((port) => {
    const verdict = wasServed.has(port) ? "serves" : verdictAt(source, atSource(route), port);
    const one = { port, hadListener: verdict === "serves", hasClients: withClients.includes(port) };
    if (verdict === "unknown") return known.filter((earlier) => earlier.port === port);
    const { protocol, number } = partsOfPort(port);
    return one.hadListener || (protocol === "tcp" && number < firstEphemeralPort) ? [one] : [];
  });
}

function warningsOf(route: Route, unserved: readonly UnservedPort[], world: World): string[] {
  const { source, target } = route;
  const used = unserved.filter(({ hasClients }) => hasClients).slice(0, warningsMax);
  const others = unserved.flatMap(({ port, hasClients }) => (hasClients ? [] : port));
  const lack = (ports: readonly Port[]): string =>
    `nothing listens there at ${target}${elsewhere(route, ports, world)}`;
  return [
    ...used.map(({ port, hadListener }) =>
      hadListener
        ? `${source} has clients at ${port}, but ${lack([port])}`
        : `${source} has clients at ${port}, and neither instance has a listener there: if NAT rules serve it, test those of ${target} with the check ${port.replace("/", ":")}`,
    ),
    ...(others.length === 0 ? [] : [`${source} serves ${listed(others)}, but ${lack(others)}`]),
    ...writerWarnings(route, world),
  ];
}

/** Names a listener that looks as if it served the clients. */
function elsewhere(route: Route, ports: readonly Port[], { agents }: World): string {
  const other = agents.get(route.target)?.status.listeners?.find(({ port }) => ports.includes(port));
  if (other === undefined) return "";
  return `: clients arrive at ${atTarget(route).address}, and its server of ${other.port} listens at ${other.address}`;
}

export function listed(ports: readonly Port[]): string {
  const more = ports.length > warningsMax ? ` and ${ports.length - warningsMax} more` : "";
  return `${ports.slice(0, warningsMax).join(", ")}${more}`;
}
