/** Finds the ports at which this host serves clients of its floating addresses. */
import { readFileSync } from "node:fs";
import type { FloatingAddress } from "../../host/dataplane/floating/layout.ts";
import { isFollowed } from "../../host/dataplane/floating/ports.ts";
import { listIpvsServices } from "../../host/kernel/ipvs.ts";
import { listTcpListeners, listTcpSockets, listUdpPorts } from "../../host/kernel/sockets/sock-diag.ts";
import { type Census, countOf } from "../census.ts";
import { listenersOf } from "../planned/listeners.ts";
import { type Service, servicesMax } from "../planned/wish.ts";

/** DNS, DHCP, NTP, SNMP and local name services. Most hosts have such sockets, and they have no lasting flows. */
const hostUdpPorts = [53, 67, 68, 111, 123, 161, 546, 547, 5353, 5355];

const firstEphemeralPort = (): number =>
  Number.parseInt(readFileSync("/proc/sys/net/ipv4/ip_local_port_range", "utf8"), 10);

function virtualPorts({ address }: FloatingAddress, protocol: Service["protocol"]): number[] {
  return listIpvsServices().flatMap(({ service }) =>
    "port" in service && service.address === address && service.protocol === protocol && service.port > 0
      ? service.port
      : [],
  );
}

/** With `keep: planned`, baton learns UDP flows only during a drain. Until then, a UDP server counts in their place. */
export function mayHaveConnections(census: Census, addresses: readonly FloatingAddress[]): boolean {
  const chosenFrom = firstEphemeralPort();
  const servesUdp = (entry: FloatingAddress): boolean =>
    [...(listUdpPorts(census.diag, entry.address) ?? []), ...virtualPorts(entry, "udp")].some(
      (port) => port < chosenFrom && !hostUdpPorts.includes(port) && isFollowed(entry, "udp", port),
    );
  return (
    [...census.connections(addresses).values()].some((connections) => countOf(connections) > 0) ||
    addresses.some((entry) => entry.keep === "planned" && census.holds(entry.address) && servesUdp(entry))
  );
}

/**
 * A port is in use if it has a connection or had one in the last minute, or if a server listens there at the address alone. Of
 * more than {@link servicesMax} ports it returns the lowest.
 */
export function servicesInUse(census: Census, addresses: readonly FloatingAddress[]): Service[] {
  const [listens, connections] = [listenersOf(census), census.connections(addresses)];
  const ended = listTcpSockets(census.diag, { states: ["TIME_WAIT"] });
  // A port that the kernel has chosen, as for FTP's data, is another one at the peer.
  const chosenFrom = firstEphemeralPort();
  const bound = listTcpListeners(census.diag).filter(({ localPort }) => localPort < chosenFrom);
  const others = Map.groupBy([...ended, ...bound], ({ local }) => local);
  const services = addresses.flatMap((entry) => {
    const { address } = entry;
    const { sockets = [], translated = [], udp = [] } = connections.get(address) ?? {};
    const at = (protocol: Service["protocol"], ports: readonly number[]): Service[] =>
      [...new Set(ports)]
        .filter((port) => isFollowed(entry, protocol, port))
        .map((port) => ({ address, protocol, port }));
    const own = [...sockets, ...(others.get(address) ?? [])].map(({ localPort }) => localPort);
    const passedOn = translated.flatMap(({ original }) =>
      original.destination === address ? original.destinationPort : [],
    );
    const ofUdp = udp.map(({ port }) => port).filter((port) => port < chosenFrom);
    return [
      ...at("tcp", [...own, ...passedOn, ...virtualPorts(entry, "tcp")]),
      ...at("udp", [...ofUdp, ...virtualPorts(entry, "udp")]),
    ];
  });
  return services
    .filter(listens)
    .sort((a, b) => a.port - b.port)
    .slice(0, servicesMax);
}
