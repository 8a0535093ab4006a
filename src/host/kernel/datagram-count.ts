/** Reads the kernel's own count of UDP datagrams, which costs a packet nothing. */
import { readKernelText } from "../../runtime/kernel-text.ts";

/**
 * The datagrams that the sockets of this network namespace have received, including those of the kernel, such as WireGuard's.
 * Undefined if the kernel does not say.
 */
export function countReceivedDatagrams(): number | undefined {
  const ipv4 = /^Udp: (\d+)/m.exec(readKernelText("/proc/self/net/snmp"))?.[1];
  const ipv6 = /^Udp6InDatagrams\s+(\d+)/m.exec(readKernelText("/proc/self/net/snmp6"))?.[1];
  return ipv4 === undefined ? undefined : Number(ipv4) + Number(ipv6 ?? 0);
}
