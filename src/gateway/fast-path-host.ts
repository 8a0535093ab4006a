/** Reads what a gateway's fast path depends on: the host's devices, routes, neighbours and filters. */
import { isDeepStrictEqual } from "node:util";
import { type AddressFamily, addressFamilies, familyOf, type IpAddress } from "../core/flow/address.ts";
import type { FastPathHost, Obstacle } from "../host/dataplane/gateway/fast-path.ts";
import type { GatewayDevices } from "../host/dataplane/gateway/gateway-ruleset.ts";
import type { HostRouting, Side } from "../host/dataplane/gateway/next-hops.ts";
import { guardTableName } from "../host/dataplane/nft/guard-table.ts";
import { tableName } from "../host/dataplane/nft/names.ts";
import { padded } from "../host/dataplane/nft/saved-copies.ts";
import { type Device, findDevice } from "../host/kernel/devices/device.ts";
import { KernelError } from "../host/kernel/kernel-error.ts";
import { NetlinkSocket, netlinkFamily } from "../host/kernel/netlink/netlink.ts";
import { findFilterChain, findLegacyTable, rulesetGeneration } from "../host/kernel/nftables/forward-filters.ts";
import { readForwardingRoutes } from "../host/kernel/routing/forwarding-routes.ts";
import { hasIpsecPolicies } from "../host/kernel/routing/ipsec-policies.ts";
import { RoutingEvents } from "../host/kernel/routing/routing-events.ts";
import { hasOnlyUsualRules } from "../host/kernel/routing/rule.ts";
import { SilentNeighbours } from "../host/kernel/routing/silent-neighbours.ts";
import { deviceSysctlPath, readSysctl } from "../host/kernel/sysctl.ts";

/** Interval between complete readings. The kernel announces no changes of iptables-legacy or of an MTU for IPv6. */
const rereadMs = 2_000;

interface Link {
  readonly device: Device;
  readonly silent: readonly IpAddress[];
}

export class FastPathHostWatch implements Disposable {
  readonly #resources = new DisposableStack();
  readonly #routes = this.#resources.use(new NetlinkSocket(netlinkFamily.route));
  readonly #netfilter = this.#resources.use(new NetlinkSocket(netlinkFamily.netfilter));
  readonly #events = this.#resources.use(new RoutingEvents("main"));
  /** The public device, then that of the fabric. */
  readonly #devices: readonly { readonly name: string; readonly neighbours: SilentNeighbours }[];
  #host: FastPathHost | undefined;
  #generation: number | undefined;
  #chains: readonly (string | undefined)[] = [];
  #readMs = Number.NEGATIVE_INFINITY;

  constructor({ publicDevice, fabricDevice }: Pick<GatewayDevices, "publicDevice" | "fabricDevice">) {
    this.#devices = [publicDevice, fabricDevice].map((name) => ({
      name,
      neighbours: this.#resources.use(new SilentNeighbours()),
    }));
  }

  /** Returns the same object until something changes. Mostly it costs only two short requests. */
  current(nowMs: number): FastPathHost {
    const host = this.#read(nowMs);
    if (this.#host === undefined || !isDeepStrictEqual(host, this.#host)) this.#host = host;
    return this.#host;
  }

  [Symbol.dispose](): void {
    this.#resources.dispose();
  }

  #read(nowMs: number): FastPathHost {
    try {
      const isDue = nowMs - this.#readMs >= rereadMs;
      const changes = [isDue, this.#events.take(), this.#haveChainsChanged()];
      if (this.#host !== undefined && !changes.includes(true)) return this.#host;
      if (isDue) this.#readMs = nowMs;
      const links = this.#links();
      // A host with very many routes gets many notifications.
      const routingOf = (family: AddressFamily): HostRouting | Obstacle => {
        const known = this.#host?.[family];
        return !isDue && known && "kind" in known && known.kind === "many_routes"
          ? known
          : this.#routing(family, links);
      };
      return { 4: routingOf(4), 6: routingOf(6) };
    } catch (error) {
      if (!(error instanceof KernelError)) throw error;
      const obstacle: Obstacle = { kind: "unreadable", detail: error.message };
      return { 4: obstacle, 6: obstacle };
    }
  }

  #haveChainsChanged(): boolean {
    const generation = rulesetGeneration(this.#netfilter);
    if (generation === this.#generation) return false;
    const before = this.#chains;
    this.#chains = addressFamilies.map((family) =>
      findFilterChain(this.#netfilter, family, [tableName, guardTableName, padded(guardTableName)]),
    );
    this.#generation = generation;
    return !isDeepStrictEqual(before, this.#chains);
  }

  #links(): readonly [Link, Link] | Obstacle {
    const [outer, inner] = this.#devices.map(({ name, neighbours }): Link | Obstacle => {
      const device = findDevice(this.#routes, name);
      if (device === undefined || device.linkAddress === "") return { kind: "device", detail: name };
      return { device, silent: neighbours.read(this.#routes, device) };
    }) as [Link | Obstacle, Link | Obstacle];
    if ("kind" in outer) return outer;
    if ("kind" in inner) return inner;
    return hasIpsecPolicies() ? { kind: "ipsec" } : [outer, inner];
  }

  #routing(family: AddressFamily, links: readonly [Link, Link] | Obstacle): HostRouting | Obstacle {
    const filter = this.#chains[addressFamilies.indexOf(family)] ?? findLegacyTable(family);
    if (filter !== undefined) return { kind: "firewall", detail: filter };
    if ("kind" in links) return links;
    if (!hasOnlyUsualRules(this.#routes, family)) return { kind: "routing_rules" };
    const routes = readForwardingRoutes(family);
    if (routes === undefined) return { kind: "many_routes" };
    return { public: sideOf(family, links[0]), fabric: sideOf(family, links[1]), routes };
  }
}

function sideOf(family: AddressFamily, { device: { name, index, mtu }, silent }: Link): Side {
  const ownMtu = family === 6 ? readSysctl(deviceSysctlPath(6, name, "mtu")) : undefined;
  return {
    name,
    index,
    linkMtu: mtu,
    mtu: Math.min(mtu, Number(ownMtu ?? mtu)),
    silent: silent.filter((address) => familyOf(address) === family),
  };
}
