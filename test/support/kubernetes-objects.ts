/** Paths and objects for the imitation of the Kubernetes API. */
export const paths = {
  services: "/api/v1/services",
  nodes: "/api/v1/nodes",
  pods: "/api/v1/pods",
  daemonSets: "/apis/apps/v1/daemonsets",
  configMaps: "/api/v1/configmaps",
  events: "/api/v1/namespaces/default/events",
  leases: "/apis/coordination.k8s.io/v1/namespaces/baton/leases",
} as const;

export const chartLease = { metadata: { labels: { "baton/installation": "baton" } } } as const;
export const servicePort = 7_000;

export function serviceObject(addresses: readonly string[], metadata: object = {}, spec: object = {}): object {
  return {
    metadata: { namespace: "default", ...metadata },
    spec: { type: "LoadBalancer", ports: ["TCP", "UDP"].map((protocol) => ({ protocol, port: servicePort })), ...spec },
    status: { loadBalancer: { ingress: addresses.map((ip) => ({ ip })) } },
  };
}

export function nodeLease(node: string, address: string, claims: readonly string[] = [], state = "active"): object {
  const annotations = {
    "baton/boot-id": "first",
    "baton/state": state,
    "baton/addresses": address,
    "baton/claims": claims.join(" "),
  };
  return {
    metadata: { ...chartLease.metadata, annotations },
    spec: { holderIdentity: node, renewTime: new Date().toISOString() },
  };
}
