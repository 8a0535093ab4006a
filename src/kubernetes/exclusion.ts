/** Finds the Services that would suffer if a node stopped announcing. That concerns all of them, also those that baton leaves out. */
import { chooseClaimants } from "../balanced/claimants.ts";
import { type BalancedPort, idOf } from "../host/dataplane/balanced/layout.ts";
import type { Api } from "./api.ts";
import type { ServiceEvent } from "./events.ts";
import type { hasReadyPod } from "./kube-proxy.ts";
import type { NodeLease } from "./leases.ts";
import { mayAnnounce, readNode } from "./nodes.ts";
import type { Service } from "./services.ts";

export interface ExclusionParts {
  readonly api: Api;
  readonly hasReadyPod: typeof hasReadyPod;
  hasConnections(ports: readonly BalancedPort[], signal: AbortSignal): Promise<boolean>;
  /** Of the nodes that don't answer this one through the tunnel. */
  deadIds(): ReadonlySet<number>;
}

const isClaimed = ({ ports }: Service, { claims }: NodeLease): boolean =>
  ports.some(({ address }) => claims.includes(address));

function objections(
  services: readonly Service[],
  { node }: NodeLease,
  reason: ServiceEvent["reason"],
  cause: string,
): ServiceEvent[] {
  return services.map((service) => ({
    service,
    reason,
    message: `Node ${node} goes on announcing during its drain, because ${cause}`,
  }));
}

export class Exclusion {
  readonly #parts: ExclusionParts;
  /** The Services with the policy Local of which the node has had a ready pod. A pod that terminates may still serve. */
  readonly #hosted = new Set<string>();

  constructor(parts: ExclusionParts) {
    this.#parts = parts;
  }

  /** Those that only this node can announce. */
  async silenced(
    services: readonly Service[],
    own: NodeLease,
    nodes: readonly NodeLease[],
    signal: AbortSignal,
  ): Promise<ServiceEvent[]> {
    const { api, hasReadyPod } = this.#parts;
    const servedAt = async ({ address }: NodeLease, some: readonly Service[]): Promise<Set<Service>> => {
      const answers = await Promise.all(
        some.map(({ healthPort }) => healthPort === undefined || hasReadyPod(address, healthPort, signal)),
      );
      return new Set(some.filter((_, at) => answers[at]));
    };
    for (const { uid } of await servedAt(own, services)) this.#hosted.add(uid);
    let left = services.filter((service) => this.#hosted.has(service.uid) || isClaimed(service, own));
    for (const other of nodes.filter(({ node }) => node !== own.node)) {
      if (left.length === 0) break;
      const node = await readNode(api, other.node, signal);
      if (node === undefined || !mayAnnounce(node)) continue;
      // Of two nodes that drain together, only one may rely on the other.
      if (node.spec?.unschedulable && other.node < own.node) continue;
      const served = await servedAt(other, left);
      left = left.filter((service) => !served.has(service));
    }
    return objections(left, own, "OnlyNode", "no other node can serve this Service");
  }

  /** Those whose connections at this node baton could not keep. */
  async broken(
    services: readonly Service[],
    taken: readonly Service[],
    own: NodeLease,
    nodes: readonly NodeLease[],
    signal: AbortSignal,
  ): Promise<ServiceEvent[]> {
    const { api, hasConnections, deadIds } = this.#parts;
    const because = (cause: string, some: readonly Service[]): ServiceEvent[] =>
      objections(some, own, "DrainUnguarded", cause);
    const [dead, claimed] = [deadIds(), taken.filter((service) => isClaimed(service, own))];
    const unfit = nodes.filter(({ state, address }) => state !== "active" || dead.has(idOf(address)));
    for (const other of claimed.length > 0 ? unfit : []) {
      const node = await readNode(api, other.node, signal);
      if (node !== undefined && mayAnnounce(node))
        return because(`node ${other.node} can't hand packets to it`, claimed);
    }
    const { crowded } = chooseClaimants(own.claims, nodes, new Set(), new Set(unfit.map(({ address }) => address)));
    if (crowded.size > 0)
      return because(
        "too many nodes have connections of this Service",
        claimed.filter(({ ports }) => ports.some(({ address }) => crowded.has(address))),
      );
    const leftOut = services.filter((service) => !taken.includes(service));
    const ports = leftOut.flatMap((service) => service.ports).filter(({ address }) => !own.addresses.includes(address));
    const isInUse = ports.length > 0 && (await hasConnections(ports, signal));
    return because("it has connections of a Service that baton leaves out", isInUse ? leftOut : []);
  }
}
