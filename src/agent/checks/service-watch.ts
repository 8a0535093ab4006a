/** What the agent finds out about the services of its host and their clients, and about the hosts that it watches. */

import { FormerHolders, type LanFacts } from "../../core/failover/former-holders.ts";
import { bypassSilent } from "../../core/node/bypass.ts";
import { type AgentState, type CheckRequest, noWatch, type WatchOrder } from "../../core/node/state.ts";
import type { NodeStatus, SideReport } from "../../core/node/status.ts";
import { answerCounter } from "../../host/dataplane/agent/share-rules.ts";
import type { HostWatch } from "../../host/proof/host-watch.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { FlowSummaryWatch } from "../drain/flow-summary-watch.ts";
import type { KernelState } from "../kernel/kernel-state.ts";
import type { CheckRunner } from "./check-runner.ts";
import type { Arrival } from "./client-ports.ts";
import type { Daemons } from "./daemons.ts";
import type { Listeners } from "./listeners.ts";

export interface ServiceWatchParts {
  readonly checks: CheckRunner;
  readonly listeners: Listeners;
  readonly daemons: Daemons;
  readonly summaries: FlowSummaryWatch;
  readonly hosts: HostWatch;
  readonly kernel: Pick<KernelState, "counters" | "checkRoutes">;
  readonly clock: Pick<Clock, "monotonicMs">;
}

// Slightly less than the period of an idle agent, so that none of its ticks comes too early.
const listenersMs = 1_900;

function arrivalsOf(state: AgentState | undefined): Arrival[] {
  return (state?.addresses ?? []).map(({ address, private: own }) => ({
    address,
    destination: { address: own, isPublic: own === address },
  }));
}

export class ServiceWatch {
  readonly #parts: ServiceWatchParts;
  readonly #former = new FormerHolders();
  #ofRemaps: readonly CheckRequest[] = [];
  #order: WatchOrder = noWatch;
  #sides: readonly SideReport[] = [];
  #listenersDueMs = 0;
  /** The addresses of the state that this host has announced on a LAN. Their remaps need no BGP session. */
  #linkIds: ReadonlySet<number> = new Set();
  #onLan: ReadonlySet<string> = new Set();

  constructor(parts: ServiceWatchParts) {
    this.#parts = parts;
  }

  sync(state: AgentState): void {
    this.#ofRemaps = state.checks ?? [];
    this.#syncChecks();
    this.#parts.summaries.count(state);
    const hasNewLink = state.links.some(({ id }) => !this.#linkIds.has(id));
    this.#linkIds = new Set(state.links.map(({ id }) => id));
    if (state.links.length === 0) return;
    this.#listenersDueMs = 0;
    // A remap could flip before the next tick.
    if (hasNewLink) this.#parts.listeners.check(arrivalsOf(state));
    const isOnHost = state.links.some(({ hostAddress }) => hostAddress !== undefined);
    if (isOnHost && this.#parts.daemons.report.bgpSessions === undefined)
      this.#checkDaemons(state, this.#parts.clock.monotonicMs());
  }

  watch(order: WatchOrder): void {
    this.#order = order;
    this.#syncChecks();
    this.#syncHosts();
  }

  /** The state in which hosts that don't answer get no new flows, and a dead former holder gets no packets. */
  withoutSilent(state: AgentState, claimed: LanFacts["claimed"]): AgentState {
    const { hosts } = this.#parts;
    const awaited = this.#former.awaited.join();
    const result = this.#former.applyTo(bypassSilent(state, hosts.reports()), { silences: hosts.silences(), claimed });
    if (this.#former.awaited.join() !== awaited) this.#syncHosts();
    return result;
  }

  /** Whether a failover needs reports several times a second. */
  get isWatching(): boolean {
    return this.#order.heartbeat || this.#order.hosts.length > 0;
  }

  /** Returns whether the agent must report. */
  tick(state: AgentState | undefined): boolean {
    const { listeners, summaries, hosts, clock } = this.#parts;
    const nowMs = clock.monotonicMs();
    const lists = nowMs >= this.#listenersDueMs;
    if (lists) this.#listenersDueMs = nowMs + listenersMs;
    if (state !== undefined) summaries.count(state);
    return [
      hosts.tick(nowMs),
      lists && listeners.check(arrivalsOf(state)),
      lists && this.#checkDaemons(state, nowMs),
    ].includes(true);
  }

  /** Reads the counters of answers. Returns whether they have changed. */
  count({ addresses }: AgentState): boolean {
    const compared = addresses.filter((address) => address.compared);
    if (compared.length + this.#sides.length === 0) return false;
    const before = this.#sides;
    const counters = this.#parts.kernel.counters();
    this.#sides = compared.map((entry) => {
      const read = (kind: Parameters<typeof answerCounter>[0]) =>
        Number(counters.get(answerCounter(kind, entry))?.packets ?? 0);
      return { address: entry.address, accepted: read("accepted"), refused: read("refused"), resets: read("resets") };
    });
    return JSON.stringify(before) !== JSON.stringify(this.#sides);
  }

  reports(): Pick<
    NodeStatus,
    "checks" | "listeners" | "latePorts" | "censuses" | "sides" | "hosts" | "databases" | "bgpSessions"
  > {
    const { checks, listeners, summaries, hosts } = this.#parts;
    return {
      checks: checks.reports(),
      ...listeners.report,
      ...this.#parts.daemons.report,
      censuses: summaries.reports(),
      sides: this.#sides,
      hosts: hosts.reports(),
    };
  }

  #checkDaemons(state: AgentState | undefined, nowMs: number): boolean {
    const { addresses = [], links = [] } = state ?? {};
    const onLan = addresses.filter(({ private: own, onHost }) =>
      onHost?.announce === undefined ? this.#onLan.has(own) : onHost.announce === "lan",
    );
    this.#onLan = new Set(onLan.map((address) => address.private));
    const mayAnnounce =
      this.#order.hosts.length > 0 ||
      links.some(({ hostAddress, localPrivate }) => hostAddress !== undefined && !this.#onLan.has(localPrivate)) ||
      addresses.some(({ onHost }) => onHost?.announce === "routed");
    return this.#parts.daemons.check(nowMs, mayAnnounce);
  }

  #syncHosts(): void {
    this.#parts.hosts.watch({ ...this.#order, hosts: [...new Set([...this.#order.hosts, ...this.#former.awaited])] });
  }

  #syncChecks(): void {
    const requests = [...this.#ofRemaps, ...this.#order.checks];
    this.#parts.checks.sync(requests);
    this.#parts.kernel.checkRoutes.retain(requests.map(({ address }) => address));
  }
}
