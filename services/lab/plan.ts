/**
 * Computes the plan of a lab from its options: hosts, their network interfaces and routes, and the services that run
 * there. The same options always give the same plan, so only the options are stored.
 */
import { formatEndpoint } from "../../src/runtime/endpoint.ts";
import {
  clientNumber,
  fabricNumbers,
  gatewayPublicNumber,
  linkAddressFor,
  type Numbered,
  segmentNumber,
} from "./addresses.ts";
import type { Cable, Host, HostRole, NetworkName } from "./host.ts";
import type { LabEdge, LabOptions } from "./options.ts";
import { realHosts } from "./real-hosts.ts";

export type { Cable, Host, HostRole, NetworkName };

export type ClusterKind = "agent" | "gateway" | "tracker" | "coordinator" | "nats";
export type ServiceKind = ClusterKind | "floating-agent" | "keepalived" | "web" | ForeignKind;
type ForeignKind = "bird" | "ovn" | "provider" | "provider-door";

export interface Service {
  /** Name that users give to commands, such as agent-vm-a. */
  readonly name: string;
  readonly kind: ServiceKind;
  /** Name of the host on which it runs. */
  readonly host: string;
}

export interface LabPlan {
  readonly options: LabOptions;
  /** The namespace that contains the bridges. */
  readonly fabricNamespace: string;
  readonly hosts: readonly Host[];
  readonly services: readonly Service[];
}

const instanceLetters = "abcdefghi";

/** The hosts of a pair with keepalived. The first has the higher priority. */
export const pairHosts = ["lb1", "lb2"] as const;

type Layout = Pick<LabPlan, "hosts" | "services">;

const layouts: Readonly<Record<LabEdge, (options: LabOptions) => Layout>> = {
  gateways: clusterLayout,
  lan: (options) => routerLayout(options, {}, [neighbourHost(options)]),
  bgp: (options) => routerLayout(options, { router: "bird", instance: "bird" }),
  ovn: ovnLayout,
  cloud: (options) => routerLayout(options, { router: "provider", coordinator: "provider-door" }),
  keepalived: (options) => pairLayout(options, "instance", ["floating-agent", "keepalived", "web"]),
  "keepalived-alone": (options) => pairLayout(options, "server", ["keepalived", "web"]),
};

export function planLab(options: LabOptions): LabPlan {
  return { options, fabricNamespace: `${options.name}-fabric`, ...layouts[options.edge](options) };
}

function clusterLayout(options: LabOptions): Layout {
  const gateways = counted(options.gateways);
  const publicSides = gateways.map(gatewayPublicNumber);
  const fabricSides = gateways.flatMap((index) => fabricNumbers("gateway", index));
  const hosts = [
    ...counted(options.clients).map((index) => clientHost(options, index, publicSides)),
    ...gateways.map((index) => gatewayHost(options, index)),
    ...counted(options.instances).map((index) => instanceHost(options, index, fabricSides)),
    ...(["nats", "tracker", "coordinator"] as const).flatMap((role) =>
      counted(options[countOf[role]]).map((index) => controlHost(options, role, index)),
    ),
  ];
  return { hosts, services: hosts.flatMap((host) => servicesOf(host)) };
}

/** A cluster with a plain router in place of the gateways. `more`: a further service on each host of a role. */
function routerLayout(
  options: LabOptions,
  more: Partial<Record<HostRole, ForeignKind>>,
  others: readonly Host[] = [],
): Layout {
  const cluster = clusterLayout({ ...options, gateways: 1 }).hosts.map((host): Host => {
    if (host.role === "gateway") return { ...gatewayHost(options, 0, "router1"), role: "router" };
    // Only a cloud translates addresses, so the other instances need no second one.
    if (host.role !== "instance" || options.edge === "cloud") return host;
    return { ...host, cables: host.cables.map((cable) => ({ ...cable, numbers: cable.numbers.slice(0, 1) })) };
  });
  const plain = [...cluster, ...others];
  const hosts = options.hosts === "real" ? realHosts(plain, options) : plain;
  const further = hosts.flatMap(({ name, role }) => {
    const kind = more[role];
    return kind === undefined ? [] : { name: `${kind}-${name}`, kind, host: name };
  });
  return { hosts, services: [...hosts.flatMap(servicesOf), ...further] };
}

/** OVN has its own router. Its service belongs to a host in the fabric, which shows when that router answers. */
function ovnLayout(options: LabOptions): Layout {
  const { hosts, services } = routerLayout(options, { nats: "ovn" });
  const [first] = services.filter(({ kind }) => kind === "ovn");
  return {
    hosts: hosts.filter(({ role }) => role !== "router"),
    services: [...services.filter(({ kind }) => kind !== "ovn"), ...(first ? [{ ...first, name: "ovn" }] : [])],
  };
}

/** A client on the instances' own network. */
function neighbourHost(options: LabOptions): Host {
  const cables = [fabricCable(options, "neighbour1", "eth0", fabricNumbers("neighbour", 0))];
  return { ...named(options, "neighbour1"), role: "client", cables, defaultVia: [], forwards: false };
}

/** Two hosts with these services, and their clients on the same network. */
function pairLayout(options: LabOptions, role: HostRole, kinds: readonly ServiceKind[]): Layout {
  const onSegment = (name: string, number: Numbered): Omit<Host, "role"> => ({
    ...named(options, name),
    cables: [fabricCable(options, name, "eth0", [number])],
    defaultVia: [],
    forwards: false,
  });
  const clients = counted(options.clients).map(
    (index): Host => ({ ...onSegment(`client${index + 1}`, segmentNumber("client", index)), role: "client" }),
  );
  const pair = pairHosts.map(
    (name, index): Host => ({ ...onSegment(name, segmentNumber("server", index)), role, bindsAnyAddress: true }),
  );
  const services = pairHosts.flatMap((host) =>
    kinds.map((kind) => ({ name: `${kind.replace("floating-", "")}-${host}`, kind, host })),
  );
  return { hosts: [...clients, ...pair], services };
}

const countOf = { nats: "nats", tracker: "trackers", coordinator: "coordinators" } as const;

export function hostNamed(plan: LabPlan, name: string): Host | undefined {
  return plan.hosts.find((host) => host.name === name);
}

export function serviceNamed(plan: LabPlan, name: string): Service | undefined {
  return plan.services.find((service) => service.name === name);
}

export function hostsOf(plan: LabPlan, role: HostRole): readonly Host[] {
  return plan.hosts.filter((host) => host.role === role);
}

/** Returns the address on the fabric on which the host's services listen. */
export function fabricAddress(host: Host): string {
  const number = host.cables.find((cable) => cable.network === "fabric")?.numbers[0];
  if (number === undefined) throw new Error(`${host.name} has no address on the fabric`);
  return number[host.families[0]];
}

export function fabricEndpoint(host: Host, port: number): string {
  return formatEndpoint(fabricAddress(host), port);
}

/** Reports whether a namespace can belong to the lab of that name, whatever the lab's options were. */
export function isNamespaceOf(lab: string, namespace: string): boolean {
  if (!namespace.startsWith(`${lab}-`)) return false;
  return /^(?:fabric|vm-[a-i]|(?:client|neighbour|gw|router|lb|nats|tracker|coordinator)[1-9])$/.test(
    namespace.slice(lab.length + 1),
  );
}

function clientHost(options: LabOptions, index: number, defaultVia: readonly Numbered[]): Host {
  const cable = clientsCable(options, `client${index + 1}`, clientNumber(index));
  return { ...named(options, `client${index + 1}`), role: "client", cables: [cable], defaultVia, forwards: false };
}

function gatewayHost(options: LabOptions, index: number, name = `gw${index + 1}`): Host {
  const cables: Cable[] = [
    clientsCable(options, name, gatewayPublicNumber(index)),
    fabricCable(options, name, "eth1", fabricNumbers("gateway", index)),
  ];
  return { ...named(options, name), role: "gateway", cables, defaultVia: [], forwards: true };
}

function instanceHost(options: LabOptions, index: number, defaultVia: readonly Numbered[]): Host {
  const name = `vm-${instanceLetters[index]}`;
  const cables = [fabricCable(options, name, "eth0", fabricNumbers("instance", index))];
  return { ...named(options, name), role: "instance", cables, defaultVia, forwards: false };
}

function controlHost(options: LabOptions, role: "nats" | "tracker" | "coordinator", index: number): Host {
  const name = `${role}${index + 1}`;
  const cables = [fabricCable(options, name, "eth0", fabricNumbers(role, index))];
  return { ...named(options, name), role, cables, defaultVia: [], forwards: false };
}

function named(options: LabOptions, name: string): Pick<Host, "name" | "namespace" | "families"> {
  return {
    name,
    namespace: `${options.name}-${name}`,
    families: options.family === "ipv6" ? ["ipv6"] : ["ipv4", "ipv6"],
  };
}

function fabricCable(options: LabOptions, host: string, device: Cable["device"], numbers: readonly Numbered[]): Cable {
  return { ...cableEnds(numbers), device, port: `f-${host}`, network: "fabric", mtu: options.mtu };
}

function clientsCable(options: LabOptions, host: string, number: Numbered): Cable {
  return { ...cableEnds([number]), device: "eth0", port: `c-${host}`, network: "clients", mtu: options.clientMtu };
}

function cableEnds(numbers: readonly Numbered[]): { numbers: readonly Numbered[]; linkAddress: string } {
  return { numbers, linkAddress: linkAddressFor(numbers[0]?.ipv4 ?? "0.0.0.0") };
}

function servicesOf(host: Host): Service[] {
  switch (host.role) {
    case "client":
    case "server":
    case "router":
      return [];
    case "instance":
      return [{ name: `agent-${host.name}`, kind: "agent", host: host.name }];
    case "gateway":
      return [{ name: `gateway-${host.name}`, kind: "gateway", host: host.name }];
    case "nats":
    case "tracker":
    case "coordinator":
      return [{ name: host.name, kind: host.role, host: host.name }];
    default:
      return host.role satisfies never;
  }
}

function counted(count: number): readonly number[] {
  return Array.from({ length: count }, (_, index) => index);
}
