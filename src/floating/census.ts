/** Reads from the kernel what this host has of its floating addresses, and what it knows of its peers. */

import type { AddressFamily, IpAddress } from "../core/flow/address.ts";
import { listConnections, type TcpConnections } from "../host/connections/open-connections.ts";
import { type FloatingAddress, familiesOf, floatingTable, udpSet } from "../host/dataplane/floating/layout.ts";
import { isFollowed } from "../host/dataplane/floating/ports.ts";
import { openConntrack } from "../host/kernel/conntrack/conntrack.ts";
import { KernelError } from "../host/kernel/kernel-error.ts";
import { streamSetKeys } from "../host/kernel/nftables/set-elements.ts";
import { isLocal } from "../host/kernel/routing/route.ts";
import { addressFromRaw, openRouteSocket } from "../host/kernel/routing/rtnetlink.ts";
import { openSockDiag } from "../host/kernel/sockets/sock-diag.ts";

export interface UdpFlow {
  readonly address: IpAddress;
  readonly client: IpAddress;
  readonly clientPort: number;
  readonly port: number;
}

/** What this host has of one floating address. */
export interface Connections extends TcpConnections {
  readonly udp: readonly UdpFlow[];
}

export const countOf = ({ sockets, translated, udp }: Connections): number =>
  sockets.length + translated.length + udp.length;

function followedOf(entry: FloatingAddress, { sockets, translated, udp }: Connections): Connections {
  return {
    sockets: sockets.filter(({ localPort }) => isFollowed(entry, "tcp", localPort)),
    translated: translated.filter(({ original, reply }) =>
      isFollowed(entry, "tcp", (original.destination === entry.address ? original : reply).destinationPort),
    ),
    udp: udp.filter(({ port }) => isFollowed(entry, "udp", port)),
  };
}

const isMissing = (error: unknown): boolean => error instanceof KernelError && error.errno === "ENOENT";

export class Census implements Disposable {
  readonly #resources = new DisposableStack();
  readonly routes = this.#resources.use(openRouteSocket());
  readonly netfilter = this.#resources.use(openConntrack());
  readonly diag = this.#resources.use(openSockDiag());

  holds(address: IpAddress): boolean {
    return isLocal(this.routes, address);
  }

  /** Omits the ports that are left out. Reads each of the kernel's tables once, however many addresses there are. */
  connections(addresses: readonly FloatingAddress[]): ReadonlyMap<IpAddress, Connections> {
    const tcp = listConnections(
      this,
      addresses.map(({ address }) => address),
    );
    const udp = Map.groupBy(
      familiesOf(addresses).flatMap((family) => [...this.udpFlows(family)]),
      ({ address }) => address,
    );
    return new Map(
      addresses.map((entry) => {
        const own = { sockets: [], translated: [], ...tcp.get(entry.address), udp: udp.get(entry.address) ?? [] };
        return [entry.address, followedOf(entry, own)];
      }),
    );
  }

  /** None if the kernel lacks the set. Use nothing else of this census until the generator ends. */
  *udpFlows(family: AddressFamily): Generator<UdpFlow> {
    // Each field of a key takes a multiple of four bytes.
    const size = family === 4 ? 4 : 16;
    try {
      for (const key of streamSetKeys(this.netfilter, floatingTable(family), udpSet)) {
        const [address, client] = [0, size].map((at) => addressFromRaw(key.subarray(at, at + size)));
        const portAt = (at: number): number => ((key[at] ?? 0) << 8) | (key[at + 1] ?? 0);
        if (address && client) yield { address, client, clientPort: portAt(2 * size), port: portAt(2 * size + 4) };
      }
    } catch (error) {
      if (!isMissing(error)) throw error;
    }
  }

  /** The elements of a set of addresses; undefined if the kernel lacks the set. */
  addressesIn(family: AddressFamily, set: string): ReadonlySet<IpAddress> | undefined {
    const keys = this.#keys(family, set);
    return keys && new Set(keys.flatMap((key) => addressFromRaw(key) ?? []));
  }

  [Symbol.dispose](): void {
    this.#resources.dispose();
  }

  #keys(family: AddressFamily, set: string): Uint8Array[] | undefined {
    try {
      return Array.from(streamSetKeys(this.netfilter, floatingTable(family), set), (key) => key.slice());
    } catch (error) {
      if (isMissing(error)) return undefined;
      throw error;
    }
  }
}
