/**
 * Routing rules with which a device forwards only packets that have baton's marks, if it forwarded none before (invariant D45).
 * They still apply when a firewall has removed baton's tables, and no agent restores them.
 */
import { type AddressFamily, addressFamilies } from "../../../core/flow/address.ts";
import type { GuardedDevices, Sysctl } from "../nft/ipv6-forwarding.ts";
import type { MarkLayout } from "../nft/mark.ts";
import { type AddressedDevice, clientDevices } from "./client-devices.ts";
import { checkTable } from "./on-host-routing.ts";
import type { Route, Rule } from "./routes.ts";

export const blackholeTable = checkTable + 1;
/** Directly before the main table, and so after every look-up of local addresses. */
const preference = 32_765;

interface Host {
  readonly marks: MarkLayout;
  readonly devices?: readonly AddressedDevice[];
  readonly routesByMark?: boolean;
  originalSysctl(path: string): string | undefined;
}

interface Limits {
  readonly routes: readonly Route[];
  readonly rules: readonly Rule[];
  readonly sysctls: readonly Sysctl[];
}

/**
 * IPv4's reverse-path filter meets these rules too, so it must know the packet's mark. That would change its result for packets
 * that another program routes by marks. Such a host therefore gets no rules for IPv4.
 */
export function forwardingLimits(ipv4: readonly string[], ipv6: GuardedDevices, host: Host): Limits {
  const pathOf = (device: string, key: string): string => `net/ipv4/conf/${device}/${key}`;
  const clients = clientDevices(host.devices ?? []);
  // A tunnel has its own filter.
  const limited: Record<AddressFamily, readonly string[]> = {
    4: clients.filter(
      (name) => !host.routesByMark && ipv4.includes(name) && host.originalSysctl(pathOf(name, "forwarding")) === "0",
    ),
    6: clients.filter((name) => ipv6 === "all" || ipv6.includes(name)),
  };
  const families = addressFamilies.filter((family) => limited[family].length > 0);
  const unmarked = { preference, mark: 0, mask: host.marks.mask, table: blackholeTable };
  return {
    routes: families.map((family) => ({ family, table: blackholeTable, destination: "default", kind: "blackhole" })),
    rules: families.flatMap((family) => limited[family].map((name) => ({ ...unmarked, family, incomingDevice: name }))),
    sysctls: families.includes(4)
      ? [...new Set([...clients, ...ipv4])].map((name) => ({ path: pathOf(name, "src_valid_mark"), value: "1" }))
      : [],
  };
}
