/**
 * Warns about ports at which the source has clients and the target has no listener, about databases with one writer, and
 * about silent UDP flows.
 */

import { portOfCheck } from "../api/check.ts";
import { defaultUdpPolicy, kernelUdpTimeoutMs, staysWithOwner } from "../api/udp-policy.ts";
import { familyOf, type IpAddress } from "../flow/address.ts";
import { type Port, partsOfPort } from "../flow/port.ts";
import type { InstanceAddress } from "../inventory/inventory.ts";
import type { Listener } from "../node/status.ts";
import type { RemapRecord, RemapState, UnservedPort } from "./record.ts";
import { amend } from "./transition.ts";
import type { View } from "./waits.ts";
import type { World } from "./world.ts";

type Route = Pick<RemapRecord, "address" | "source" | "sourcePrivate" | "target" | "targetPrivate" | "policy">;

/** Linux takes the ports of outgoing connections from here on. */
const outgoingPortMin = 32_768;
const warningsMax = 20;

/** `clientPorts`: the source's own ports of its flows. */
export function listenerWarnings(route: Route, clientPorts: readonly string[], world: World): string[] {
  const unserved = unservedOf(route, clientPorts, [], world);
  return [...unserved.map((one) => warningOf(route, one)), ...writerWarnings(route, world)];
}

/** The servers with one writer that the address's clients reach at an instance: "Redis at tcp/6379". */
export function writersAt(
  place: InstanceAddress,
  address: IpAddress,
  { agents }: World,
  ports?: readonly Port[],
): string[] {
  const found = (agents.get(place.instance)?.status.databases ?? [])
    .filter((one) => takes(one.address, [place.private, address]) && (ports?.includes(one.port) ?? true))
    .map(({ server, port }) => `${server} at ${port}`);
  return [...new Set(found)].slice(0, warningsMax);
}

function writerWarnings({ address, source, sourcePrivate, target, policy }: Route, world: World): string[] {
  if (!policy.follow || source === target) return [];
  return writersAt({ instance: source, private: sourcePrivate }, address, world, policy.ports).map(
    (writer) =>
      `${source} runs ${writer}, and its clients stay there: if ${target} becomes the primary, cut them, or their writes are lost`,
  );
}

/** A port stays in the warnings after its last client has left, because the next one will find no server. */
export function noteListeners<S extends RemapState>(state: S, { world, later }: View): S {
  const { record, live } = state;
  const summary = world.agents.get(record.source)?.status.censuses?.find(({ address }) => address === record.address);
  const checked = new Set(live.checks?.flatMap(({ check, passing }) => (passing && portOfCheck(check)) || []));
  const known = live.unserved ?? [];
  const ports = [...known.map(({ port }) => port), ...(summary?.ports.map(({ name }) => name) ?? [])];
  if (ports.length === 0) return state;
  const open = later.exists ? [] : [...new Set(ports)].filter((port) => !checked.has(port));
  const unserved = unservedOf(record, open, known, world);
  const warnings = [...unserved.map((one) => warningOf(record, one)), ...writerWarnings(record, world)];
  return amend(state, { unserved, warnings: warnings.length === 0 ? undefined : warnings });
}

function unservedOf(
  route: Route,
  ports: readonly string[],
  known: readonly UnservedPort[],
  { agents }: World,
): readonly UnservedPort[] {
  const [atSource, atTarget] = [route.source, route.target].map((name) => agents.get(name)?.status.listeners);
  if (atSource === undefined || atTarget === undefined) return known.filter(({ port }) => ports.includes(port));
  const listens = (listeners: readonly Listener[], own: IpAddress, port: string): boolean =>
    listeners.some((one) => one.port === port && takes(one.address, [own, route.address]));
  const wasServed = new Set(known.flatMap(({ port, hadListener }) => (hadListener ? [port] : [])));
  return ports
    .filter((port) => !listens(atTarget, route.targetPrivate, port))
    .map((port) => ({ port, hadListener: wasServed.has(port) || listens(atSource, route.sourcePrivate, port) }))
    .filter(({ port, hadListener }) => {
      const { protocol, number } = partsOfPort(port as Port);
      return hadListener || (protocol === "tcp" && number < outgoingPortMin);
    })
    .slice(0, warningsMax);
}

function warningOf({ source, target }: Route, { port, hadListener }: UnservedPort): string {
  if (hadListener) return `${source} has clients at ${port}, but nothing listens there at ${target}`;
  const check = port.replace("/", ":");
  return `${source} has clients at ${port}, and neither instance has a listener there: if NAT rules serve it, test those of ${target} with the check ${check}`;
}

/** Whether the source has a UDP server whose flows stay there. */
export function followsUdpServer(record: RemapRecord, world: World): boolean {
  return followedUdpPorts(record, world).length > 0;
}

/** The agent raises the kernel's timeout only during a remap, because a longer one needs a larger connection table. */
export function silentFlowRemarks(route: Route, clientPorts: readonly string[], world: World): string[] {
  const { source, target, policy } = route;
  if (!policy.follow || (policy.udp ?? defaultUdpPolicy).idleMs <= kernelUdpTimeoutMs) return [];
  const ports = [...new Set(followedUdpPorts(route, world))].filter((port) => clientPorts.includes(port));
  if (ports.length === 0) return [];
  return [
    `before the remap, the kernel of ${source} may forget a flow of ${ports.slice(0, warningsMax).join(", ")} after ${kernelUdpTimeoutMs / 1_000} s of silence: such a flow moves to ${target}`,
  ];
}

function followedUdpPorts(route: Route, { agents }: World): Port[] {
  return (agents.get(route.source)?.status.listeners ?? []).flatMap(({ port, address }) => {
    const { protocol, number } = partsOfPort(port as Port);
    const stays = protocol === "udp" && staysWithOwner(route.policy.udp ?? defaultUdpPolicy, number);
    return stays && takes(address, [route.sourcePrivate, route.address]) ? [port] : [];
  });
}

function takes(bound: IpAddress, addresses: readonly IpAddress[]): boolean {
  return addresses.some((address) => bound === address || bound === (familyOf(address) === 4 ? "0.0.0.0" : "::"));
}

/** Whether `other` listens at every port at which `holder` did at its last report. */
export function servesAllPorts(other: InstanceAddress, holder: InstanceAddress, { agents }: World): boolean {
  const portsAt = (place: InstanceAddress): Port[] =>
    (agents.get(place.instance)?.status.listeners ?? [])
      .filter(({ address }) => takes(address, [place.private]))
      .map(({ port }) => port);
  const needed = portsAt(holder).filter((port) => partsOfPort(port).number < outgoingPortMin);
  const served = new Set(portsAt(other));
  return needed.length > 0 && needed.every((port) => served.has(port));
}
