/** Ports of a public address that are mapped or moved apart from the rest of it. */
import type { Protocol } from "./flow.ts";

/** "tcp/443" */
export type Port = `${Protocol}/${number}`;

/** Maximum number of listeners that an agent reports. A host with more reports none. */
export const listenersMax = 512;

/** Maximum number of ports of one address that have a mapping of their own. */
export const portsPerAddressMax = 64;

/** A part of an address: only these ports, or everything except them. */
export interface PortSelection {
  readonly kind: "only" | "except";
  readonly ports: readonly Port[];
}

/** Accepts "tcp/443" and "443/tcp", in any letter case. */
export function parsePort(text: string): Port | undefined {
  const match = /^(?:(tcp|udp)\/(\d{1,5})|(\d{1,5})\/(tcp|udp))$/.exec(text.trim().toLowerCase());
  const number = Number(match?.[2] ?? match?.[3]);
  if (match === null || number < 1 || number > 65_535) return undefined;
  return `${(match[1] ?? match[4]) as Protocol}/${number}`;
}

export function partsOfPort(port: Port): { readonly protocol: Protocol; readonly number: number } {
  const slash = port.indexOf("/");
  return { protocol: port.slice(0, slash) as Protocol, number: Number(port.slice(slash + 1)) };
}

/** By protocol and number, each port once. */
export function sortedPorts(ports: Iterable<Port>): readonly Port[] {
  return [...new Set(ports)].sort(comparePorts);
}

export function comparePorts(left: Port, right: Port): number {
  const a = partsOfPort(left);
  const b = partsOfPort(right);
  return a.protocol === b.protocol ? a.number - b.number : a.protocol < b.protocol ? -1 : 1;
}

/** Both lists are sorted. */
export function areSamePorts(left: readonly Port[] = [], right: readonly Port[] = []): boolean {
  return left.join() === right.join();
}

/** Without a selection, every port is selected. */
export function isSelected(selection: PortSelection | undefined, protocol: Protocol, number: number): boolean {
  return selection === undefined || selection.ports.includes(`${protocol}/${number}`) === (selection.kind === "only");
}
