/** What the API of the test cluster says at this moment. */
import type { Cluster, NodeName } from "./cluster.ts";
import { type ApiObject, type EndpointSlice, isReady, Mirror, type Pod, type ServiceEvent } from "./mirror.ts";
import type { Service } from "./services.ts";

export class View implements Disposable {
  readonly pods: Mirror<Pod>;
  /** Those in baton's namespace. */
  readonly leases: Mirror<ApiObject>;
  readonly #events: Mirror<ServiceEvent>;
  readonly #nodes: Mirror<ApiObject>;
  readonly #slices: Mirror<EndpointSlice>;

  constructor(cluster: Cluster) {
    this.pods = new Mirror(cluster, "/api/v1/pods");
    this.leases = new Mirror(cluster, "/apis/coordination.k8s.io/v1/namespaces/baton/leases");
    this.#events = new Mirror(cluster, "/api/v1/namespaces/default/events");
    this.#nodes = new Mirror(cluster, "/api/v1/nodes");
    this.#slices = new Mirror(cluster, "/apis/discovery.k8s.io/v1/endpointslices");
  }

  readyPod(app: string, node: NodeName): Pod | undefined {
    return this.pods.labelled("app", app).find((pod) => pod.spec.nodeName === node && isReady(pod));
  }

  label(node: NodeName, label: string): string | undefined {
    return this.#nodes.items.find(({ metadata }) => metadata.name === node)?.metadata.labels?.[label];
  }

  /** The node of each endpoint. A pod is an endpoint in each family. */
  endpoints({ name }: Service, condition: "ready" | "serving"): NodeName[] {
    const all = this.#slices.labelled("kubernetes.io/service-name", name).flatMap(({ endpoints }) => endpoints ?? []);
    return all.filter(({ conditions }) => conditions[condition]).map(({ nodeName }) => nodeName);
  }

  claims(node: NodeName): string[] {
    const lease = this.leases.items.find(({ metadata }) => metadata.name === `baton-node-${node}`);
    return lease?.metadata.annotations?.["baton/claims"]?.split(" ") ?? [];
  }

  events({ name }: Service): ServiceEvent[] {
    return this.#events.items.filter(({ involvedObject }) => involvedObject.name === name);
  }

  [Symbol.dispose](): void {
    for (const mirror of [this.pods, this.leases, this.#events, this.#nodes, this.#slices]) mirror[Symbol.dispose]();
  }
}
