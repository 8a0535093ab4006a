/** Reads Services, and chooses the ports whose connections baton keeps. Pure. */
import { type IpAddress, isLinkScoped, parseIpAddress } from "../core/flow/address.ts";
import { addressesMax, type BalancedPort, portsMax } from "../host/dataplane/balanced/layout.ts";
import { truthWords } from "../runtime/config.ts";
import type { ApiObject, Collection } from "./api.ts";
import type { Settings } from "./config.ts";

export const keepAnnotation = "baton/keep-connections";
const otherProxyLabel = "service.kubernetes.io/service-proxy-name";

export interface ServiceObject extends ApiObject {
  readonly spec?: {
    readonly type?: string;
    readonly ports?: readonly { readonly protocol?: string; readonly port: number }[];
    readonly healthCheckNodePort?: number;
  };
  readonly status?: {
    readonly loadBalancer?: { readonly ingress?: readonly { readonly ip?: string; readonly ipMode?: string }[] };
  };
}

/** A Service of the type LoadBalancer that has an address. */
export interface Service {
  readonly name: string;
  readonly namespace: string;
  readonly uid: string;
  readonly ports: readonly BalancedPort[];
  readonly isWanted: boolean;
  /** Why baton can't keep its connections. */
  readonly fault: string | undefined;
  /** With the traffic policy Local, each node says at this port whether it has a ready pod. */
  readonly healthPort: number | undefined;
}

export function serviceCollection({ services }: Pick<Settings, "services">): Collection<ServiceObject, Service> {
  // Before Kubernetes 1.31 the server can't select by type.
  return { path: "/api/v1/services", read: (object) => readService(object, services === "all") };
}

function readService({ metadata, spec, status }: ServiceObject, isDefault: boolean): Service | undefined {
  const ingress = status?.loadBalancer?.ingress ?? [];
  if (spec?.type !== "LoadBalancer" || ingress.length === 0) return undefined;
  const addresses = ingress
    .flatMap(({ ip = "", ipMode }) => (ipMode !== "Proxy" && parseIpAddress(ip)) || [])
    .filter((address) => !isLinkScoped(address));
  const ports = addresses.flatMap((address) =>
    (spec.ports ?? []).flatMap(({ protocol: name = "TCP", port }): BalancedPort[] => {
      const protocol = name.toLowerCase();
      return (protocol === "tcp" || protocol === "udp") && port === (port & 0xffff)
        ? [{ address, protocol, port }]
        : [];
    }),
  );
  const word = metadata.annotations?.[keepAnnotation]?.trim().toLowerCase();
  const isAskedFor = word ? truthWords.get(word) : isDefault;
  const fault = firstThatHolds([
    [isAskedFor === undefined, `its annotation ${keepAnnotation} is neither "true" nor "false"`],
    [metadata.labels?.[otherProxyLabel] !== undefined, "another proxy than kube-proxy serves it"],
    [addresses.length === 0, "its load balancer does not bring an IP address to the nodes"],
    [ports.length === 0, "it has no TCP or UDP port"],
  ]);
  const { name, namespace = "", uid } = metadata;
  return { name, namespace, uid, ports, isWanted: isAskedFor !== false, fault, healthPort: spec.healthCheckNodePort };
}

const firstThatHolds = (faults: readonly [boolean, string][]): string | undefined =>
  faults.find(([holds]) => holds)?.[1];

export interface Choice {
  readonly taken: readonly Service[];
  readonly refused: ReadonlyMap<Service, string>;
}

/** Sorts by uid, so that all nodes leave out the same Services when a limit is reached. */
export function chooseServices(services: readonly Service[], nodeAddresses: ReadonlySet<IpAddress>): Choice {
  const taken: Service[] = [];
  const refused = new Map<Service, string>();
  const addresses = new Set<IpAddress>();
  let ports = 0;
  for (const service of services.filter(({ isWanted }) => isWanted).sort((a, b) => (a.uid < b.uid ? -1 : 1))) {
    const added = new Set(service.ports.map(({ address }) => address).filter((address) => !addresses.has(address)));
    const fault =
      service.fault ??
      firstThatHolds([
        [[...added].some((address) => nodeAddresses.has(address)), "its address is a node's own, which never moves"],
        [addresses.size + added.size > addressesMax, `the Services have more than ${addressesMax} addresses`],
        [ports + service.ports.length > portsMax, `the Services have more than ${portsMax} ports`],
      ]);
    if (fault !== undefined) refused.set(service, fault);
    else {
      taken.push(service);
      ports += service.ports.length;
      for (const address of added) addresses.add(address);
    }
  }
  return { taken, refused };
}
