/**
 * The guard: a pod that `kubectl drain` evicts and waits for. It then makes its node stop announcing, and ends with the node's
 * last connection. After `kubectl uncordon`, any guard lets the node announce again.
 */

import type { Logger } from "../runtime/log.ts";
import { type Announcer, listAnnouncers } from "./announcers.ts";
import type { Settings } from "./config.ts";
import { Events } from "./events.ts";
import { Exclusion, type ExclusionParts, eventsOf, unmoved } from "./exclusion.ts";
import { type NodeLease, readInstallation } from "./leases.ts";
import { hasGuardLabel, listExcluded, type NodeObject, readNode, setExcluded } from "./nodes.ts";
import { chooseServices, type Service, serviceCollection } from "./services.ts";

export interface DrainGuardParts extends ExclusionParts {
  readonly settings: Settings;
  readonly log: Logger;
}

const idleLookMs = 30_000;
const excludedLookMs = 3_000;
const servicesLookMs = 30_000;
/** The age of the list of announcers that a guard accepts: for its own drain, and for that of another node. */
const announcersAgeMs = { own: 3_000, other: 30_000 } as const;
const drainLookMs = 1_000;
/** The guard ends after this many checks in a row without a connection. The announcers need a moment to obey the labels. */
const quietLooks = 3;
/** A guard that can't find out whether its node is cordoned ends after this many attempts. */
const blindLooksMax = 3;
/** How long an uncordoned node keeps its labels while its agent is not back. A node that announces without rules breaks connections. */
const agentWaitMs = 60_000;
const eventsWaitMs = 3_000;

export class DrainGuard {
  readonly #parts: DrainGuardParts;
  readonly #events: Events;
  /** When each node with the label was first seen uncordoned. */
  #uncordonedMs = new Map<string, number>();
  #isDraining = false;
  #listed: { readonly services: readonly Service[]; readonly atMs: number } | undefined;
  #found: { readonly announcers: readonly Announcer[]; readonly atMs: number } | undefined;

  constructor(parts: DrainGuardParts) {
    this.#parts = parts;
    this.#events = new Events(parts.api, parts.settings.node, parts.log);
  }

  /** @param evicted aborts when the pod is told to stop */
  async run(evicted: AbortSignal): Promise<void> {
    const { api, settings, log } = this.#parts;
    log.info("guard started");
    await this.#repeat(evicted, () => this.#readmit(evicted));
    const exclusion = new Exclusion(this.#parts);
    const deadline = api.clock.timeout(settings.drainTimeoutMs);
    const ended = new AbortController();
    const writing = this.#events.run(ended.signal).catch(() => undefined);
    let looks = 0;
    let quiet = 0;
    await this.#repeat(deadline, async () => {
      if (!this.#isDraining && ++looks > blindLooksMax) return undefined;
      const found = await this.#look(exclusion, deadline);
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

  /** Removes the label from nodes that are uncordoned, or that a Service has come to need. Returns the time until the next look. */
  async #readmit(signal: AbortSignal): Promise<number> {
    const { api, settings } = this.#parts;
    const excluded = await listExcluded(api, signal);
    const before = this.#uncordonedMs;
    const nowMs = api.clock.monotonicMs();
    const uncordoned = excluded.flatMap(({ spec, metadata }) => (spec?.unschedulable ? [] : metadata.name));
    this.#uncordonedMs = new Map(uncordoned.map((name) => [name, before.get(name) ?? nowMs]));
    if (excluded.length === 0) return idleLookMs;
    const { nodes } = await readInstallation(api, settings, signal);
    for (const node of excluded) {
      const lease = nodes.find((each) => each.node === node.metadata.name);
      const sinceMs = this.#uncordonedMs.get(node.metadata.name);
      const isBack =
        sinceMs !== undefined &&
        ((lease?.state === "active" && lease.bootId === node.status?.nodeInfo?.bootID) ||
          nowMs - sinceMs > agentWaitMs);
      if (isBack || (await this.#isNeeded(node, nodes, signal))) await setExcluded(api, node, false, signal);
    }
    return excludedLookMs;
  }

  /** Whether a drained node has become the only one that can announce something. */
  async #isNeeded(node: NodeObject, nodes: readonly NodeLease[], signal: AbortSignal): Promise<boolean> {
    const lease = nodes.find((each) => each.node === node.metadata.name);
    if (lease === undefined) return false;
    // Only the node's ready pods count now, because a claim may outlast them.
    const drain = { node, own: { ...lease, claims: [] }, nodes, services: await this.#services(signal) };
    // A current list must confirm what an older one suggests.
    for (const ageMs of [announcersAgeMs.other, 0]) {
      const announcers = await this.#announcers(ageMs, signal);
      const obstacles = await new Exclusion(this.#parts).silenced({ ...drain, announcers }, signal);
      if (obstacles.length === 0) return false;
    }
    return true;
  }

  async #announcers(ageMaxMs: number, signal: AbortSignal): Promise<readonly Announcer[]> {
    const { api } = this.#parts;
    const atMs = api.clock.monotonicMs();
    if (this.#found === undefined || atMs - this.#found.atMs >= ageMaxMs)
      this.#found = { atMs, announcers: await listAnnouncers(api, signal) };
    return this.#found.announcers;
  }

  async #services(signal: AbortSignal): Promise<readonly Service[]> {
    const { api, settings } = this.#parts;
    const atMs = api.clock.monotonicMs();
    if (this.#listed === undefined || atMs - this.#listed.atMs > servicesLookMs)
      this.#listed = { atMs, services: [...(await api.list(serviceCollection(settings), signal)).items.values()] };
    return this.#listed.services;
  }

  async #look(exclusion: Exclusion, signal: AbortSignal): Promise<"no drain" | "busy" | "quiet"> {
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
    const services = await this.#services(signal);
    const { taken } = chooseServices(services, new Set(own.addresses));
    const drain = { node, own, nodes, services, announcers: await this.#announcers(announcersAgeMs.own, signal) };
    const obstacles = [
      ...(await exclusion.silenced(drain, signal)),
      ...(hasGuardLabel(node) ? [] : await exclusion.broken(drain, taken, signal)),
    ];
    this.#events.setStanding([...obstacles, ...unmoved(drain)].flatMap((obstacle) => eventsOf(own.node, obstacle)));
    for (const { cause } of obstacles.filter((obstacle) => obstacle.services.length === 0))
      log.warn(`the node goes on announcing, because ${cause}`);
    const isExcluded = obstacles.length === 0;
    if (await setExcluded(api, node, isExcluded, signal)) {
      log.info({ isExcluded }, "changed the node's label");
      return "busy";
    }
    return (await hasConnections(
      taken.flatMap(({ ports }) => ports),
      signal,
    ))
      ? "busy"
      : "quiet";
  }
}
