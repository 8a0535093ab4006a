/**
 * The devices and routing rules of this host that are not baton's. They are listed again only after the kernel has notified
 * of a change, so that a switch does not wait for the listings.
 */

import { type IpAddress, isLinkScoped } from "../../core/flow/address.ts";
import { isFloatingDevice } from "../../floating/routing.ts";
import type { FilteringBridge } from "../../host/dataplane/agent/agent-host.ts";
import { checksDevice, copiesDevice, proofDevice, routedDevice } from "../../host/dataplane/agent/on-host-routing.ts";
import type { HostRule } from "../../host/dataplane/agent/routing.ts";
import { isFloatingTable } from "../../host/dataplane/floating/layout.ts";
import { isChannelDevice } from "../../host/dataplane/nft/names.ts";
import { listDevices, type NetworkDevice } from "../../host/kernel/devices/device.ts";
import type { NetlinkSocket } from "../../host/kernel/netlink/netlink.ts";
import { isOwn } from "../../host/kernel/routing/ownership.ts";
import { sourceTowards } from "../../host/kernel/routing/route.ts";
import { RoutingEvents } from "../../host/kernel/routing/routing-events.ts";
import { listAllRules } from "../../host/kernel/routing/rule.ts";
import { readBridges } from "./bridges.ts";

export interface NetworkListing {
  readonly devices: readonly NetworkDevice[];
  /** Device of each address that can be a private one. Devices that are down are left out. */
  readonly deviceOf: ReadonlyMap<IpAddress, string>;
  /** As {@link readBridges} returns them. */
  readonly bridges: readonly FilteringBridge[];
  readonly rules: readonly HostRule[];
  readonly routesByMark: boolean;
  /** Source address of the IPv4 default route. A change of that route alone causes no notification here. */
  readonly defaultSource: IpAddress | undefined;
}

/** Reserved for documentation (RFC 5737), so that hosts have no route of their own for it. */
const outside = "192.0.2.254" as IpAddress;

const ownDevices: readonly string[] = [checksDevice, copiesDevice, proofDevice, routedDevice];

export class HostNetwork implements Disposable {
  readonly #routes: NetlinkSocket;
  readonly #events = new RoutingEvents();
  #listing: NetworkListing | undefined;

  constructor(routes: NetlinkSocket) {
    this.#routes = routes;
  }

  /** @throws KernelError */
  current(): NetworkListing {
    if (this.#events.take()) this.forget();
    this.#listing ??= this.#list();
    return this.#listing;
  }

  /** Makes the next call of {@link current} ask the kernel. */
  forget(): void {
    this.#listing = undefined;
  }

  [Symbol.dispose](): void {
    this.#events[Symbol.dispose]();
  }

  #list(): NetworkListing {
    const devices = listDevices(this.#routes).filter(
      (device) => !isChannelDevice(device.name) && !isFloatingDevice(device.name) && !ownDevices.includes(device.name),
    );
    const deviceOf = new Map(
      devices.flatMap(({ name, addresses, up }) =>
        addresses.filter(({ address }) => up && !isLinkScoped(address)).map(({ address }) => [address, name]),
      ),
    );
    const bridges = readBridges(this.#routes, devices);
    const all = listAllRules(this.#routes);
    const routesByMark = all.some(
      (rule) => rule.family === 4 && rule.mark !== undefined && (!isOwn(rule) || isFloatingTable(rule.table)),
    );
    const rules = all
      .filter((rule) => !isOwn(rule))
      .map(({ preference, table, from, to, mark, incomingDevice, selective }): HostRule => {
        const bySource = [to, mark, incomingDevice, selective].every((selector) => selector === undefined);
        return { preference, table, ...(bySource && from !== undefined && { source: from }) };
      });
    return { devices, deviceOf, bridges, rules, routesByMark, defaultSource: sourceTowards(this.#routes, outside) };
  }
}

/** Whether a device with addresses has been deleted and created again under the same name. */
export function hasRecreatedDevice(before: NetworkListing | undefined, now: NetworkListing): boolean {
  const indexes = new Map(before?.devices.map(({ name, index }) => [name, index]));
  return now.devices.some(
    ({ name, index, addresses }) => addresses.length > 0 && (indexes.get(name) ?? index) !== index,
  );
}
