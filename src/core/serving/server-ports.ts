/** Tells the ports of servers from those at which a host has sockets for its own needs. */
import { ports } from "../api/ports.ts";
import type { Protocol } from "../flow/flow.ts";

/** Linux's default. Servers listen below it. */
export const firstEphemeralPort = 32_768;

/** DHCP clients, rpcbind, NTP, SNMP, multicast DNS and LLMNR. */
const housekeepingPorts: Readonly<Record<Protocol, readonly number[]>> = {
  tcp: [5355],
  udp: [68, 111, 123, 161, 546, 5353, 5355],
};

/** Trackers, agents and gateways have the three admin ports after the coordinator's. */
const batonPorts: readonly number[] = [...Object.values(ports), ...[1, 2, 3].map((offset) => ports.admin + offset)];

export function isHousekeepingPort(protocol: Protocol, port: number): boolean {
  return housekeepingPorts[protocol].includes(port);
}

/** baton's own services differ from host to host. */
export function isBatonPort(port: number): boolean {
  return batonPorts.includes(port);
}
