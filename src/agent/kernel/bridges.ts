/** Finds the bridges of this host that pass their frames to the hooks of IP. */

import { type AddressFamily, addressFamilies } from "../../core/flow/address.ts";
import type { FilteringBridge } from "../../host/dataplane/agent/agent-host.ts";
import { type Device, inspectDevice } from "../../host/kernel/devices/device.ts";
import type { NetlinkSocket } from "../../host/kernel/netlink/netlink.ts";
import { readSysctl } from "../../host/kernel/sysctl.ts";

/** The sysctl for all bridges, and the attribute of a single one (IFLA_BR_NF_CALL_IPTABLES and _IP6TABLES). */
const switches: Readonly<Record<AddressFamily, { readonly sysctl: string; readonly field: number }>> = {
  4: { sysctl: "net/bridge/bridge-nf-call-iptables", field: 36 },
  6: { sysctl: "net/bridge/bridge-nf-call-ip6tables", field: 37 },
};

/** The bridges among the devices. Each has the families for which its own attributes turn filtering on. */
export function readBridges(routes: NetlinkSocket, devices: readonly Device[]): readonly FilteringBridge[] {
  return devices
    .filter(({ kind }) => kind === "bridge")
    .map(({ name, linkAddress }) => {
      const data = inspectDevice(routes, name)?.data;
      return { name, linkAddress, families: addressFamilies.filter((family) => data?.u8(switches[family].field)) };
    });
}

/** Adds what the sysctls say now. They exist only while the module `br_netfilter` is loaded, and cause no notification. */
export function filteringBridges(bridges: readonly FilteringBridge[]): readonly FilteringBridge[] {
  if (bridges.length === 0) return [];
  const values = new Map(addressFamilies.map((family) => [family, readSysctl(switches[family].sysctl)]));
  return bridges.flatMap((bridge) => {
    const families = addressFamilies.filter((family) => {
      const value = values.get(family);
      return value !== undefined && (value !== "0" || bridge.families.includes(family));
    });
    return families.length === 0 ? [] : { ...bridge, families };
  });
}
