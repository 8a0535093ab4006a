/**
 * The sysctls with which a host forwards IPv6 packets, and otherwise behaves as before.
 *
 * Since Linux 6.17, `force_forwarding` does that for one device. Older kernels forward on all devices or on none. When
 * they begin, they delete the routes of router advertisements unless `accept_ra` is 2, and they announce every device
 * as a router until its own `forwarding` is 0 again.
 */
import { familyOf, type IpAddress, isLinkScoped } from "../../../core/flow/address.ts";

export interface Sysctl {
  /** Path below /proc/sys. */
  readonly path: string;
  readonly value: string;
}

/** Devices that forward only because baton has enabled it. Only baton's own packets may be forwarded from them. */
export type GuardedDevices = readonly string[] | "all";

export interface Ipv6Forwarding {
  /** To be set in this order, and restored in the opposite one. */
  readonly sysctls: readonly Sysctl[];
  readonly guarded: GuardedDevices;
}

export interface ForwardingHost {
  /** Device of each address. */
  readonly deviceOf: ReadonlyMap<IpAddress, string>;
  /** The value that a sysctl has without baton; undefined if the kernel lacks it. */
  originalSysctl(path: string): string | undefined;
}

/** @param devices those on which the packets arrive */
export function ipv6Forwarding(devices: readonly string[], host: ForwardingHost): Ipv6Forwarding {
  const original = (device: string, name: string) => host.originalSysctl(pathOf(device, name));
  const set = (name: string, value: string) => (device: string) => ({ path: pathOf(device, name), value });
  const everywhere = devices.length === 0 ? undefined : original("all", "forwarding");
  if (everywhere === undefined) return { sysctls: [], guarded: [] };
  if (original("all", "force_forwarding") !== undefined) {
    const guarded = devices.filter((device) => everywhere === "0" && original(device, "force_forwarding") !== "1");
    return { sysctls: devices.map(set("force_forwarding", "1")), guarded };
  }
  const enable = set("forwarding", "1")("all");
  if (everywhere !== "0") return { sysctls: [enable], guarded: [] };
  const used = [...host.deviceOf].filter(([address]) => familyOf(address) === 6 && !isLinkScoped(address));
  const hosts = [...new Set([...used.map(([, device]) => device), ...devices]), "default"].filter(
    (device) => original(device, "forwarding") === "0",
  );
  const advertised = hosts.filter((device) => device !== "default" && original(device, "accept_ra") === "1");
  return {
    sysctls: [...advertised.map(set("accept_ra", "2")), enable, ...hosts.map(set("forwarding", "0"))],
    guarded: "all",
  };
}

function pathOf(device: string, name: string): string {
  return `net/ipv6/conf/${device}/${name}`;
}
