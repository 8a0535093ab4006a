/**
 * The guard: a pod that `kubectl drain` evicts and waits for. It then makes its node stop announcing, and ends with the node's
 * last connection. After `kubectl uncordon`, any guard lets the node announce again.
 */
import type { BalancedPort } from "../host/dataplane/balanced/layout.ts";
import type { Logger } from "../runtime/log.ts";
import type { Api } from "./api.ts";
import type { Settings } from "./config.ts";
import { Events } from "./events.ts";
import type { hasReadyPod } from "./kube-proxy.ts";
import { type NodeLease, readInstallation } from "./leases.ts";
import { listExcluded, mayAnnounce, readNode, setExcluded } from "./nodes.ts";
import { chooseServices, type Service, serviceCollection } from "./services.ts";

export interface GuardParts {
  readonly settings: Settings;
  readonly api: Api;
  readonly log: Logger;
  readonly hasReadyPod: typeof hasReadyPod;
  hasConnections(ports: readonly BalancedPort[], signal: AbortSignal): Promise<boolean>;
}

const idleLookMs = 30_000;
const excludedLookMs = 3_000;
const servicesLookMs = 15_000;
const drainLookMs = 1_000;
/** Looks in a row without a connection. The announcers need a moment to follow the label. */
const quietLooks = 3;
/** Failed looks after which a guard ends that has never seen its node cordoned. */
const blindLooksMax = 3;
const eventsWaitMs = 3_000;

export class Guard {
  readonly #parts: GuardParts;
  readonly #events: Events;
  /** The Services with the policy Local of which this node has had a pod during the drain. A pod that terminates may still serve. */
  readonly #hosted = new Set<string>();
  #isDraining = false;
  #listed: { readonly services: readonly Service[]; readonly atMs: number } | undefined;

  constructor(parts: GuardParts) {
    this.#parts = parts;
    this.#events = new Events(parts.api, parts.settings.node, parts.log);
  }

  /** @param evicted aborts when the pod is told to stop */
  async run(evicted: AbortSignal): Promise<void> {
    const { api, settings, log } = this.#parts;
    log.info("guard started");
    await this.#repeat(evicted, async () => {
      const nodes = await listExcluded(api, evicted);
      for (const node of nodes) if (!node.spec?.unschedulable) await setExcluded(api, node, false, evicted);
      return nodes.length > 0 ? excludedLookMs : idleLookMs;
    });
    const [deadline, ended] = [api.clock.timeout(settings.drainTimeoutMs), new AbortController()];
    const writing = this.#events.run(ended.signal).catch(() => undefined);
    let [looks, quiet] = [0, 0];
    await this.#repeat(deadline, async () => {
      if (!this.#isDraining && ++looks > blindLooksMax) return undefined;
      const found = await this.#look(deadline);
      quiet = found === "quiet" ? quiet + 1 : 0;
      return found === "no drain" || quiet === quietLooks ? undefined : drainLookMs;
    });
    if (deadline.aborted) log.warn("the deadline has passed; the node may still have connections");
    this.#events.close();
    using _limit = api.clock.after(eventsWaitMs, () => ended.abort());
    await writing;
  }

  /** @param step returns the time until the next step, or nothing at the end */
  async #repeat(signal: AbortSignal, step: () => Promise<number | undefined>): Promise<void> {
    const { api, log } = this.#parts;
    while (!signal.aborted) {
      const waitMs = await step().catch((error: unknown) => {
        if (!signal.aborted) log.warn({ error: String(error) }, "could not check the node");
        return drainLookMs;
      });
      if (waitMs === undefined) return;
      await api.clock.sleep(waitMs, signal).catch(() => undefined);
    }
  }

  async #look(signal: AbortSignal): Promise<"no drain" | "busy" | "quiet"> {
    const { api, settings, log, hasConnections } = this.#parts;
    const node = await readNode(api, settings.node, signal);
    if (node === undefined) return "no drain";
    const { isInstalled, nodes } = await readInstallation(api, settings, signal);
    const own = nodes.find((lease) => lease.node === settings.node);
    // Without an agent's rules the label would break the connections.
    if (!node.spec?.unschedulable || !isInstalled || own?.state !== "active") {
      await setExcluded(api, node, false, signal);
      return "no drain";
    }
    this.#isDraining = true;
    const atMs = api.clock.monotonicMs();
    if (this.#listed === undefined || atMs - this.#listed.atMs > servicesLookMs)
      this.#listed = { atMs, services: [...(await api.list(serviceCollection(settings), signal)).items.values()] };
    const { services } = this.#listed;
    const dependent = await this.#dependentServices(services, own, nodes, signal);
    const message = `Node ${settings.node} goes on announcing during its drain, because no other node can serve this Service`;
    this.#events.setStanding(dependent.map((service) => ({ service, reason: "OnlyNode", message })));
    const isExcluded = dependent.length === 0;
    if (await setExcluded(api, node, isExcluded, signal)) {
      log.info({ isExcluded }, "changed the node's label");
      return "busy";
    }
    const { taken } = chooseServices(services, new Set(own.addresses));
    return (await hasConnections(
      taken.flatMap(({ ports }) => ports),
      signal,
    ))
      ? "busy"
      : "quiet";
  }

  /** Those that only this node can announce. The label also concerns the Services that baton leaves out. */
  async #dependentServices(
    services: readonly Service[],
    own: NodeLease,
    nodes: readonly NodeLease[],
    signal: AbortSignal,
  ): Promise<Service[]> {
    const { api, hasReadyPod } = this.#parts;
    let left: Service[] = [];
    for (const service of services) {
      const { uid, healthPort, ports } = service;
      if (healthPort !== undefined && (await hasReadyPod(own.address, healthPort, signal))) this.#hosted.add(uid);
      if (
        healthPort === undefined ||
        this.#hosted.has(uid) ||
        ports.some(({ address }) => own.claims.includes(address))
      )
        left.push(service);
    }
    for (const other of nodes.filter((lease) => lease !== own)) {
      if (left.length === 0) break;
      const node = await readNode(api, other.node, signal);
      if (node === undefined || !mayAnnounce(node)) continue;
      // Of two nodes that drain together, only one may rely on the other.
      if (node.spec?.unschedulable && other.node < own.node) continue;
      const isServed = await Promise.all(
        left.map(({ healthPort }) => healthPort === undefined || hasReadyPod(other.address, healthPort, signal)),
      );
      left = left.filter((_, at) => !isServed[at]);
    }
    return left;
  }
}
