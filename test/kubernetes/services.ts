/** The Services of the test cluster: one for each announcer and traffic policy, each with an address of both families. */
import { ports } from "../../services/lab/traffic/protocol.ts";
import type { IpAddress } from "../../src/core/flow/address.ts";
import type { Cluster } from "./cluster.ts";

/** MetalLB in layer 2, MetalLB with BGP, and kube-vip. */
const announcers = ["layer2", "ecmp", "kube-vip"] as const;
const policies = ["Cluster", "Local"] as const;

export interface Service {
  readonly name: string;
  readonly announcer: (typeof announcers)[number];
  readonly policy: (typeof policies)[number];
  readonly addresses: readonly IpAddress[];
}

export const services: readonly Service[] = policies.flatMap((policy, row) =>
  announcers.map((announcer, column) => {
    const [network, host] = [announcer === "ecmp" ? 9 : 1, `1${row}${column}`];
    const addresses = [`10.0.${network}.${host}`, `fd00:${network}::${host}`] as IpAddress[];
    return { name: `${announcer}-${policy.toLowerCase()}`, announcer, policy, addresses };
  }),
);

export const withPolicy = (wanted: Service["policy"]): Service[] => services.filter(({ policy }) => policy === wanted);

export function named(wanted: string): Service {
  const service = services.find(({ name }) => name === wanted);
  if (service === undefined) throw new Error(`there is no Service ${wanted}`);
  return service;
}

/** Also assigns the addresses, as the controller of a load balancer does. */
export async function createServices(cluster: Cluster): Promise<void> {
  const objects = services.map(({ name, policy, addresses }) => ({
    apiVersion: "v1",
    kind: "Service",
    metadata: { name },
    spec: {
      type: "LoadBalancer",
      ipFamilyPolicy: "RequireDualStack",
      externalTrafficPolicy: policy,
      selector: { app: "ingress" },
      ports: [
        { name: "echo", port: ports.echo },
        { name: "http", port: ports.http },
        { name: "datagrams", port: ports.datagrams, protocol: "UDP" },
      ],
    },
    status: { loadBalancer: { ingress: addresses.map((ip) => ({ ip })) } },
  }));
  await cluster.apply(objects);
  await cluster.apply(objects, "--subresource status");
}
