/** Finds the strict reverse-path filters (rp_filter 1) that would drop packets of old connections on a host with several devices. */
import { familyOf, type Prefix, prefixContains } from "../../../core/flow/address.ts";
import { type Link, localEndOf } from "../../../core/node/state.ts";
import type { ForwardingHost, Sysctl } from "../nft/ipv6-forwarding.ts";
import { type AddressedDevice, clientDevices } from "./client-devices.ts";

interface Host extends ForwardingHost {
  readonly devices?: readonly AddressedDevice[];
  readonly rules: readonly { readonly source?: Prefix }[];
}

const pathOf = (device: string): string => `net/ipv4/conf/${device}/rp_filter`;

/** The kernel uses the higher of the two values. */
export function hasStrictFilter(device: string, read: (path: string) => string | undefined): boolean {
  return Math.max(...["all", device].map((name) => Number(read(pathOf(name)) ?? 0))) === 1;
}

/** Makes those filters loose. */
export function looseFilters(links: readonly Link[], host: Host): Sysctl[] {
  const all = clientDevices(host.devices ?? []);
  if (all.length < 2) return [];
  const devices = links.flatMap((link): readonly string[] => {
    const own = host.deviceOf.get(localEndOf(link));
    if (own === undefined || familyOf(link.localPrivate) === 6) return [];
    const isOnHost = link.hostAddress !== undefined;
    // A direct channel brings the clients' packets to the owner's private device.
    if (link.ownerEnd) return link.kind === "direct" && isOnHost ? [own] : [];
    // The holder routes a packet with the owner's address, so the filter misses a rule that selects a table by its own.
    const differs = ({ source }: Host["rules"][number]): boolean =>
      source !== undefined && prefixContains(source, link.localPrivate) !== prefixContains(source, link.peerPrivate);
    if (!host.rules.some(differs)) return [];
    return isOnHost ? all : [own];
  });
  return [...new Set(devices)]
    .filter((device) => hasStrictFilter(device, host.originalSysctl))
    .map((device) => ({ path: pathOf(device), value: "2" }));
}
