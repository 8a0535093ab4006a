/** The services of IPVS, and the matches for their packets. IPVS takes them in the input hook, and has no socket. */
import type { IpAddress } from "../../../core/flow/address.ts";
import type { Protocol } from "../../../core/flow/flow.ts";

/** It takes the packets for an address and port (0: all ports), or with a mark. */
export type VirtualService =
  { readonly protocol: Protocol; readonly address: IpAddress; readonly port: number } | { readonly mark: number };

export interface RealServer {
  readonly address: IpAddress;
  /** 0: the port that the client has named. */
  readonly port: number;
  /** Whether IPVS uses NAT for it. With direct routing or a tunnel, its replies bypass this host. */
  readonly translates: boolean;
}

export interface IpvsService {
  readonly service: VirtualService;
  readonly servers: readonly RealServer[];
}

export const routesDirectly = ({ servers }: IpvsService): boolean => servers.some(({ translates }) => !translates);

/** Whether connection tracking misses connections of these services. `isTracked`: net.ipv4.vs.conntrack is set. */
export const bypassesTracking = (services: readonly IpvsService[], isTracked: boolean): boolean =>
  services.some((service) => !isTracked || routesDirectly(service));

/** The host's firewall sets the marks, so a service with a mark may take any packet. */
export const mayServe = (service: VirtualService, address: IpAddress): boolean =>
  "mark" in service || service.address === address;

export function mayTake(service: VirtualService, address: IpAddress, protocol: Protocol, port: number): boolean {
  if ("mark" in service) return true;
  return service.address === address && service.protocol === protocol && [0, port].includes(service.port);
}

/** The matches don't test the address. */
export function serviceMatches(services: readonly VirtualService[], address: IpAddress, protocol: Protocol): string[] {
  const marks = services.flatMap((service) => ("mark" in service ? [service.mark] : []));
  const ports = services.flatMap((service) =>
    "port" in service && service.address === address && service.protocol === protocol ? [service.port] : [],
  );
  if (ports.includes(0)) return [`meta l4proto ${protocol}`];
  return [
    ...(ports.length === 0 ? [] : [`${protocol} dport { ${ports.join(", ")} }`]),
    ...(marks.length === 0 ? [] : [`meta l4proto ${protocol} meta mark { ${[...new Set(marks)].join(", ")} }`]),
  ];
}
