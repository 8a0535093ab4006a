/**
 * `--hosts real`: gives the instances a second device, strict reverse-path filters, and their provider's addressing.
 * eth0 stays in the fabric. eth1 is the uplink, and has the default route except behind OVN.
 */
import {
  fabricNumbers,
  fabricPrefixes,
  lanNumbers,
  linkAddressFor,
  type Numbered,
  segmentNumber,
} from "./addresses.ts";
import type { Cable, Host } from "./host.ts";
import type { LabOptions } from "./options.ts";

const segmentRouter: Numbered = { ipv4: "10.0.1.1", ipv6: "2001:db8:1::1" };
/** As at Hetzner, it is outside the servers' network. */
const cloudRouter: Numbered = { ...segmentRouter, ipv4: "172.31.1.1" };
const cloudServers = "192.0.2";
const privateTable = 100;

export function realHosts(hosts: readonly Host[], options: LabOptions): readonly Host[] {
  const instances = hosts.filter(({ role }) => role === "instance");
  const isCloud = options.edge === "cloud";
  const router = isCloud ? cloudRouter : segmentRouter;
  const uplink = ({ name }: Host, device: Cable["device"], number: Numbered): Cable => ({
    device,
    port: `u-${name}`,
    network: "uplink",
    linkAddress: linkAddressFor(number.ipv4),
    mtu: options.clientMtu,
    numbers: [number],
  });
  const connected = hosts.map((host): Host => {
    if (host.role === "router") return { ...host, cables: [...host.cables, uplink(host, "eth2", router)] };
    if (host.name === "neighbour1") return { ...host, cables: [uplink(host, "eth0", segmentNumber("client", 0))] };
    if (host.role !== "instance") return host;
    const number = segmentNumber("server", instances.indexOf(host));
    const own = isCloud ? { ...number, ipv4: `${cloudServers}.${number.ipv4.split(".")[3]}` } : number;
    const defaultVia = options.edge === "ovn" ? host.defaultVia : [router];
    return { ...host, cables: [...host.cables, uplink(host, "eth1", own)], defaultVia };
  });
  return connected.map((host) => ({
    ...(isCloud ? inCloud(host) : host),
    ...(host.role === "instance" && { filtersStrictly: true as const }),
  }));
}

/** Hetzner's addresses and routes. Replies from a private address leave by its device, as on AWS with a second interface. */
function inCloud(host: Host): Host {
  if (host.role === "client") return host;
  if (host.role === "router")
    return { ...host, sendsNoRedirects: true, routes: [`route add ${cloudServers}.0/24 dev eth2`] };
  const gateway = fabricNumbers("gateway", 0)[0]?.ipv4;
  const own = [...(host.cables[0]?.numbers ?? []), lanNumbers[0]];
  const ofInstance = [
    `route add ${cloudRouter.ipv4} dev eth1`,
    `route add default via ${gateway} table ${privateTable}`,
    ...own.map(({ ipv4 }) => `rule add from ${ipv4} table ${privateTable}`),
  ];
  const routes = [`route add ${gateway} dev eth0`, `route add ${fabricPrefixes[0]} via ${gateway}`];
  return { ...host, ipv4PrefixLength: 32, routes: [...routes, ...(host.role === "instance" ? ofInstance : [])] };
}
