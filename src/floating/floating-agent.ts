/**
 * The agent for floating addresses. The kernel decides about every packet without it. The agent keeps the rules in place, and
 * tells the peers its role for each address.
 */

import type { IpAddress } from "../core/flow/address.ts";
import type { Side } from "../core/maintenance/drain-hook.ts";
import type { FloatingAddress } from "../host/dataplane/floating/layout.ts";
import type { FloatingParts, StallJudge } from "./agent-parts.ts";
import { type Due, type KernelQuestions, mustReconcile, mustRestoreRules, mustUpdateRoles } from "./schedule.ts";
import type { AddressSource } from "./sources/source.ts";
import { type PeerView, troublesOf } from "./survey.ts";

interface RoleUpdate {
  /** The host's addresses have changed, so it may have held an address for a moment. */
  readonly mayHaveHeld: boolean;
  /** Also count the addresses that are known to have connections. */
  readonly mayRecount: boolean;
}

export class FloatingAgent implements Disposable {
  readonly roles: FloatingParts["roles"];
  readonly databases: FloatingParts["databases"];
  readonly lossLog: FloatingParts["lossLog"];
  readonly #parts: FloatingParts;
  readonly #stalls: StallJudge;
  #hasCut = false;
  #writes = 0;
  /** Why the last tick has failed. */
  #fault: string | undefined;
  #logged: readonly string[] = [];

  /** Writes the rules. The agent disposes of the parts. @throws KernelError, or Error with nft's message */
  constructor(parts: FloatingParts) {
    this.#parts = parts;
    this.roles = parts.roles;
    this.databases = parts.databases;
    this.lossLog = parts.lossLog;
    this.#stalls = parts.watchStalls({
      onSuspicion: () => this.#attempt(() => this.#reconcile({ isDamaged: parts.kernel.tables.check() === "damaged" })),
      onCut: () => {
        this.#hasCut = true;
      },
    });
    this.#parts.plans.update(this.addresses, this.roles, this.#parts.clients.pending);
    this.#reconcile({ isDamaged: true });
    this.#updateRoles({ mayHaveHeld: true, mayRecount: true });
    this.#parts.list.save(this.#fault);
  }

  /** Includes removed addresses and peers until they have drained. */
  get addresses(): readonly FloatingAddress[] {
    return this.#parts.list.served;
  }

  /** {@link addresses}, without the removed ones. */
  get wanted(): readonly FloatingAddress[] {
    return this.#parts.list.wanted;
  }

  /** Whether all addresses have `keep: planned` and no drain is planned. No rule applies to any client then. */
  get isResting(): boolean {
    return this.#parts.plans.resting.length === this.addresses.length;
  }

  /** Whether the rules have sets that name each flow's owner. They shorten the search only if an address has several peers. */
  get hasOwnerSets(): boolean {
    return this.#parts.config.hasOwnerSets === true && this.addresses.some(({ peers }) => peers.length > 1);
  }

  /** What the host's drainHook needs to know. */
  get side(): Side {
    const { roles, addresses } = this;
    return {
      order: this.#parts.plans.hookOrder,
      holdsAddress: addresses.some(({ address }) => roles.of(address) === "holder" && !roles.isBypassed(address)),
      hasConnections: addresses.some(({ address }) => roles.isDraining(address)),
      mayHaveUdpFlows: addresses.some(({ address }) => roles.isDraining(address) && roles.tally(address)?.udp !== 0),
    };
  }

  /** Takes the complete list, which may be empty. Repeating it is harmless. A failure appears in {@link troubles}. */
  set(addresses: readonly FloatingAddress[]): void {
    this.#changeList(() => this.#parts.list.set(addresses));
  }

  /** Sets each list of the source, and keeps the last one while the source fails. Throws the abort reason. */
  async follow(source: AddressSource, signal: AbortSignal, onList?: () => void): Promise<void> {
    for await (const list of source.lists(signal)) {
      if (list.ok) this.set(list.value);
      else this.#parts.list.noteSourceFault(list.error);
      onList?.();
    }
  }

  /** How often the agent has written the rules with new sets. Whoever fills a set must do so again when this changes. */
  get writes(): number {
    return this.#writes;
  }

  /** The peers of each address, as this host's kernel knows them. */
  surveyPeers(): ReadonlyMap<IpAddress, readonly PeerView[]> {
    return this.#parts.host.surveyPeers(this.addresses);
  }

  /** The values of the kernel's counters of packets that were handed to peers. */
  handedPackets(): readonly bigint[] {
    return this.addresses.length === 0 ? [] : this.#parts.host.handedPackets(this.addresses);
  }

  /** Why connections may break at the next move, each with its remedy. */
  troubles(): string[] {
    const ofPeers = this.addresses.length === 0 ? [] : troublesOf(this.surveyPeers());
    return [
      ...(this.#fault === undefined ? [] : [this.#fault]),
      ...this.#parts.list.troubles,
      ...this.#parts.kernel.tunnelFaults,
      ...ofPeers.map(({ found, next }) => `${found}: ${next}`),
    ];
  }

  /** Waits until work is due, and does it. A failure is logged, and the next complete check tries again. Throws the abort reason. */
  async tick(signal: AbortSignal): Promise<void> {
    const due = await this.#parts.pace.next(signal);
    const isCheck = due.check;
    if (due.report) this.#report(this.addresses.map(({ address }) => address));
    else if (this.#parts.kernel.layout !== undefined)
      this.#parts.reporter.sendToBusy(this.#parts.kernel.layout, this.#parts.kernel.busy);
    if (this.addresses.length > 0 || this.#fault !== undefined) this.#attempt(() => this.#keepKernel(due));
    else this.#parts.events.take();
    if (this.#isBusy) this.#parts.pace.stir();
    if (due.report)
      this.#changeList(() => {
        this.#parts.list.checkDrains(this.roles);
        this.#parts.ports.apply((address) => this.#parts.plans.has(address));
      });
    this.#parts.counts.publish(this.addresses, this.roles, this.#parts.clock.monotonicMs());
    this.#stalls.tick(this.addresses);
    if (due.report) this.#attempt(() => this.#parts.keepAlives.set(this.#parts.host.newPaths(this.addresses)));
    for (const lossLog of [this.lossLog, this.#parts.stallWarnings])
      lossLog.flush(this.addresses, this.#parts.clock.monotonicMs());
    if (isCheck) this.databases.update(this.addresses);
    if (isCheck) this.#attempt(() => this.#logTroubles());
  }

  [Symbol.dispose](): void {
    this.#parts[Symbol.dispose]();
  }

  get #isBusy(): boolean {
    const drains = this.addresses.some(({ address }) => this.roles.isDraining(address));
    return (
      drains ||
      this.roles.isCounting ||
      this.#parts.kernel.busy.length > 0 ||
      this.#parts.plans.isActive ||
      this.#fault !== undefined
    );
  }

  #changeList(change: () => void): void {
    const before = this.addresses;
    this.#attempt(() => {
      change();
      if (this.addresses === before) return;
      this.#parts.plans.update(this.addresses, this.roles, this.#parts.clients.pending);
      this.#reconcile({ isDamaged: before.length > 0 && this.#parts.kernel.tables.check() === "damaged" });
      this.#updateRoles({ mayHaveHeld: true, mayRecount: true });
    });
    this.#parts.list.save(this.#fault);
  }

  #attempt(work: () => void): void {
    try {
      work();
    } catch (error) {
      this.#noteFault(error);
    }
  }

  #noteFault(error: unknown): void {
    const fault = `the kernel lacks what baton needs: ${error instanceof Error ? error.message : String(error)}`;
    if (fault !== this.#fault) this.#parts.log.error({ error }, "could not restore what baton needs in the kernel");
    this.#fault = fault;
  }

  #keepKernel(due: Due): void {
    const { kernel, host, handover, events, pace, plans, list, reporter, takeover, countPace } = this.#parts;
    const tick = { due, tables: kernel.tables.check(), isRerouted: events.take(), hasFault: this.#fault !== undefined };
    const questions: KernelQuestions = {
      hasNewBypass: () => kernel.busy.length > 0 && this.roles.hasNewBypass(),
      hasOtherPeers: () => (kernel.layout?.peers.length ?? 0) !== list.numbers.size || kernel.hasOtherBusyPeers(),
      hasNewLinkAddress: () => host.hasNewLinkAddress(kernel.layout?.peers ?? []),
    };
    if (tick.tables !== "quiet" || tick.isRerouted) pace.stir();
    if (mustRestoreRules(tick)) this.#reconcile({ isDamaged: true });
    const count = { hasCut: this.#hasCut, isUnderWay: this.roles.isCounting, isAffordable: countPace.isAffordable() };
    if (mustUpdateRoles(tick, count, questions))
      this.#updateRoles({ mayHaveHeld: tick.isRerouted, mayRecount: count.isAffordable });
    // The plans depend on the roles, so they are updated after them.
    const hasNewPlans = due.report && plans.update(this.addresses, this.roles, this.#parts.clients.pending);
    const hasNewPorts = this.#watchClients();
    if (mustReconcile(tick, { hasChanged: hasNewPlans || hasNewPorts }, questions))
      this.#reconcile({ isDamaged: false });
    if (due.report && kernel.layout?.isFollowing) this.#tellLosses();
    if (kernel.layout !== undefined && reporter.sendMessages(kernel.layout, due.report)) pace.stir();
    if (due.report && plans.ticket !== undefined) handover.endFailedDrain();
    if (due.report) takeover.step(kernel.layout);
  }

  /** Brings the kernel in line with the addresses, plans and roles. With `isDamaged`, it writes all rules anew. */
  #reconcile({ isDamaged }: { readonly isDamaged: boolean }): void {
    const { addresses, hasOwnerSets } = this;
    const wanted = {
      addresses,
      hasOwnerSets,
      numbers: this.#parts.list.numbers,
      resting: this.#parts.plans.resting,
      isPlanned: this.#parts.plans.isActive,
      watchedPorts: this.#parts.clients.ports,
      suspectedReplies: this.#stalls.suspectedReplies,
    };
    const hasNewSets = isDamaged || addresses !== this.#parts.kernel.layout?.addresses;
    if (this.#parts.kernel.set(wanted, isDamaged)) {
      this.#parts.pace.stir();
      if (hasNewSets) this.#writes++;
      this.#report(addresses.map(({ address }) => address));
    }
    if (isDamaged || this.#fault !== undefined) this.#parts.handover.keep((error) => this.#noteFault(error));
    this.#fault = undefined;
  }

  #updateRoles({ mayHaveHeld, mayRecount }: RoleUpdate): void {
    const { roles, countPace, moves, log } = this.#parts;
    const { layout, tables } = this.#parts.kernel;
    if (mayRecount && !roles.isCounting) this.#hasCut = false;
    const changed = countPace.measure(() => roles.update(mayHaveHeld, mayRecount));
    this.#report(changed);
    for (const address of changed) {
      const left = roles.isUncounted(address) ? undefined : roles.left(address);
      log.info({ address, role: roles.of(address), left }, "the role has changed");
    }
    if (layout !== undefined)
      countPace.measure(() => tables.setClients(layout, (address) => roles.tally(address)?.clients));
    if (changed.length > 0) this.#reconcile({ isDamaged: false });
    moves.noteRoles(
      this.addresses.filter(({ address }) => !roles.isUncounted(address)),
      roles.countedMs,
    );
  }

  /** Returns whether the rules must watch other ports. */
  #watchClients(): boolean {
    const { clients, reporter, kernel } = this.#parts;
    const { layout, busy } = kernel;
    const before = clients.ports;
    if (layout !== undefined)
      for (const { message, ...to } of clients.tick(layout, busy.length > 0)) reporter.sendOne(layout, to, { message });
    return clients.ports !== before;
  }

  #tellLosses(): void {
    const { layout } = this.#parts.kernel;
    if (layout === undefined) return;
    const { losses, notices } = this.#parts.lostFlows.take(layout.peers);
    for (const { hash, ...to } of notices)
      this.#parts.reporter.sendOne(layout, to, { message: { kind: "notice", value: hash } });
    this.lossLog.note(losses);
  }

  #report(addresses: readonly IpAddress[]): void {
    if (this.#parts.kernel.layout !== undefined) this.#parts.reporter.send(this.#parts.kernel.layout, addresses);
  }

  #logTroubles(): void {
    const troubles = this.troubles();
    for (const trouble of troubles) if (!this.#logged.includes(trouble)) this.#parts.log.warn(trouble);
    if (troubles.length === 0 && this.#logged.length > 0) this.#parts.log.info("all peers return test packets");
    this.#logged = troubles;
  }
}
