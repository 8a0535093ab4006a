/**
 * The agent: applies desired states, one at a time, and reports this host's status.
 *
 * Owns the applied state with its fence, and the order in which the agent's parts receive a new state.
 */

import { setImmediate as nextTurn } from "node:timers/promises";
import { isDeepStrictEqual } from "node:util";
import type { DesiredStateOf } from "../cluster/rpc/codec/desired-state.ts";
import type { BatonError } from "../core/api/error.ts";
import type { ChannelKind } from "../core/api/policy.ts";
import type { StateOrigin } from "../core/failover/claims.ts";
import { type Fence, type FenceVerdict, judgeFence, withUnknownState } from "../core/node/fence.ts";
import {
  type AgentAddress,
  type AgentState,
  isAtRest,
  type Link,
  type LinkId,
  type WatchOrder,
} from "../core/node/state.ts";
import { faultText, type NodeFault, type NodeStatus } from "../core/node/status.ts";
import type { IpvsEntries } from "../host/connections/ipvs-entries.ts";
import type { ProgressWatch } from "../host/connections/progress-watch.ts";
import { withinFabric } from "../host/dataplane/agent/address-faults.ts";
import { checkAgentState } from "../host/dataplane/agent/agent-check.ts";
import { portOf } from "../host/dataplane/agent/channel-ports.ts";
import { beginSettling } from "../host/dataplane/agent/elements.ts";
import { crowdedShare } from "../host/dataplane/agent/tracking-plan.ts";
import type { ConntrackUsage } from "../host/kernel/conntrack/conntrack.ts";
import type { Removals } from "../host/kernel/removals.ts";
import { PortTaken } from "../host/kernel/sockets/taken-port.ts";
import type { KeptState } from "../runtime/kept-state.ts";
import type { Logger } from "../runtime/log.ts";
import { AddressFaultReport } from "./address-fault-report.ts";
import { LinkCounters } from "./channels/link-counters.ts";
import type { LinkProbes } from "./channels/link-probes.ts";
import type { SshTunnels } from "./channels/ssh-tunnels.ts";
import type { ServiceWatch } from "./checks/service-watch.ts";
import type { ClaimKeeper } from "./claims/claim-keeper.ts";
import type { DeviceReport } from "./device-report.ts";
import type { DrainWatch } from "./drain/drain-watch.ts";
import type { OfflineHook } from "./drain/offline-hook.ts";
import { drainingAddresses, moveStep } from "./drain/served-addresses.ts";
import type { EdgeTasks } from "./edges/edge-tasks.ts";
import type { Barriers } from "./flows/barriers.ts";
import type { FlowObserver } from "./flows/flow-observer.ts";
import type { Tracking } from "./flows/tracking.ts";
import { EmptiedSets } from "./follow/emptied-sets.ts";
import type { FollowSets } from "./follow/follow-sets.ts";
import type { Orphans } from "./follow/orphans.ts";
import { OwnConnections, type OwnConnectionsParts } from "./follow/own-connections.ts";
import type { RelayClients } from "./follow/relay-clients.ts";
import type { UnknownPackets } from "./follow/unknown-packets.ts";
import type { HostHealth } from "./host-health.ts";
import type { Hosting } from "./hosting/hosting.ts";
import type { KernelState } from "./kernel/kernel-state.ts";
import type { CheckDepth } from "./kernel/routing-state.ts";

export type AgentDesired = DesiredStateOf<"agent">;

export interface AgentParts extends OwnConnectionsParts {
  readonly kernel: KernelState;
  readonly observer: FlowObserver;
  readonly tracking: Tracking;
  readonly followSets: FollowSets;
  readonly relayClients: Pick<RelayClients, "sync" | "forget">;
  readonly unknownPackets: UnknownPackets;
  readonly drainWatch: DrainWatch;
  readonly progressWatch: Pick<ProgressWatch, "count" | "reports">;
  readonly ipvsEntries: Pick<IpvsEntries, "tick">;
  readonly barriers: Barriers;
  readonly offlineHook: OfflineHook;
  /** Undefined if this agent does not host a tracker. */
  readonly hosting: Pick<Hosting, "report" | "vacate"> | undefined;
  readonly linkProbes: LinkProbes;
  readonly services: Pick<
    ServiceWatch,
    "sync" | "watch" | "isWatching" | "withoutSilent" | "tick" | "count" | "reports"
  >;
  readonly orphans: Pick<Orphans, "sync" | "reports">;
  readonly edges: Pick<EdgeTasks, "sync" | "announce" | "tick" | "reports">;
  readonly keeper: Pick<ClaimKeeper, "reports" | "claims" | "watch" | "round">;
  /** Undefined if this host does not support channels of kind `ssh`. */
  readonly sshTunnels: Pick<SshTunnels, "sync" | "requirePorts"> | undefined;
  readonly removals: Pick<Removals, "note">;
  readonly health: Pick<HostHealth, "report" | "check">;
  readonly devices: Pick<DeviceReport, "changed" | "check">;
  readonly channels: readonly ChannelKind[];
  /** Saves the applied state to disk. */
  readonly kept: KeptState<AgentDesired>;
  /** Usage of the kernel's connection table; undefined if the kernel has none. */
  trackedConnections(): ConntrackUsage | undefined;
  report(status: NodeStatus): void;
  readonly log: Logger;
}

/** Ticks between complete comparisons of the kernel with the applied state: two seconds. */
const repairTicks = 8;
/** Ticks between checks of the host and its surroundings: two seconds. */
const healthTicks = 8;
/** Ticks between attempts to apply the saved state after a reboot, while the host is not ready for it: five seconds. */
const resumeRetryTicks = 20;

export class Agent {
  readonly #parts: AgentParts;
  #held: AgentDesired | undefined;
  /** What the kernel has: the part of the held state that this host can serve, as its claims change it. */
  #state: AgentState | undefined;
  /** The effect of the claims on that state. */
  #claimed = "";
  /** The saved state, until it is applied to the kernel. */
  #pending: AgentDesired | undefined;
  #ticks = 0;
  #emptied = new EmptiedSets();
  /** Why the newest state was refused. */
  #fault: NodeFault | undefined;
  #unrestored: string | undefined;
  readonly #unserved: AddressFaultReport;
  readonly #links: LinkCounters;
  readonly #own: OwnConnections;

  constructor(parts: AgentParts) {
    const { kernel, channels, log } = parts;
    const failureOf = (link: Link) => kernel.failureOf(link);
    this.#parts = parts;
    this.#unserved = new AddressFaultReport(() => ({ deviceOf: kernel.deviceOf, channels, failureOf }), log);
    this.#links = new LinkCounters(parts.kernel, parts.linkProbes, parts.log);
    this.#own = new OwnConnections(parts);
  }

  get fence(): Fence | undefined {
    return this.#held?.fence;
  }

  /**
   * The fence from which a coordinator must continue. If the kernel has a newer state than the disk, only the kernel's
   * fence is known. Without it a new leader would start with a lower generation and be refused forever.
   */
  get standing(): Fence | undefined {
    const left = this.#held === undefined ? this.#parts.kernel.fence : undefined;
    return left === undefined ? this.fence : withUnknownState(left);
  }

  /** Whether the rules written last are still in the kernel. */
  get hasRules(): boolean {
    return this.#parts.kernel.hasRules();
  }

  /** How often the agent restored rules that another program had removed. */
  get rewritten(): number {
    return this.#parts.kernel.restorations;
  }

  /** Why the agent can't restore what another program has removed from the kernel; undefined if nothing is missing. */
  get unrestored(): string | undefined {
    return this.#unrestored;
  }

  /** Whether the applied state could not be saved to disk. */
  get unkept(): boolean {
    return this.#parts.kept.behind;
  }

  /** Conditions of this host and its surroundings that an operator should mend. */
  get troubles(): readonly string[] {
    return [...this.#unserved.faults.map(faultText), ...this.#parts.health.report.troubles];
  }

  /** Why connections that this host should forward are interrupted; empty if they are not. */
  get interruptions(): readonly string[] {
    return [...new Set(this.#links.reports().flatMap(({ interruption }) => interruption ?? []))];
  }

  get state(): AgentState | undefined {
    return this.#state;
  }

  /** Whether the agent must look at its host many times a second. */
  get isBusy(): boolean {
    const { observer, services, keeper } = this.#parts;
    const isMending = this.#pending !== undefined || this.#unrestored !== undefined || this.#unserved.faults.length > 0;
    return (
      isMending ||
      observer.isBehind ||
      services.isWatching ||
      keeper.claims.isBusy ||
      (this.#state !== undefined && !isAtRest(this.#state))
    );
  }

  watch(order: WatchOrder): void {
    this.#parts.services.watch(order);
    this.#parts.keeper.watch(order);
    this.#parts.tracking.guard(order.heartbeat);
    this.#parts.barriers.sync(order.snapshots ?? [], "order");
  }

  /**
   * Applies the saved state at process start. If the kernel has a newer state than the disk, the kernel keeps it until
   * a coordinator sends that state again. If the host is not ready yet, for example because it has none of its addresses,
   * {@link tick} retries.
   */
  resume(stored: AgentDesired): void {
    const standing = this.#parts.kernel.fence;
    if (standing === undefined) this.#emptied = new EmptiedSets(stored.state);
    else if (judgeFence(standing, stored.fence).kind === "refuse") {
      const { generation } = standing;
      this.#parts.log.warn(
        { generation },
        "the kernel has a newer state than the disk: keeping it until a coordinator sends the next one",
      );
      return;
    }
    this.#pending = stored;
    this.#resumePending();
  }

  /**
   * Applies a state or refuses it. The agent reports as soon as the kernel has the state, because a switch waits for
   * that report. The agent's other parts and the disk follow. The copy on disk is only needed after a reboot: the
   * coordinator stores the order, and the kernel holds its fence.
   */
  async take(desired: AgentDesired): Promise<void> {
    this.restore();
    const verdict = this.#judge(desired.fence);
    if (verdict.kind === "refuse") this.#refuse({ code: "INVALID_ARGUMENT", message: verdict.reason }, desired.fence);
    const applied = verdict.kind !== "refuse" && this.#apply(desired, "leader");
    if (applied && this.#state !== undefined) this.#parts.edges.sync(this.#state);
    this.report();
    if (!applied) return;
    await nextTurn();
    this.#distribute();
    this.report();
    this.#parts.kept.keep(desired);
  }

  /**
   * Checks everything that changes without a new state: connections, counters, listeners and the rules themselves.
   * @param ticks quarters of a second since the last call
   */
  tick(ticks = 1): void {
    this.#parts.observer.tick();
    this.#followClaims(ticks);
    this.#parts.edges.tick();
    this.#ticks += ticks;
    const isDue = (every: number): boolean => this.#ticks % every < ticks;
    this.restore(isDue(repairTicks) || this.#unrestored !== undefined ? "everything" : "sysctls");
    if (this.#pending !== undefined && isDue(resumeRetryTicks)) this.#resumePending();
    const state = this.state;
    if (isDue(healthTicks) && this.#parts.health.check(state ?? { fabric: [], addresses: [] })) this.report();
    if (this.#parts.devices.check()) this.report();
    if (this.#parts.services.tick(state)) this.report();
    if (this.#parts.tracking.tick()) this.report();
    if (this.#held !== undefined && this.#unserved.check(this.#held)) this.report();
    if (state === undefined) return;
    if (this.#parts.tracking.isOn) this.#parts.ipvsEntries.tick(moveStep(state));
    try {
      this.#own.syncBoundPorts(state);
      const drained = this.#parts.drainWatch.count(state);
      const sampled = this.#parts.progressWatch.count(drainingAddresses(state));
      const compared = this.#parts.services.count(state);
      if (this.#links.count(state) || drained || sampled || compared) this.report();
    } catch (error) {
      // Another program may have removed the rules since the last check.
      if (!this.restore("everything")) throw error;
    }
  }

  /** Called when the sets of an owner are filled from the tracker. */
  loaded(): void {
    const changed = this.#emptied.filled(this.#parts.followSets.loads().map(({ id }) => id));
    if (changed && this.#held !== undefined) this.#apply(this.#held);
    this.report();
  }

  report(): void {
    const { barriers, followSets, drainWatch, offlineHook, hosting, health, devices } = this.#parts;
    const tracking = this.#parts.tracking.report;
    this.#parts.report({
      ...health.report,
      ...(tracking !== undefined && { tracking }),
      ...this.#parts.services.reports(),
      ...(this.fence !== undefined && { applied: this.fence }),
      faults: [...(this.#fault === undefined ? [] : [this.#fault]), ...this.#unserved.faults],
      ...(devices.changed !== undefined && { devices: devices.changed }),
      barriers: barriers.reports(),
      loads: [...followSets.loads(), ...this.#parts.orphans.reports()],
      proofs: this.#parts.edges.reports(),
      drains: drainWatch.reports(),
      progress: this.#parts.progressWatch.reports(),
      links: this.#links.reports(),
      retired: [],
      claims: this.#parts.keeper.reports(),
      hooks: offlineHook.reports(),
      ...(hosting !== undefined && { hosting: hosting.report() }),
    });
  }

  /**
   * Restores what other programs have removed from the kernel. Returns whether rules were missing.
   */
  restore(depth: CheckDepth = "notified"): boolean {
    const { kernel, removals, log } = this.#parts;
    try {
      const { rules, routing } = kernel.damage(depth);
      removals.note([...(rules === "complete" ? [] : ["baton's rules"]), ...routing]);
      if (routing.length > 0) kernel.restoreRouting();
      if (rules !== "complete") this.#restoreRules(rules === "lost");
      kernel.followRoutes(depth);
      if (depth === "everything" || rules !== "complete" || routing.length > 0) this.#unrestored = undefined;
      return rules !== "complete";
    } catch (error) {
      const message = error instanceof Error ? error.message : String(error);
      if (message !== this.#unrestored) log.error({ error }, "could not restore what baton needs in the kernel");
      this.#unrestored = message;
      return false;
    }
  }

  /**
   * Writes the rules again. If the sets were lost, they are refilled from the tracker and from this host's sockets. What
   * the kernel had learnt from packets, it learns again.
   */
  #restoreRules(lost: boolean): void {
    const { kernel, observer, followSets } = this.#parts;
    kernel.reread();
    const held = this.#held;
    if (lost) {
      this.#own.forget();
      this.#parts.relayClients.forget();
      this.#emptied = new EmptiedSets(held?.state);
    }
    if (held === undefined) kernel.begin();
    else if (!this.#apply(held)) throw new Error(this.#fault?.message);
    kernel.restored();
    const state = this.#state;
    if (state !== undefined && lost) {
      for (const address of state.addresses) this.#own.keep(address);
      this.#own.syncBoundPorts(state);
      followSets.refill(state.addresses, state.links);
    }
    // Without the tracking rules, connection events were lost.
    observer.onOverflow("tracking-paused");
    this.report();
  }

  /** Runs a round of the claims, and gives the kernel its result. */
  #followClaims(ticks: number): void {
    const { keeper, edges } = this.#parts;
    const held = this.#held;
    if (held === undefined || this.#state === undefined) return;
    const { announced, hasNews } = keeper.round(this.#state, ticks);
    const hasChanged = keeper.claims.effect !== this.#claimed && this.#applyAgain(held);
    // An announcement draws the clients of a former holder here, so the kernel must first stop resetting them.
    this.#followSilence();
    if (hasChanged || announced.length > 0) edges.announce(this.#state, announced);
    if (hasChanged || hasNews) this.report();
  }

  /** The boot gate stays until the host is ready for the state. */
  #resumePending(): void {
    const stored = this.#pending;
    if (stored === undefined) return;
    const fault = this.#unserved.unreadyFor(stored.state);
    if (fault !== undefined) {
      this.#refuse(fault, stored.fence);
      return;
    }
    if (!this.#apply(stored, this.#parts.kernel.fence === undefined ? "disk" : "kernel")) return;
    this.#distribute();
    this.report();
  }

  /**
   * Compares the fence also with a saved state that could not be applied yet. This does not hold for a newer leader: it
   * can't know that generation, because the node did not report it, and would be refused forever.
   */
  #judge(offered: Fence): FenceVerdict {
    const held = this.fence ?? this.#parts.kernel.fence;
    const pending = this.#pending?.fence;
    return judgeFence(held ?? (pending !== undefined && offered.term <= pending.term ? pending : undefined), offered);
  }

  #usable({ state }: AgentDesired): AgentState {
    const { claims } = this.#parts.keeper;
    return this.#parts.services.withoutSilent(withinFabric(claims.applyTo(state)), claims.claimed);
  }

  /** Applies the held state again when an owner has stopped or begun to answer. */
  #followSilence(): void {
    const held = this.#held;
    if (held === undefined || (held.state.links.length === 0 && this.#claimed === "")) return;
    if (!isDeepStrictEqual(this.#usable(held), this.#state)) this.#applyAgain(held);
  }

  /** The refusal of a newer state still stands afterwards. */
  #applyAgain(held: AgentDesired): boolean {
    const fault = this.#fault;
    if (!this.#apply(held)) return false;
    if (fault?.fence !== held.fence) this.#fault = fault;
    this.#distribute();
    return true;
  }

  /** Returns whether the kernel has the state. Without `origin`, it is the held one. */
  #apply(desired: AgentDesired, origin?: StateOrigin): boolean {
    const { fence } = desired;
    const { claims } = this.#parts.keeper;
    if (origin !== undefined) claims.note(desired.state, origin);
    const state = this.#usable(desired);
    const fault =
      checkAgentState(desired.state) ??
      this.#parts.tracking.refusal(state) ??
      this.#tableFault(state) ??
      this.#write(state, fence);
    if (fault !== undefined) {
      if (origin !== undefined && this.#held !== undefined) claims.note(this.#held.state, "kernel");
      this.#refuse(fault, fence);
      return false;
    }
    this.#held = desired;
    this.#state = state;
    this.#claimed = claims.effect;
    this.#pending = undefined;
    this.#fault = undefined;
    this.#parts.log.info(
      { generation: fence.generation, term: fence.term, links: state.links.length },
      "state applied",
    );
    this.#unserved.check(desired);
    return true;
  }

  /** Names an address that would begin to follow, so that the remaps of other addresses wait and don't abort. */
  #tableFault(state: AgentState): NodeFault | undefined {
    // After a restart, the rules of the previous run already follow these owners.
    const isInherited = (address: AgentAddress): boolean =>
      address.follows.every(({ link }) => this.#parts.kernel.hasInherited(link));
    // A relay gets no more connections than before.
    const begins = state.addresses.find(
      (address) => address.egress.kind !== "relay" && this.#isNewlyFollowing(address) && !isInherited(address),
    );
    const fault = begins && checkConnectionTable(this.#parts.trackedConnections());
    return begins && fault && { ...fault, address: begins.address };
  }

  #write(state: AgentState, fence: Fence): NodeFault | undefined {
    const newlyFollowing = state.addresses.filter((address) => this.#isNewlyFollowing(address));
    try {
      this.#parts.sshTunnels?.requirePorts(state.links);
      for (const link of this.#nowSettled(state)) this.#parts.kernel.run(beginSettling(link));
      this.#parts.kernel.apply(this.#emptied.spare(state), fence);
      for (const address of newlyFollowing) this.#own.keep(address);
      this.#parts.relayClients.sync(state.addresses, state.links);
      return undefined;
    } catch (error) {
      this.#parts.log.error({ error, generation: fence.generation }, "could not apply the state");
      if (error instanceof PortTaken) return portFault(state, error);
      return { code: "NODE_FAILED", message: error instanceof Error ? error.message : String(error) };
    }
  }

  #distribute(): void {
    const state = this.#state;
    if (state === undefined) return;
    const { observer, followSets, unknownPackets, barriers, drainWatch, offlineHook, hosting, sshTunnels } =
      this.#parts;
    this.#own.syncBoundPorts(state);
    this.#parts.tracking.sync(state);
    observer.watch(state);
    if (this.#parts.tracking.isOn) this.#parts.ipvsEntries.tick(moveStep(state));
    unknownPackets.watch(state);
    followSets.sync(state.addresses, state.links);
    barriers.sync(state.barriers);
    drainWatch.count(state);
    this.#parts.services.sync(state);
    this.#parts.orphans.sync(state);
    sshTunnels?.sync(state.links);
    offlineHook.sync(state.offline);
    hosting?.vacate(state.vacate === true, offlineHook.isDone);
  }

  /** Links whose switch settles with this state. */
  #nowSettled(state: AgentState): readonly LinkId[] {
    const before = this.state?.addresses.flatMap(({ follows }) => follows) ?? [];
    const now = state.addresses.flatMap(({ follows }) => follows);
    return now
      .filter(({ link, settled }) => settled && before.some((known) => known.link === link && !known.settled))
      .map(({ link }) => link);
  }

  #isNewlyFollowing(address: AgentAddress): boolean {
    const before = this.state?.addresses.find((known) => known.address === address.address)?.follows ?? [];
    return address.follows.some((follow) => !before.some((known) => known.link === follow.link));
  }

  #refuse(error: NodeFault, fence: Fence): void {
    this.#parts.log.warn({ ...error, generation: fence.generation, term: fence.term }, "refused the state");
    this.#fault = { ...error, fence };
  }
}

/** Names the address or link that needs the port, so that the remaps of other addresses wait and don't abort. */
function portFault({ links, addresses }: AgentState, { port, message }: PortTaken): NodeFault {
  const link = links.find((each) => portOf(each) === port);
  const address = addresses.find((each) => each.private === link?.localPrivate)?.address;
  return { code: "CHANNEL_UNAVAILABLE", message, ...(address === undefined ? link && { link: link.id } : { address }) };
}

/** After the switch all new connections arrive here and need entries. */
function checkConnectionTable(usage: ConntrackUsage | undefined): BatonError | undefined {
  if (usage === undefined || usage.count <= usage.max * crowdedShare) return undefined;
  const message = `the kernel's connection table is too full to take over an address: ${usage.count} of ${usage.max} entries are in use; raise net.netfilter.nf_conntrack_max and try again`;
  return { code: "LIMIT_EXCEEDED", message };
}
