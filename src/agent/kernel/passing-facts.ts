/** Finds out how this host passes traffic on. The listings are kept, so that a switch does not wait for them. */

import { type IpAddress, prefixContains } from "../../core/flow/address.ts";
import { type AgentState, hostAddressOf } from "../../core/node/state.ts";
import type { NearbyNetworks, PassingHost } from "../../host/dataplane/agent/agent-host.ts";
import { segmentDevice } from "../../host/dataplane/agent/client-devices.ts";
import { type IpvsService, mayServe, routesDirectly } from "../../host/dataplane/nft/virtual-services.ts";
import { listIpvsServices } from "../../host/kernel/ipvs.ts";
import type { NetlinkSocket } from "../../host/kernel/netlink/netlink.ts";
import { readNearbyRoutes } from "../../host/kernel/routing/nearby-networks.ts";
import { RoutingEvents } from "../../host/kernel/routing/routing-events.ts";
import type { HostNetwork } from "./host-network.ts";

export class PassingFacts implements Disposable {
  readonly #routes: NetlinkSocket;
  readonly #network: HostNetwork;
  readonly #events = new RoutingEvents("main");
  #nearby: ReturnType<typeof readNearbyRoutes> | undefined;
  #services: readonly IpvsService[] = listIpvsServices();
  #state: AgentState | undefined;
  #balanced: readonly IpAddress[] = [];
  #translates = false;

  constructor(routes: NetlinkSocket, network: HostNetwork) {
    this.#routes = routes;
    this.#network = network;
  }

  /** The private addresses that IPVS may serve. */
  get balanced(): readonly IpAddress[] {
    return this.#balanced;
  }

  /** Whether it uses NAT for one of them. */
  get translates(): boolean {
    return this.#translates;
  }

  /** Takes the addresses of a new state. Returns whether {@link translates} has changed. */
  watch(state: AgentState | undefined): boolean {
    const before = this.#translates;
    const servicesOf = (own: IpAddress) => this.#services.filter(({ service }) => mayServe(service, own));
    this.#state = state;
    this.#balanced = (state?.addresses ?? [])
      .map((address) => address.private)
      .filter((own) => servicesOf(own).length > 0);
    this.#translates = this.#balanced
      .flatMap(servicesOf)
      .some(({ servers }) => servers.some(({ translates }) => translates));
    return before !== this.#translates;
  }

  /** Takes note of changed routes and services, and returns whether {@link translates} has changed. */
  refresh(): boolean {
    this.#noteRouteChanges();
    this.#services = listIpvsServices();
    return this.watch(this.#state);
  }

  /** Undefined without a channel, because no rule needs the facts then. @throws KernelError */
  of(state: AgentState): PassingHost | undefined {
    if (state.links.length === 0) return undefined;
    const own = this.#services.filter(({ service }) => state.addresses.some((each) => mayServe(service, each.private)));
    const directServices = own.filter(routesDirectly).map(({ service }) => service);
    return { ...this.#networks(state), virtualServices: own.map(({ service }) => service), directServices };
  }

  [Symbol.dispose](): void {
    this.#events[Symbol.dispose]();
  }

  /** A very large routing table is not read again during a remap. */
  #noteRouteChanges(): void {
    const mayRead = this.#nearby?.complete !== false || this.#state?.links.length === 0;
    if (mayRead && this.#events.take()) this.#nearby = undefined;
  }

  /** If a routing rule selects another table for a private address, clients may also be in an attached network. */
  #networks({ fabric, addresses }: AgentState): NearbyNetworks {
    this.#noteRouteChanges();
    this.#nearby ??= readNearbyRoutes(this.#routes);
    const { devices, rules } = this.#network.current();
    const inFabric = (address: IpAddress): boolean => fabric.some((prefix) => prefixContains(prefix, address));
    const hasOwnTable = rules.some(
      ({ source }) => source !== undefined && addresses.some((own) => prefixContains(source, own.private)),
    );
    // The rules of an address on the host know no fabric, so they also need the containers within it.
    const hasOnHost = addresses.some(({ onHost }) => onHost !== undefined);
    const privates = new Set(addresses.map(hostAddressOf));
    const inner = devices.filter(({ kind, addresses: own }) => {
      const isOuter = hasOnHost && kind === "bridge" ? (address: IpAddress) => privates.has(address) : inFabric;
      return !hasOwnTable && !own.some(({ address }) => isOuter(address));
    });
    const indexes = new Set<number | undefined>(inner.map(({ index }) => index));
    for (const { address, onHost } of addresses) {
      if (onHost === undefined) continue;
      const ofClients = [...this.#nearby.uplinks, segmentDevice(devices, address, onHost.hostAddress)?.index];
      for (const index of ofClients) indexes.delete(index);
    }
    const outside = this.#nearby.routes.filter(
      ({ destination, onDevice }) => !inFabric(destination.address) || (hasOnHost && indexes.has(onDevice)),
    );
    const prefixes = (attached: boolean) =>
      outside.filter(({ onDevice }) => indexes.has(onDevice) === attached).map(({ destination }) => destination);
    return { attached: prefixes(true), routed: this.#nearby.complete ? prefixes(false) : undefined };
  }
}
