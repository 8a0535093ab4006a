/** Finds the Services that would suffer if a node stopped announcing. That concerns all of them, also those that baton leaves out. */

import { chooseClaimants } from "../balanced/claimants.ts";
import { type BalancedPort, idOf } from "../host/dataplane/balanced/layout.ts";
import { type Announcer, ignoresGuard, isStoppedByGuard, mayAnnounce, worksOn } from "./announcers.ts";
import type { Api } from "./api.ts";
import type { ServiceEvent } from "./events.ts";
import type { hasReadyPod } from "./kube-proxy.ts";
import type { NodeLease } from "./leases.ts";
import { drainingLabel, exclusionLabel, labelsAfter, type NodeObject, readNode } from "./nodes.ts";
import type { Service } from "./services.ts";

export interface ExclusionParts {
  readonly api: Api;
  readonly hasReadyPod: typeof hasReadyPod;
  hasConnections(ports: readonly BalancedPort[], signal: AbortSignal): Promise<boolean>;
  /** The ids of the nodes that don't answer this one through the tunnel. */
  deadIds(): ReadonlySet<number>;
}

/** A node that drains, and the cluster around it. */
export interface Drain {
  readonly node: NodeObject;
  readonly own: NodeLease;
  readonly nodes: readonly NodeLease[];
  readonly services: readonly Service[];
  readonly announcers: readonly Announcer[];
}

/** Why the node goes on announcing. */
export interface Obstacle {
  readonly reason: "OnlyNode" | "DrainUnguarded";
  readonly cause: string;
  /** The Services that get an event about it. */
  readonly services: readonly Service[];
}

export function eventsOf(node: string, { reason, cause, services }: Obstacle): ServiceEvent[] {
  const message = `Node ${node} goes on announcing during its drain, because ${cause}`;
  return services.map((service) => ({ service, reason, message }));
}

const isClaimed = ({ ports }: Service, { claims }: NodeLease): boolean =>
  ports.some(({ address }) => claims.includes(address));

const unguarded = (cause: string, services: readonly Service[]): Obstacle[] =>
  services.length === 0 ? [] : [{ reason: "DrainUnguarded", cause, services }];

/** Of two nodes that drain together, only the one with the first name may rely on the other. */
const leavesFirst = (other: NodeObject, own: NodeLease): boolean =>
  other.spec?.unschedulable === true && other.metadata.name < own.node;

/** Why the labels won't move the node's addresses. They do no harm, and may still move those of another announcer. */
export function unmoved({ node, own, services, announcers }: Drain): Obstacle[] {
  const claimed = services.filter((service) => isClaimed(service, own));
  const remedy = `Run it as a DaemonSet whose node affinity avoids the label ${drainingLabel}`;
  const isKnown = announcers.some(({ announcesServices }) => announcesServices);
  if (!isKnown && labelsAfter(node, false)[exclusionLabel] !== undefined)
    return unguarded(`its announcer ignores the label ${exclusionLabel}. ${remedy}`, claimed);
  return announcers
    .filter((announcer) => ignoresGuard(announcer, node))
    .flatMap(({ name }) => unguarded(`the guard can't stop ${name}. ${remedy}`, claimed));
}

export class Exclusion {
  readonly #parts: ExclusionParts;
  /** The Services with the policy Local of which the node has had a ready pod. A pod that terminates may still serve. */
  readonly #hosted = new Set<string>();
  /** The announcers of which the node has had a pod. The labels may have ended that pod since. */
  readonly #announcersHere = new Set<string>();

  constructor(parts: ExclusionParts) {
    this.#parts = parts;
  }

  /** What only this node can announce. */
  async silenced(drain: Drain, signal: AbortSignal): Promise<Obstacle[]> {
    const { node, own, services, announcers } = drain;
    for (const { name, pods } of announcers) if (pods.has(own.node)) this.#announcersHere.add(name);
    for (const { uid } of await this.#servedAt(own, services, signal)) this.#hosted.add(uid);
    const stopped = announcers.filter((announcer) => isStoppedByGuard(announcer, node));
    // This holds without any Service too, because kube-vip may have the address of the API.
    for (const announcer of stopped)
      if (!(await this.#worksElsewhere(announcer, own, signal)))
        return [{ reason: "OnlyNode", cause: `${announcer.name} works on no other node`, services }];
    // A Service does not say which announcer has its address, so each one of this node must be able to move it.
    const here = stopped.filter(({ name, announcesServices }) => announcesServices && this.#announcersHere.has(name));
    for (const candidates of here.length === 0 ? [announcers] : here.map((announcer) => [announcer])) {
      const left = await this.#servedOnlyHere({ ...drain, announcers: candidates }, signal);
      if (left.length > 0)
        return [{ reason: "OnlyNode", cause: "no other node can serve this Service", services: left }];
    }
    return [];
  }

  /** Why baton could not keep the connections of this node. `taken`: the Services that it has rules for. */
  async broken(drain: Drain, taken: readonly Service[], signal: AbortSignal): Promise<Obstacle[]> {
    const { api, hasConnections, deadIds } = this.#parts;
    const { own, nodes, services, announcers } = drain;
    const dead = deadIds();
    const claimed = taken.filter((service) => isClaimed(service, own));
    const unfit = nodes.filter(({ state, address }) => state !== "active" || dead.has(idOf(address)));
    for (const other of claimed.length > 0 ? unfit : []) {
      const node = await readNode(api, other.node, signal);
      if (node !== undefined && mayAnnounce(announcers, node))
        return unguarded(`node ${other.node} can't hand packets to it`, claimed);
    }
    const { crowded } = chooseClaimants(own.claims, nodes, new Set(), new Set(unfit.map(({ address }) => address)));
    if (crowded.size > 0)
      return unguarded(
        "too many nodes have connections of this Service",
        claimed.filter(({ ports }) => ports.some(({ address }) => crowded.has(address))),
      );
    const leftOut = services.filter((service) => !taken.includes(service));
    const ports = leftOut.flatMap((service) => service.ports).filter(({ address }) => !own.addresses.includes(address));
    const isInUse = ports.length > 0 && (await hasConnections(ports, signal));
    return unguarded("it has connections of a Service that baton leaves out", isInUse ? leftOut : []);
  }

  async #worksElsewhere(announcer: Announcer, own: NodeLease, signal: AbortSignal): Promise<boolean> {
    for (const [name, isReady] of announcer.pods) {
      if (name === own.node || !isReady) continue;
      const other = await readNode(this.#parts.api, name, signal);
      if (other === undefined || !worksOn(announcer, other)) continue;
      if (!this.#announcersHere.has(announcer.name) || !leavesFirst(other, own)) return true;
    }
    return false;
  }

  async #servedOnlyHere({ own, nodes, services, announcers }: Drain, signal: AbortSignal): Promise<Service[]> {
    let left = services.filter((service) => this.#hosted.has(service.uid) || isClaimed(service, own));
    for (const lease of nodes.filter(({ node }) => node !== own.node)) {
      if (left.length === 0) break;
      const other = await readNode(this.#parts.api, lease.node, signal);
      if (other === undefined || !mayAnnounce(announcers, other) || leavesFirst(other, own)) continue;
      const served = await this.#servedAt(lease, left, signal);
      left = left.filter((service) => !served.has(service));
    }
    return left;
  }

  async #servedAt({ address }: NodeLease, services: readonly Service[], signal: AbortSignal): Promise<Set<Service>> {
    const answers = await Promise.all(
      services.map(
        ({ healthPort }) =>
          healthPort === undefined || this.#parts.hasReadyPod(address, healthPort, this.#parts.api.clock, signal),
      ),
    );
    return new Set(services.filter((_, index) => answers[index]));
  }
}
