/** The agent on a node: brings Services and Leases to the kernel, and the kernel's claims and counts to the API. */

import { readFileSync } from "node:fs";
import { isDeepStrictEqual } from "node:util";
import type { BalancedNode } from "../balanced/balanced-node.ts";
import { Tallies } from "../balanced/tallies.ts";
import type { IpAddress } from "../core/flow/address.ts";
import type { Logger } from "../runtime/log.ts";
import { BoundedQueue } from "../runtime/queue.ts";
import { retry } from "../runtime/retry.ts";
import type { Api } from "./api.ts";
import { Cilium } from "./cilium.ts";
import type { Settings } from "./config.ts";
import { Events, eventsOfTallies } from "./events.ts";
import { findProxy, type ProxyKind, proxyFaults } from "./kube-proxy.ts";
import {
  annotationsOf,
  installationOf,
  type Lease,
  type LeaseObject,
  leaseCollection,
  type NodeLease,
  type NodeReport,
  peersOf,
  renewalMs,
  uninstallingAnnotation,
  writeLease,
} from "./leases.ts";
import { Mirror, retryMs } from "./mirror.ts";
import { type Choice, chooseServices, type Service, type ServiceObject, serviceCollection } from "./services.ts";
import { warningsOf } from "./warnings.ts";

/** How often the agent looks for new claims and damaged rules. A move breaks a node's first connection of an address until the claim is published. */
const tickMs = 200;
const periodsMs = { beat: 1_000, tally: 2_000, proxy: 1_000, review: 60_000 } as const;
/** The pause grows, because a kernel that lacks a feature refuses every attempt. */
const faultPausesMs = { step: 1_000, max: 10_000 } as const;
/** After a boot, kube-proxy may start later than this agent. */
const proxyWaitMs = 10_000;
/** baton keeps its rules for this long while kube-proxy's are missing, as after a reload of the firewall. */
const proxyAbsenceMs = 300_000;

/** Leaves out the rule that nft quotes, and its position. They change with each attempt. */
function summaryOf(error: unknown): string {
  const [first = ""] = String(error).split("\n");
  return first.replace(/line [\d:-]+ |\bError: /g, "");
}

export class NodeAgent {
  readonly api: Api;
  readonly kernel: BalancedNode;
  readonly tallies: Tallies;
  readonly #settings: Settings & { readonly local: IpAddress };
  readonly #log: Logger;
  readonly #events: Events;
  readonly #services: Mirror<ServiceObject, Service>;
  readonly #leases: Mirror<LeaseObject, Lease>;
  readonly #cilium: Cilium;
  /** An item in one of these queues wakes the loop that keeps the kernel, or the one that keeps the Lease. */
  readonly #ticks = new BoundedQueue<true>(1);
  readonly #reports = new BoundedQueue<true>(1);
  readonly #bootId = readFileSync("/proc/sys/kernel/random/boot_id", "utf8").trim();
  #proxySeenMs: number;
  readonly #doneMs = new Map<keyof typeof periodsMs, number>();
  #installation = installationOf([], 0);
  #choice: Choice = { taken: [], refused: new Map() };
  #proxy: ProxyKind;
  #hasNews = false;
  #isPublished = false;
  #fault: string | undefined;
  /** Undefined until both lists are complete. The kernel keeps what an earlier agent has written. */
  state: NodeReport["state"] | undefined;

  constructor(settings: Settings & { readonly local: IpAddress }, api: Api, kernel: BalancedNode, log: Logger) {
    this.#settings = settings;
    this.api = api;
    this.kernel = kernel;
    this.#log = log;
    this.#proxySeenMs = api.clock.monotonicMs();
    const onChange = (): void => {
      this.#hasNews = true;
      this.#ticks.push(true);
    };
    this.#services = new Mirror(api, serviceCollection(settings), onChange);
    this.#leases = new Mirror(api, leaseCollection(settings), onChange);
    this.#cilium = new Cilium(api, onChange);
    this.#events = new Events(api, settings.node, log);
    this.tallies = new Tallies(kernel.tables);
    this.#proxy = kernel.tables.families.length > 0 ? "supported" : "none";
  }

  get isConnected(): boolean {
    return this.#services.isConnected && this.#leases.isConnected;
  }

  /** Why the agent is not ready. */
  troubles(): string[] {
    if (this.#fault !== undefined) return [this.#fault];
    if (this.#cilium.replacesProxy === undefined) return ["the ConfigMap cilium-config is not listed yet"];
    if (this.state === undefined) return ["the Services and Leases are not listed yet"];
    if (this.state === "removed")
      return [
        `the Lease ${this.#settings.installation} is missing or has the annotation ${uninstallingAnnotation}=true`,
      ];
    return this.#isPublished ? [] : ["this node's Lease is not written yet"];
  }

  /** Throws only the abort reason. */
  async run(signal: AbortSignal): Promise<void> {
    using _timer = this.api.clock.every(tickMs, () => this.#ticks.push(true));
    await Promise.all([
      this.#services.run(this.#log, signal),
      this.#leases.run(this.#log, signal),
      this.#cilium.run(this.#log, signal),
      this.#events.run(signal),
      this.#keepLease(signal),
      this.#keepKernel(signal),
    ]);
  }

  async #keepKernel(signal: AbortSignal): Promise<void> {
    let pauseMs = 0;
    for await (const _ of this.#ticks.items(signal))
      try {
        await this.#tick(signal);
        if (this.#fault === undefined) continue;
        this.#fault = undefined;
        pauseMs = 0;
        this.#report();
      } catch (error) {
        signal.throwIfAborted();
        const fault = summaryOf(error);
        if (fault !== this.#fault) this.#log.error({ error }, "could not change the kernel");
        this.#fault = fault;
        this.#hasNews = true;
        this.#report();
        pauseMs = Math.min(pauseMs + faultPausesMs.step, faultPausesMs.max);
        await this.api.clock.sleep(pauseMs, signal);
      }
  }

  async #tick(signal: AbortSignal): Promise<void> {
    const { kernel } = this;
    const isReview = this.#isDue("review");
    if (isReview || (this.#proxy === "none" && this.#isDue("proxy"))) await this.#findProxy(signal);
    if (this.#hasNews) this.#takeNews();
    if (this.state !== "active") return;
    if (isReview) await kernel.review(signal);
    const { crowded } = kernel.claimants;
    const wasGuarded = kernel.tables.guardRefusal === undefined;
    if (kernel.update()) {
      const reason = kernel.tables.guardRefusal;
      if (wasGuarded && reason !== undefined)
        this.#log.warn({ reason }, "the kernel refused the guard table, so a flush of nftables can reset connections");
      await kernel.survey(signal);
      // An address has got too many claimants, so this node gives up its unused claims at once.
      if (kernel.claimants.crowded.size > crowded.size) await kernel.review(signal);
      this.#report();
    }
    if (this.#isDue("beat"))
      for (const peer of kernel.beat()) this.#log.warn({ peer }, "a node does not answer through the tunnel");
    if (this.#isDue("tally"))
      for (const event of eventsOfTallies(this.#settings.node, this.#choice.taken, this.tallies.look()))
        this.#events.add(event);
  }

  #isDue(job: keyof typeof periodsMs): boolean {
    const nowMs = this.api.clock.monotonicMs();
    if (nowMs - (this.#doneMs.get(job) ?? Number.NEGATIVE_INFINITY) < periodsMs[job]) return false;
    this.#doneMs.set(job, nowMs);
    return true;
  }

  async #findProxy(signal: AbortSignal): Promise<void> {
    this.#cilium.findDevice();
    const found = await findProxy(this.api.clock, signal);
    if (found !== "none") this.#proxySeenMs = this.api.clock.monotonicMs();
    const isCertain = found !== "none" || this.api.clock.monotonicMs() - this.#proxySeenMs > proxyAbsenceMs;
    if (found !== this.#proxy && isCertain) {
      this.#proxy = found;
      this.#hasNews = true;
    } else if (this.state === "unsupported") this.#report();
  }

  #takeNews(): void {
    const services = this.#services.items;
    const leases = this.#leases.items;
    const { node, local, addresses } = this.#settings;
    if (services === undefined || leases === undefined) return;
    if (this.state === undefined && this.#cilium.replacesProxy === undefined) return;
    this.#hasNews = false;
    this.#installation = installationOf(leases, this.api.clock.nowMs());
    const { nodes, isInstalled } = this.#installation;
    this.#choice = chooseServices(services, new Set([...addresses, ...nodes.flatMap((each) => each.addresses)]));
    const ifInstalled = this.#servingProxy === "supported" ? "active" : "unsupported";
    const state = isInstalled ? ifInstalled : "removed";
    // A restarted agent takes its claims from its Lease. After a boot there are no tables, and those claims are void.
    if (this.state === undefined && this.kernel.tables.families.length > 0)
      for (const address of this.#ownLease()?.claims ?? []) this.kernel.claimed.add(address);
    if (state === "active")
      this.kernel.set(
        this.#choice.taken.flatMap(({ ports }) => ports),
        peersOf(this.#installation, node, local),
      );
    else this.kernel.remove();
    if (state !== this.state) this.#log.info({ state, proxy: this.#servingProxy }, "the node's state has changed");
    this.state = state;
    if (state !== "active") this.#report();
  }

  #report(): void {
    this.#reports.push(true);
    const proxy = this.#servingProxy;
    if (
      this.state === "removed" ||
      (proxy === "none" && this.api.clock.monotonicMs() - this.#proxySeenMs < proxyWaitMs)
    )
      return;
    const { claimants, claimed, heartbeats } = this.kernel;
    const proxyFault = proxy === "supported" ? undefined : proxyFaults[proxy];
    const known = { ...this.#settings, ...this.#installation, ...this.#choice, ...claimants };
    this.#events.setStanding(
      warningsOf({
        ...known,
        claimed,
        dead: heartbeats.dead,
        proxyFault,
        kernelFault: this.#fault,
        hasRules: this.kernel.tables.families.length > 0,
      }),
    );
  }

  get #servingProxy(): ProxyKind {
    return this.#cilium.replacesProxy === true ? "cilium" : this.#proxy;
  }

  #ownLease(): NodeLease | undefined {
    return this.#installation.nodes.find(({ node }) => node === this.#settings.node);
  }

  /** Writes the Lease whenever it differs from this node's state. */
  async #keepLease(signal: AbortSignal): Promise<void> {
    const write = async (): Promise<void> => {
      const { state } = this;
      const { uid } = this.#installation;
      const own = this.#ownLease();
      if (state === undefined || uid === undefined) return;
      const report = {
        // A node without rules does not keep its pods from the tunnel's port, so the others must not trust it.
        state: state === "active" && this.kernel.tables.families.length === 0 ? "unsupported" : state,
        bootId: this.#bootId,
        addresses: this.#settings.addresses,
        claims: [...this.kernel.claimed],
      };
      const isSame = own !== undefined && isDeepStrictEqual(annotationsOf(own), annotationsOf(report));
      if (!isSame || this.api.clock.nowMs() - own.renewedMs > renewalMs) {
        await writeLease(this.api, this.#settings, uid, report, signal);
        // Waits for the watch to deliver the new Lease, so that the next comparison does not write it again.
        await this.api.clock.sleep(tickMs, signal);
      }
      this.#isPublished = true;
    };
    const onError = (error: unknown): void => this.#log.warn({ error: String(error) }, "could not write the Lease");
    for await (const _ of this.#reports.items(signal))
      await retry(write, { ...retryMs, clock: this.api.clock, signal, onError });
  }
}
