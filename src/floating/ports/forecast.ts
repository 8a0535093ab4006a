/** What a drain does with the connections of each port. */

import type { IpAddress } from "../../core/flow/address.ts";
import { type Port, partsOfPort } from "../../core/flow/port.ts";
import { listListeners, sorterOf } from "../../host/connections/listeners.ts";
import type { FloatingAddress } from "../../host/dataplane/floating/layout.ts";
import { isFollowed } from "../../host/dataplane/floating/ports.ts";
import type { FloatingKernelReader } from "../kernel-reader.ts";
import { sessionServersOf } from "../quiet-clients/session-servers.ts";

/** Connections and UDP flows by local port. */
export type PortCounts = ReadonlyMap<Port, number>;

export interface Forecast {
  readonly entry: FloatingAddress;
  /** False if a peer has the address already. */
  readonly moves: boolean;
  readonly kept: PortCounts;
  readonly broken: PortCounts;
  /** Ports of UDP servers whose flows baton learns only when the drain has begun. */
  readonly udpToLearn: readonly Port[];
  /** Ports of UDP servers that are left out. baton never counts their flows. */
  readonly udpLeftOut: readonly Port[];
}

/** A DNS query needs no flow, and always goes to the holder. */
const dnsPort = 53;

/** Reads the kernel's connections once. @param held the addresses that the drain moves */
export function forecastDrain(
  kernelReader: FloatingKernelReader,
  served: readonly FloatingAddress[],
  held: readonly FloatingAddress[],
): Forecast[] {
  const counts = countAllPorts(kernelReader, served);
  const all = listListeners(kernelReader);
  const sort = sorterOf(all);
  return served.map((entry) => {
    const moves = held.some(({ address }) => address === entry.address);
    const open = [...(counts.get(entry.address) ?? [])];
    const servers = moves ? sort({ address: entry.address, isPublic: true }).configured : [];
    const listeners = servers.filter(({ protocol, port }) => protocol === "udp" && port !== dnsPort);
    const udp = [...new Set(listeners.map(({ port }): Port => `udp/${port}`))];
    const unknown = moves && kernelReader.isResting(entry) ? sessionServersOf(entry, all) : [];
    return {
      entry,
      moves,
      kept: new Map(open.filter(([port]) => isKept(entry, port))),
      broken: new Map(open.filter(([port]) => moves && !isKept(entry, port))),
      udpToLearn: [...new Set(unknown.map(({ port }): Port => `udp/${port}`))],
      udpLeftOut: udp.filter((port) => !isKept(entry, port)),
    };
  });
}

/** Call it just after the move. The clients' resets go to the new holder, so this host still has the broken connections. */
export function countNotKept(kernelReader: FloatingKernelReader, moved: readonly FloatingAddress[]): PortCounts {
  const partial = moved.filter(({ ports, except }) => ports !== undefined || except !== undefined);
  const sums = new Map<Port, number>();
  if (partial.length === 0) return sums;
  const counts = countAllPorts(kernelReader, partial);
  for (const entry of partial)
    for (const [port, count] of counts.get(entry.address) ?? [])
      if (!isKept(entry, port)) sums.set(port, (sums.get(port) ?? 0) + count);
  return sums;
}

export function totalOf(counts: PortCounts): number {
  return [...counts.values()].reduce((sum, count) => sum + count, 0);
}

function isKept(entry: FloatingAddress, port: Port): boolean {
  const { protocol, number } = partsOfPort(port);
  return isFollowed(entry, protocol, number);
}

function countAllPorts(
  kernelReader: FloatingKernelReader,
  entries: readonly FloatingAddress[],
): ReadonlyMap<IpAddress, PortCounts> {
  const tallies = kernelReader.count(entries.map(({ address, peers }) => ({ address, peers })));
  return new Map(
    Array.from(tallies, ([address, { ports }]) => {
      const counts = new Map<Port, number>();
      for (const [port, count] of ports.tcp) counts.set(`tcp/${port}`, count);
      for (const [port, count] of ports.udp) counts.set(`udp/${port}`, count);
      return [address, counts];
    }),
  );
}
