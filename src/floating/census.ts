/** Reads from the kernel what this host has of its floating addresses, and what it knows of its peers. */

import { type AddressFamily, familyOf, type IpAddress } from "../core/flow/address.ts";
import type { ConntrackRecord } from "../core/flow/observe.ts";
import { listConnections, type TcpConnections } from "../host/connections/open-connections.ts";
import { type FloatingAddress, familiesOf, floatingTable } from "../host/dataplane/floating/layout.ts";
import { isFollowed } from "../host/dataplane/floating/ports.ts";
import {
  type HostSet,
  type PeerSet,
  peerSet,
  restingSet,
  sharedDevicesSet,
  udpSet,
} from "../host/dataplane/floating/sets.ts";
import { openConntrack } from "../host/kernel/conntrack/conntrack.ts";
import { findDevice } from "../host/kernel/devices/device.ts";
import { KernelError } from "../host/kernel/kernel-error.ts";
import { viewOf } from "../host/kernel/netlink/attributes.ts";
import { streamSetKeys } from "../host/kernel/nftables/set-elements.ts";
import { isLocal, pathTowards } from "../host/kernel/routing/route.ts";
import { addressFromRaw, openRouteSocket } from "../host/kernel/routing/rtnetlink.ts";
import { openSockDiag } from "../host/kernel/sockets/sock-diag.ts";
import { withBalanced } from "./ipvs/connections.ts";
import { listBalanced } from "./ipvs/listing.ts";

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

/** Decodes a key of the set of UDP flows. */
export function udpFlowOf(family: AddressFamily, key: Uint8Array): UdpFlow | undefined {
  // Each field of a key takes a multiple of four bytes.
  const size = family === 4 ? 4 : 16;
  const [address, client] = [0, size].map((at) => addressFromRaw(key.subarray(at, at + size)));
  const portAt = (at: number): number => ((key[at] ?? 0) << 8) | (key[at + 1] ?? 0);
  return address && client && { address, client, clientPort: portAt(2 * size), port: portAt(2 * size + 4) };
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
    const floating = addresses.map(({ address }) => address);
    const [tcp, ipvs] = [listConnections(this, floating), listBalanced(this, floating)];
    const udp = Map.groupBy(
      familiesOf(addresses).flatMap((family) => [...this.udpFlows(family)]),
      ({ address }) => address,
    );
    return new Map(
      addresses.map((entry) => {
        const { address } = entry;
        const { sockets = [], translated = [] } = tcp.get(address) ?? {};
        const { others, balanced } = withBalanced({ sockets, translated }, ipvs.get(address) ?? []);
        const passed = this.#withoutRouted(address, others).concat(balanced);
        const own = { sockets, translated: passed, udp: udp.get(address) ?? [] };
        return [address, followedOf(entry, own)];
      }),
    );
  }

  /** None if the kernel lacks the set. Use nothing else of this census until the generator ends. */
  *udpFlows(family: AddressFamily): Generator<UdpFlow> {
    try {
      for (const key of streamSetKeys(this.netfilter, floatingTable(family), udpSet)) {
        const flow = udpFlowOf(family, key);
        if (flow !== undefined) yield flow;
      }
    } catch (error) {
      if (!isMissing(error)) throw error;
    }
  }

  /** The elements of a set of addresses; undefined if the kernel lacks the set. */
  addressesIn(family: AddressFamily, set: string): ReadonlySet<IpAddress> | undefined {
    const keys = this.keysIn(family, set);
    return keys && new Set(keys.flatMap((key) => addressFromRaw(key) ?? []));
  }

  sharedDevices(family: AddressFamily): string[] {
    return (this.keysIn(family, sharedDevicesSet) ?? []).map((name) =>
      Buffer.from(name).toString().replaceAll("\0", ""),
    );
  }

  /** Whether untracked packets reach the peer and come back. The rules of version 0.3.0 don't test that. */
  passesAnyPort(peer: IpAddress): boolean {
    return this.keysIn(familyOf(peer), peerSet("any_port", peer))?.length !== 0;
  }

  ofPeer(kind: PeerSet, peer: IpAddress): ReadonlySet<IpAddress> | undefined {
    return this.addressesIn(familyOf(peer), peerSet(kind, peer));
  }

  /** The elements of a set of acknowledgement numbers. */
  numbersOfPeer(kind: PeerSet, peer: IpAddress): number[] {
    return this.keysIn(familyOf(peer), peerSet(kind, peer))?.map((key) => viewOf(key).getUint32(0)) ?? [];
  }

  /** Whether the rules leave the address's clients alone, because no drain is planned. */
  isResting({ address, keep }: FloatingAddress): boolean {
    return keep === "planned" && this.addressesIn(familyOf(address), restingSet)?.has(address) === true;
  }

  /**
   * Those of the addresses that a peer holds too, and for which clients have lately sent only to a peer.
   * @param proof `quick`: half a second is enough if the peer hands packets to this host meanwhile
   */
  bypassed(addresses: readonly FloatingAddress[], proof: "quick" | "sure"): FloatingAddress[] {
    const all = (set: HostSet): IpAddress[] =>
      familiesOf(addresses).flatMap((family) => [...(this.addressesIn(family, set) ?? [])]);
    const without = (some: readonly IpAddress[], set: HostSet): IpAddress[] => {
      const others = some.length === 0 ? [] : all(set);
      return some.filter((address) => !others.includes(address));
    };
    const bypassed = [
      ...without(all("bypassed"), "addressed"),
      ...(proof === "quick" ? without(all("handed_here"), "sampled") : []),
    ];
    return addresses
      .filter(({ address }) => bypassed.includes(address))
      .filter(({ address, peers }) => peers.some((peer) => this.ofPeer("holding", peer)?.has(address)));
  }

  /** Undefined if the kernel lacks the set. */
  keysIn(family: AddressFamily, set: string): Uint8Array[] | undefined {
    try {
      return Array.from(streamSetKeys(this.netfilter, floatingTable(family), set), (key) => key.slice());
    } catch (error) {
      if (isMissing(error)) return undefined;
      throw error;
    }
  }

  [Symbol.dispose](): void {
    this.#resources.dispose();
  }

  /** Leaves out a router's connections, as the rules do (src/host/dataplane/floating/exemption-rules.ts). */
  #withoutRouted(address: IpAddress, records: readonly ConntrackRecord[]): readonly ConntrackRecord[] {
    if (records.length === 0) return records;
    const shared = this.sharedDevices(familyOf(address)).flatMap((name) => findDevice(this.routes, name)?.index ?? []);
    const byMachine = Map.groupBy(records, ({ original, reply }) => {
      if (original.source === reply.destination) return reply.source;
      return original.destination === reply.source ? original.source : undefined;
    });
    return [...byMachine].flatMap(([inner, own]) =>
      inner !== undefined && shared.includes(pathTowards(this.routes, inner)?.device ?? 0) ? [] : own,
    );
  }
}
