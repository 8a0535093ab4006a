/**
 * The agent: applies desired states, one at a time, and reports this host's status.
 *
 * It judges fences, writes states to the kernel, and restores them there. Everything that only follows a state is an
 * `AgentPart`.
 */

import { setImmediate as nextTurn } from "node:timers/promises";
import { isDeepStrictEqual } from "node:util";
import type { BatonError } from "../core/api/error.ts";
import type { StateOrigin } from "../core/failover/claims.ts";
import { entryWith } from "../core/node/entries.ts";
import { type Fence, type FenceVerdict, judgeFence, withUnknownState } from "../core/node/fence.ts";
import { type AgentAddress, type AgentState, isAtRest, type LinkId, type WatchOrder } from "../core/node/state.ts";
import { faultText, type NodeFault, type NodeStatus } from "../core/node/status.ts";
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
import type { AddressFaultReport } from "./address-fault-report.ts";
import { type AgentDesired, type AgentPart, mergeReports, type PartOrder, partsIn, type Tick } from "./agent-part.ts";
import type { SshTunnels } from "./channels/ssh-tunnels.ts";
import type { ServiceWatch } from "./checks/service-watch.ts";
import type { ClaimKeeper } from "./claims/claim-keeper.ts";
import type { EdgeTasks } from "./edges/edge-tasks.ts";
import type { FlowObserver } from "./flows/flow-observer.ts";
import type { Tracking } from "./flows/tracking.ts";
import { EmptiedSets } from "./follow/emptied-sets.ts";
import type { FollowSets } from "./follow/follow-sets.ts";
import type { OwnConnections } from "./follow/own-connections.ts";
import type { RelayClients } from "./follow/relay-clients.ts";
import type { KernelState } from "./kernel/kernel-state.ts";
import type { CheckDepth } from "./kernel/routing-state.ts";

/** What the agent itself needs of the kernel. Its parts have their own access. */
export type AgentKernel = Pick<
  KernelState,
  | "fence"
  | "begin"
  | "apply"
  | "hasInherited"
  | "hasRules"
  | "damage"
  | "reread"
  | "restoreRouting"
  | "followRoutes"
  | "restored"
  | "restorations"
> & { readonly sets: Pick<KernelState["sets"], "changeElements"> };

/** Except for `parts`, these take part in deciding, writing or restoring a state, so the agent calls them by name. */
export interface AgentDependencies {
  readonly parts: PartOrder;
  readonly kernel: AgentKernel;
  readonly own: Pick<OwnConnections, "keep" | "syncBoundPorts" | "forget">;
  readonly unserved: Pick<AddressFaultReport, "faults" | "check" | "unreadyFor">;
  readonly observer: Pick<FlowObserver, "tick" | "onOverflow">;
  readonly tracking: Pick<Tracking, "refusal">;
  readonly followSets: Pick<FollowSets, "loads" | "refill">;
  readonly relayClients: Pick<RelayClients, "sync" | "forget">;
  readonly services: Pick<ServiceWatch, "withoutSilent">;
  readonly edges: Pick<EdgeTasks, "sync" | "announce" | "tick" | "reports">;
  readonly keeper: Pick<ClaimKeeper, "claims" | "round">;
  /** Undefined if this host does not support channels of kind `ssh`. */
  readonly sshTunnels: Pick<SshTunnels, "requirePorts"> | undefined;
  readonly removals: Pick<Removals, "note">;
  /** Saves the applied state to disk. */
  readonly kept: Pick<KeptState<AgentDesired>, "keep" | "behind">;
  /** Usage of the kernel's connection table; undefined if the kernel has none. */
  trackedConnections(): ConntrackUsage | undefined;
  report(status: NodeStatus): void;
  readonly log: Logger;
}

/** Ticks between complete comparisons of the kernel with the applied state: two seconds. */
const repairTicks = 8;
/** With more links, the agent reads their counters and sets only at every second tick or later, but once a second. */
const linksPerTick = 32;
const slowTicks = 4;
/** Ticks between attempts to apply the saved state after a reboot, while the host is not ready for it: five seconds. */
const resumeRetryTicks = 20;

export class Agent {
  readonly #uses: AgentDependencies;
  /** Each part once. */
  readonly #parts: readonly AgentPart[];
  /** The last accepted state, as the coordinator has sent it. */
  #held: AgentDesired | undefined;
  /** The state in the kernel: `#held` after {@link #usable} has adapted it to this host. */
  #state: AgentState | undefined;
  /**
   * The value of `Claims.effect` when `#state` was computed; empty if no claim changed that state. Another value means
   * that the agent must compute and apply the state again.
   */
  #appliedClaimsKey = "";
  /** The saved state, until it is applied to the kernel. */
  #pending: AgentDesired | undefined;
  #ticks = 0;
  #emptied = new EmptiedSets();
  /** Why the newest state was refused. */
  #fault: NodeFault | undefined;
  #unrestored: string | undefined;

  constructor(dependencies: AgentDependencies) {
    this.#uses = dependencies;
    this.#parts = partsIn(dependencies.parts);
  }

  get fence(): Fence | undefined {
    return this.#held?.fence;
  }

  /**
   * The fence from which a coordinator must continue. If the kernel has a newer state than the disk, only the kernel's
   * fence is known. Without it a new leader would start with a lower generation and be refused forever.
   */
  get standing(): Fence | undefined {
    const left = this.#held === undefined ? this.#uses.kernel.fence : undefined;
    return left === undefined ? this.fence : withUnknownState(left);
  }

  /** Whether the rules written last are still in the kernel. */
  get hasRules(): boolean {
    return this.#uses.kernel.hasRules();
  }

  /** How often the agent restored rules that another program had removed. */
  get rewritten(): number {
    return this.#uses.kernel.restorations;
  }

  /** Why the agent can't restore what another program has removed from the kernel; undefined if nothing is missing. */
  get unrestored(): string | undefined {
    return this.#unrestored;
  }

  /** Whether the applied state could not be saved to disk. */
  get unkept(): boolean {
    return this.#uses.kept.behind;
  }

  /** Conditions of this host and its surroundings that an operator should mend. */
  get troubles(): readonly string[] {
    return [...this.#uses.unserved.faults.map(faultText), ...(this.#status().troubles ?? [])];
  }

  /** Why connections that this host should forward are interrupted; empty if they are not. */
  get interruptions(): readonly string[] {
    return [...new Set(this.#status().links.flatMap(({ interruption }) => interruption ?? []))];
  }

  get state(): AgentState | undefined {
    return this.#state;
  }

  /**
   * Whether the agent must check the kernel between its ticks, and can't wait for its notices. A host that forwards connections
   * depends on the routes of the main table, and changes the elements of sets all the time.
   */
  get needsChecks(): boolean {
    const isMending = this.#pending !== undefined || this.#unrestored !== undefined;
    return (
      isMending ||
      (this.#state?.addresses ?? []).some(({ follows, egress }) => follows.length > 0 || egress.kind === "relay")
    );
  }

  /** Whether the agent needs every tick. */
  get isBusy(): boolean {
    const isMoving = this.#state !== undefined && !isAtRest(this.#state);
    return this.needsChecks || isMoving || this.#parts.some((part) => part.isBusy?.());
  }

  watch(order: WatchOrder): void {
    for (const part of this.#uses.parts.watch) part.watch(order);
  }

  /**
   * Applies the saved state at process start. If the kernel has a newer state than the disk, the kernel keeps it until
   * a coordinator sends that state again. If the host is not ready yet, for example because it has none of its addresses,
   * {@link tick} retries.
   */
  resume(stored: AgentDesired): void {
    const standing = this.#uses.kernel.fence;
    if (standing === undefined) this.#emptied = new EmptiedSets(stored.state);
    else if (judgeFence(standing, stored.fence).kind === "refuse") {
      const { generation } = standing;
      this.#uses.log.warn(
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
    if (applied && this.#state !== undefined) this.#uses.edges.sync(this.#state);
    this.report();
    if (!applied) return;
    await nextTurn();
    this.#syncParts();
    this.report();
    this.#uses.kept.keep(desired);
  }

  /**
   * Checks everything that changes without a new state: connections, counters, listeners and the rules themselves.
   * @param ticks quarters of a second since the last call
   */
  tick(ticks = 1): void {
    this.#uses.observer.tick();
    this.#followClaims(ticks);
    this.#uses.edges.tick();
    this.#ticks += ticks;
    const isDue = (every: number): boolean => this.#ticks % every < ticks;
    this.restore(isDue(repairTicks) || this.#unrestored !== undefined ? "everything" : "sysctls");
    if (this.#pending !== undefined && isDue(resumeRetryTicks)) this.#resumePending();
    const { parts } = this.#uses;
    const tick: Tick = { desired: this.#held, state: this.#state, isDue };
    for (const part of parts.tick) if (part.tick(tick)) this.report();
    if (tick.state === undefined || !isDue(Math.min(Math.ceil(tick.state.links.length / linksPerTick), slowTicks) || 1))
      return;
    try {
      if (parts.tickWithRules.map((part) => part.tick(tick)).includes(true)) this.report();
    } catch (error) {
      // Another program may have removed the rules since the last check.
      if (!this.restore("everything")) throw error;
    }
  }

  /** Called when the sets of an owner are filled from the tracker. */
  loaded(): void {
    const changed = this.#emptied.filled(this.#uses.followSets.loads().map(({ id }) => id));
    if (changed && this.#held !== undefined) this.#apply(this.#held);
    this.report();
  }

  report(): void {
    this.#uses.report(this.#status());
  }

  /** Restores what other programs have removed from the kernel. Returns whether rules were missing. */
  restore(depth: CheckDepth = "notified"): boolean {
    const { kernel, removals, log } = this.#uses;
    try {
      const { rules, routing } = kernel.damage(depth);
      if (rules === "doubtful")
        log.info("another program changed nftables just after baton, so baton writes its rules again");
      removals.note([...(rules === "damaged" || rules === "lost" ? ["baton's rules"] : []), ...routing]);
      if (routing.length > 0) kernel.restoreRouting();
      if (rules !== "complete") this.#restoreRules({ areSetsLost: rules === "lost" });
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

  #status(): NodeStatus {
    const own: Partial<NodeStatus> = {
      ...(this.fence !== undefined && { applied: this.fence }),
      faults: this.#fault === undefined ? [] : [this.#fault],
      ...this.#uses.edges.reports(),
    };
    return mergeReports([own, ...this.#parts.map((part) => part.report?.() ?? {})]);
  }

  /**
   * Writes the rules again. Lost sets are refilled from the tracker and from this host's sockets. The kernel itself
   * refills the sets that it learns from packets.
   */
  #restoreRules({ areSetsLost }: { readonly areSetsLost: boolean }): void {
    const { kernel, observer, followSets } = this.#uses;
    kernel.reread();
    const held = this.#held;
    if (areSetsLost) {
      this.#uses.own.forget();
      this.#uses.relayClients.forget();
      this.#emptied = new EmptiedSets(held?.state);
    }
    if (held === undefined) kernel.begin();
    else if (!this.#apply(held)) throw new Error(this.#fault?.message);
    kernel.restored();
    const state = this.#state;
    if (state !== undefined && areSetsLost) {
      this.#uses.own.keep(state.addresses);
      this.#uses.own.syncBoundPorts(state);
      followSets.refill(state.addresses, state.links);
    }
    // Without the tracking rules, connection events were lost.
    observer.onOverflow("tracking-paused");
    this.report();
  }

  /** Decides anew which addresses this host claims on its LANs, and applies the state again if that has changed. */
  #followClaims(ticks: number): void {
    const { keeper, edges } = this.#uses;
    const held = this.#held;
    if (held === undefined || this.#state === undefined) return;
    const { announced, hasNews } = keeper.round(this.#state, ticks);
    const hasChanged = keeper.claims.effect !== this.#appliedClaimsKey && this.#applyAgain(held);
    // An announcement draws the clients of a former holder here, so the kernel must first stop resetting them.
    this.#followSilence();
    if (hasChanged || announced.length > 0) edges.announce(this.#state, announced);
    if (hasChanged || hasNews) this.report();
  }

  /** Applies the saved state if the host has one of its addresses. Until then, the boot gate stays in the kernel. */
  #resumePending(): void {
    const stored = this.#pending;
    if (stored === undefined) return;
    const fault = this.#uses.unserved.unreadyFor(stored.state);
    if (fault !== undefined) {
      this.#refuse(fault, stored.fence);
      return;
    }
    if (!this.#apply(stored, this.#uses.kernel.fence === undefined ? "disk" : "kernel")) return;
    this.#syncParts();
    this.report();
  }

  /**
   * Compares the offered fence with the applied one, or else with that of a saved state that could not be applied yet.
   * A leader of a newer term is not compared with the saved state. The agent has not reported that state's generation,
   * so the leader may begin with a lower one, and would be refused forever.
   */
  #judge(offered: Fence): FenceVerdict {
    const held = this.fence ?? this.#uses.kernel.fence;
    const pending = this.#pending?.fence;
    return judgeFence(held ?? (pending !== undefined && offered.term <= pending.term ? pending : undefined), offered);
  }

  /** Applies this host's claims, and leaves out addresses outside the fabric and hosts that don't answer. */
  #usable({ state }: AgentDesired): AgentState {
    const { claims } = this.#uses.keeper;
    return this.#uses.services.withoutSilent(withinFabric(claims.applyTo(state)), claims.claimed);
  }

  /** Applies the held state again when an owner has stopped or begun to answer. */
  #followSilence(): void {
    const held = this.#held;
    if (held === undefined || (held.state.links.length === 0 && this.#appliedClaimsKey === "")) return;
    if (!isDeepStrictEqual(this.#usable(held), this.#state)) this.#applyAgain(held);
  }

  /** Applies the held state again. If the agent has refused a newer state, it keeps reporting that refusal. */
  #applyAgain(held: AgentDesired): boolean {
    const fault = this.#fault;
    if (!this.#apply(held)) return false;
    if (fault?.fence !== held.fence) this.#fault = fault;
    this.#syncParts();
    return true;
  }

  /**
   * Returns whether the kernel has accepted the state.
   * @param origin where a new state comes from; absent if the held state is applied again
   */
  #apply(desired: AgentDesired, origin?: StateOrigin): boolean {
    const { fence } = desired;
    const { claims } = this.#uses.keeper;
    if (origin !== undefined) claims.note(desired.state, origin);
    const state = this.#usable(desired);
    const fault =
      checkAgentState(desired.state) ??
      this.#uses.tracking.refusal(state) ??
      this.#tableFault(state) ??
      this.#write(state, fence);
    if (fault !== undefined) {
      if (origin !== undefined && this.#held !== undefined) claims.note(this.#held.state, "kernel");
      this.#refuse(fault, fence);
      return false;
    }
    this.#held = desired;
    this.#state = state;
    this.#appliedClaimsKey = claims.effect;
    this.#pending = undefined;
    this.#fault = undefined;
    this.#uses.log.info({ generation: fence.generation, term: fence.term, links: state.links.length }, "state applied");
    this.#uses.unserved.check(desired);
    return true;
  }

  /**
   * Refuses to take over an address while the connection table is nearly full. The fault names that address, so that the
   * remaps of other addresses wait and don't abort.
   */
  #tableFault(state: AgentState): NodeFault | undefined {
    // After a restart, the rules of the previous run already follow these owners.
    const isInherited = (address: AgentAddress): boolean =>
      address.follows.every(({ link }) => this.#uses.kernel.hasInherited(link));
    // A relay gets no more connections than before.
    const begins = state.addresses.find(
      (address) => address.egress.kind !== "relay" && this.#isNewlyFollowing(address) && !isInherited(address),
    );
    const fault = begins && checkConnectionTable(this.#uses.trackedConnections());
    return begins && fault && { ...fault, address: begins.address };
  }

  #write(state: AgentState, fence: Fence): NodeFault | undefined {
    const newlyFollowing = state.addresses.filter((address) => this.#isNewlyFollowing(address));
    try {
      this.#uses.sshTunnels?.requirePorts(state.links);
      const settled = this.#nowSettled(state);
      if (settled.length > 0) this.#uses.kernel.sets.changeElements(settled.map(beginSettling));
      this.#uses.kernel.apply(this.#emptied.spare(state), fence);
      this.#uses.own.keep(newlyFollowing);
      this.#uses.relayClients.sync(state.addresses, state.links);
      return undefined;
    } catch (error) {
      this.#uses.log.error({ error, generation: fence.generation }, "could not apply the state");
      if (error instanceof PortTaken) return portFault(state, error);
      return { code: "NODE_FAILED", message: error instanceof Error ? error.message : String(error) };
    }
  }

  #syncParts(): void {
    const state = this.#state;
    if (state === undefined) return;
    for (const part of this.#uses.parts.sync) part.sync(state);
  }

  /** The links that this state marks as settled, and the applied state does not. */
  #nowSettled(state: AgentState): readonly LinkId[] {
    const before = this.state?.addresses.flatMap(({ follows }) => follows) ?? [];
    const now = state.addresses.flatMap(({ follows }) => follows);
    return now
      .filter(({ link, settled }) => settled && entryWith(before, "link", link)?.settled === false)
      .map(({ link }) => link);
  }

  #isNewlyFollowing(address: AgentAddress): boolean {
    const before = entryWith(this.state?.addresses, "address", address.address)?.follows ?? [];
    return address.follows.some((follow) => !before.some((known) => known.link === follow.link));
  }

  #refuse(error: NodeFault, fence: Fence): void {
    this.#uses.log.warn({ ...error, generation: fence.generation, term: fence.term }, "refused the state");
    this.#fault = { ...error, fence };
  }
}

/** Names the address or link that needs the port, so that the remaps of other addresses wait and don't abort. */
function portFault({ links, addresses }: AgentState, { port, message }: PortTaken): NodeFault {
  const link = links.find((each) => portOf(each) === port);
  const address = addresses.find((each) => each.private === link?.localPrivate)?.address;
  return { code: "CHANNEL_UNAVAILABLE", message, ...(address === undefined ? link && { link: link.id } : { address }) };
}

/** After a switch, all new connections of the address arrive at this host, and each needs an entry in the table. */
function checkConnectionTable(usage: ConntrackUsage | undefined): BatonError | undefined {
  if (usage === undefined || usage.count <= usage.max * crowdedShare) return undefined;
  const message = `the kernel's connection table is too full to take over an address: ${usage.count} of ${usage.max} entries are in use; raise net.netfilter.nf_conntrack_max and try again`;
  return { code: "LIMIT_EXCEEDED", message };
}
