/** Reads from the kernel what this host has of its floating addresses, and what it knows of its peers. */

import { type AddressFamily, familyOf, type IpAddress } from "../core/flow/address.ts";
import type { TcpConnections } from "../host/connections/open-connections.ts";
import { type FloatingAddress, familiesOf, floatingTable } from "../host/dataplane/floating/layout.ts";
import { type HostSet, type PeerSet, peerSet, restingSet, sharedDevicesSet } from "../host/dataplane/floating/sets.ts";
import { openConntrack } from "../host/kernel/conntrack/conntrack.ts";
import { listDevices, type NetworkDevice } from "../host/kernel/devices/device.ts";
import { viewOf } from "../host/kernel/netlink/attributes.ts";
import { streamSetElements } from "../host/kernel/nftables/set-elements.ts";
import { SetReadings } from "../host/kernel/nftables/set-readings.ts";
import { isLocal } from "../host/kernel/routing/route.ts";
import { addressFromRaw, openRouteSocket } from "../host/kernel/routing/rtnetlink.ts";
import { openSockDiag } from "../host/kernel/sockets/sock-diag.ts";
import { atOnce } from "../runtime/slices.ts";
import { type FlowTest, Selection } from "./counting/selection.ts";
import { Tally } from "./counting/tally.ts";
import { isMissing, streamUdpFlows, type UdpFlow } from "./counting/udp-flows.ts";
import { walkConnections } from "./counting/walk.ts";

export type { UdpFlow };

/** What this host has of one floating address. */
export interface Connections extends TcpConnections {
  readonly udp: readonly UdpFlow[];
}

export const countOf = ({ sockets, translated, udp }: Connections): number =>
  sockets.length + translated.length + udp.length;

export class FloatingKernelReader implements Disposable {
  readonly #resources = new DisposableStack();
  readonly routes = this.#resources.use(openRouteSocket());
  readonly netfilter = this.#resources.use(openConntrack());
  readonly diag = this.#resources.use(openSockDiag());
  readonly #addressSets = new SetReadings<ReadonlySet<IpAddress> | undefined>();
  readonly #numbers = new SetReadings<readonly number[]>();
  readonly #paths = new SetReadings<boolean>();

  devices(): readonly NetworkDevice[] {
    return listDevices(this.routes);
  }

  holds(address: IpAddress): boolean {
    return isLocal(this.routes, address);
  }

  /**
   * Counts each address's connections, which takes about a second for a million. This method and the next three omit the ports that
   * are left out.
   */
  count(addresses: readonly FloatingAddress[]): ReadonlyMap<IpAddress, Tally> {
    return atOnce(this.counting(addresses));
  }

  /** Counts in steps, between which the caller may use this kernel reader. */
  *counting(addresses: readonly FloatingAddress[]): Generator<void, ReadonlyMap<IpAddress, Tally>> {
    const tallies = addresses.map((entry) => new Tally(entry));
    yield* walkConnections(this, tallies);
    // Only a later reading shows that the rules have existed throughout the count.
    this.#addressSets.forget();
    return new Map(tallies.map((tally) => [tally.entry.address, tally]));
  }

  /** Keeps an object for each wanted connection, so prefer {@link count}. */
  connections(
    addresses: readonly FloatingAddress[],
    isWanted: FlowTest = () => true,
  ): ReadonlyMap<IpAddress, Connections> {
    return atOnce(this.selecting(addresses, isWanted));
  }

  /** {@link connections} in steps. */
  *selecting(
    addresses: readonly FloatingAddress[],
    isWanted: FlowTest,
  ): Generator<void, ReadonlyMap<IpAddress, Connections>> {
    const selections = addresses.map((entry) => new Selection(entry, isWanted));
    yield* walkConnections(this, selections);
    return new Map(selections.map((selection) => [selection.entry.address, selection]));
  }

  /** Use nothing else of this kernel reader until the generator ends. */
  udpFlows(family: AddressFamily): Generator<UdpFlow> {
    return streamUdpFlows(this.netfilter, family);
  }

  /** The elements of a set of addresses; undefined if the kernel lacks the set. A loop may ask for each address. */
  addressesIn(family: AddressFamily, set: string): ReadonlySet<IpAddress> | undefined {
    return this.#addressSets.get(`${family} ${set}`, () => {
      const keys = this.keysIn(family, set);
      return keys && new Set(keys.flatMap((key) => addressFromRaw(key) ?? []));
    });
  }

  sharedDevices(family: AddressFamily): string[] {
    return (this.keysIn(family, sharedDevicesSet) ?? []).map((name) =>
      Buffer.from(name).toString().replaceAll("\0", ""),
    );
  }

  /** Whether untracked packets reach the peer and come back. The rules of version 0.3.0 don't test that. */
  passesAnyPort(peer: IpAddress): boolean {
    return this.#paths.get(peer, () => this.keysIn(familyOf(peer), peerSet("any_port", peer))?.length !== 0);
  }

  ofPeer(kind: PeerSet, peer: IpAddress): ReadonlySet<IpAddress> | undefined {
    return this.addressesIn(familyOf(peer), peerSet(kind, peer));
  }

  /** Only the addresses that a rule has noted within this time. */
  recentOfPeer(kind: PeerSet, peer: IpAddress, withinMs: number): ReadonlySet<IpAddress> | undefined {
    const keys = this.keysIn(familyOf(peer), peerSet(kind, peer), withinMs);
    return keys && new Set(keys.flatMap((key) => addressFromRaw(key) ?? []));
  }

  /** The elements of a set of acknowledgement numbers. */
  numbersOfPeer(kind: PeerSet, peer: IpAddress, withinMs?: number): readonly number[] {
    return this.#numbers.get(
      `${kind} ${peer} ${withinMs}`,
      () => this.keysIn(familyOf(peer), peerSet(kind, peer), withinMs)?.map((key) => viewOf(key).getUint32(0)) ?? [],
    );
  }

  /** For each such number, the time since it last arrived. */
  agesOfNumbers(kind: PeerSet, peer: IpAddress): ReadonlyMap<number, number> {
    const elements = this.#elementsIn(familyOf(peer), peerSet(kind, peer));
    return new Map(elements?.map(({ key, ageMs }) => [viewOf(key).getUint32(0), ageMs]));
  }

  /** Whether the rules leave the address's clients alone, because no drain is planned. */
  isResting({ address, keep }: FloatingAddress): boolean {
    return keep === "planned" && this.addressesIn(familyOf(address), restingSet)?.has(address) === true;
  }

  /**
   * Returns the addresses that a peer holds too, and for which clients have lately sent only to a peer.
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

  /** The keys that a rule has noted within this time. Undefined if the kernel lacks the set. */
  keysIn(family: AddressFamily, set: string, withinMs: number = Infinity): Uint8Array[] | undefined {
    return this.#elementsIn(family, set)?.flatMap(({ key, ageMs }) => (ageMs <= withinMs ? [key] : []));
  }

  #elementsIn(family: AddressFamily, set: string): { key: Uint8Array; ageMs: number }[] | undefined {
    try {
      const elements = streamSetElements(this.netfilter, floatingTable(family), set);
      return Array.from(elements, ({ key, ageMs }) => ({ key: key.slice(), ageMs }));
    } catch (error) {
      if (isMissing(error)) return undefined;
      throw error;
    }
  }

  [Symbol.dispose](): void {
    this.#resources.dispose();
  }
}
