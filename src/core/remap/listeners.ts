/** Warns about databases with one writer, and about silent UDP flows. */

import { defaultUdpPolicy, kernelUdpTimeoutMs, staysWithOwner } from "../api/udp-policy.ts";
import type { IpAddress } from "../flow/address.ts";
import { type Port, partsOfPort } from "../flow/port.ts";
import type { InstanceAddress } from "../inventory/inventory.ts";
import { accepts } from "../serving/judge.ts";
import type { RemapRecord } from "./record.ts";
import type { World } from "./world.ts";

type Route = Pick<RemapRecord, "address" | "source" | "sourcePrivate" | "target" | "policy">;

const warningsMax = 20;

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

export function writerWarnings({ address, source, sourcePrivate, target, policy }: Route, world: World): string[] {
  if (!policy.follow || source === target) return [];
  return writersAt({ instance: source, private: sourcePrivate }, address, world, policy.ports).map(
    (writer) =>
      `${source} runs ${writer}, and its clients stay there: if ${target} becomes the primary, cut them, or their writes are lost`,
  );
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
  return addresses.some((address) => accepts(bound, address));
}
