/** Next hops of this host's IPv4 default routes, from /proc/net/route. */
import { readFileSync } from "node:fs";
import { type IpAddress, ipAddressFromBytes } from "../../../core/flow/address.ts";

/** RTF_UP and RTF_GATEWAY in the kernel's linux/route.h. */
const viaGateway = 0x3;

export function defaultHops(): readonly IpAddress[] {
  return parseDefaultHops(readFileSync("/proc/self/net/route", "utf8"));
}

/** Addresses and masks are hexadecimal, in the byte order of the host. Of several next hops only the first is listed. */
export function parseDefaultHops(text: string): readonly IpAddress[] {
  const hops = text.split("\n").flatMap((line) => {
    const [, destination, gateway = "", flags = "", , , , mask] = line.split("\t");
    const isDefault = destination === "00000000" && mask === "00000000";
    if (!isDefault || (Number.parseInt(flags, 16) & viaGateway) !== viaGateway) return [];
    return [ipAddressFromBytes(Buffer.from(gateway, "hex").reverse())];
  });
  return [...new Set(hops)];
}
