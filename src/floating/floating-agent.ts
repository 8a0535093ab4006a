/**
 * The agent for floating addresses. The kernel decides about every packet without it. The agent keeps the rules in place, and
 * tells the peers its role for each address.
 */

import type { IpAddress } from "../core/flow/address.ts";
import type { FloatingAddress } from "../host/dataplane/floating/layout.ts";
import type { AgentParts } from "./agent-parts.ts";
import type { DatabaseWarnings } from "./databases.ts";
import { endFailedDrain, keepHandover } from "./handover/upkeep.ts";
import type { FloatingKernelReader } from "./kernel-reader.ts";
import type { LossLog } from "./letting-go/loss-log.ts";
import type { StallWatch } from "./letting-go/stall-watch.ts";
import { newPaths } from "./new-paths.ts";
import { hasNewLinkAddress } from "./peers.ts";
import type { Roles } from "./roles.ts";
import { type Due, type KernelQuestions, mustReconcile, mustRestoreRules, mustUpdateRoles } from "./schedule.ts";
import type { AddressSource } from "./sources/source.ts";
import { surveyPeers, troublesOf } from "./survey.ts";

export class FloatingAgent implements Disposable {
  readonly kernelReader: FloatingKernelReader;
  readonly roles: Roles;
  readonly databases: DatabaseWarnings;
  readonly lossLog: LossLog;
  readonly #parts: AgentParts;
  readonly #stalls: StallWatch;
  #hasCut = false;
  #writes = 0;
  /** Why the last tick has failed. */
  #fault: string | undefined;
  #logged: readonly string[] = [];

  /** Writes the rules. The agent disposes of the parts. @throws KernelError, or Error with nft's message */
  constructor(parts: AgentParts) {
    this.#parts = parts;
    this.kernelReader = parts.kernelReader;
    this.roles = parts.roles;
    this.databases = parts.databases;
    this.lossLog = parts.lossLog;
    this.#stalls = parts.watchStalls({
      onSuspicion: () => this.#attempt(() => this.#reconcile(parts.kernel.tables.check() === "damaged")),
      onCut: () => {
        this.#hasCut = true;
      },
    });
    this.#parts.plans.update(this.addresses, this.roles);
    this.#reconcile(true);
    this.#updateRoles(true);
    this.#parts.list.save(this.#fault);
  }

  /** Includes removed addresses and peers until they have drained. */
  get addresses(): readonly FloatingAddress[] {
    return this.#parts.list.served;
  }

  /** No rule applies to any client. */
  get isResting(): boolean {
    return this.#parts.plans.resting.length === this.addresses.length;
  }

  /** Whether the rules have sets that name each flow's owner. They shorten the search only if an address has several peers. */
  get hasOwnerSets(): boolean {
    return this.#parts.config.hasOwnerSets === true && this.addresses.some(({ peers }) => peers.length > 1);
  }

  /** Takes the complete list, which may be empty. Repeating it is harmless. A failure appears in {@link troubles}. */
  set(addresses: readonly FloatingAddress[]): void {
    this.#changeList(() => this.#parts.list.set(addresses));
  }

  /** Sets each list of the source, and keeps the last one while the source fails. Throws the abort reason. */
  async follow(source: AddressSource, signal: AbortSignal): Promise<void> {
    for await (const list of source.lists(signal))
      if (list.ok) this.set(list.value);
      else this.#parts.list.noteSourceFault(list.error);
  }

  /** How often the sets may have lost their elements. */
  get writes(): number {
    return this.#writes;
  }

  /** Why connections may break at the next move, each with its remedy. */
  troubles(): string[] {
    const ofPeers = this.addresses.length === 0 ? [] : troublesOf(surveyPeers(this.kernelReader, this.addresses));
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
    if (due.report) this.#changeList(() => this.#parts.list.checkDrains(this.roles));
    this.#parts.counts.publish(this.addresses, this.roles, this.#parts.clock.monotonicMs());
    this.#stalls.tick(this.addresses);
    if (due.report) this.#attempt(() => this.#parts.keepAlives.set(newPaths(this, this.#parts.clock)));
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
      this.#parts.plans.update(this.addresses, this.roles);
      this.#reconcile(before.length > 0 && this.#parts.kernel.tables.check() === "damaged");
      this.#updateRoles(true);
    });
    this.#parts.list.save(this.#fault);
  }

  #attempt(work: () => void): void {
    try {
      work();
    } catch (error) {
      const fault = `the kernel lacks what baton needs: ${error instanceof Error ? error.message : String(error)}`;
      if (fault !== this.#fault) this.#parts.log.error({ error }, "could not restore what baton needs in the kernel");
      this.#fault = fault;
    }
  }

  #keepKernel(due: Due): void {
    const { kernel, events, pace, plans, list, reporter, takeover, countPace } = this.#parts;
    const tick = { due, tables: kernel.tables.check(), isRerouted: events.take(), hasFault: this.#fault !== undefined };
    const questions: KernelQuestions = {
      hasNewBypass: () => kernel.busy.length > 0 && this.roles.hasNewBypass(),
      hasNewPlans: () => plans.update(this.addresses, this.roles),
      hasOtherPeers: () => (kernel.layout?.peers.length ?? 0) !== list.numbers.size || kernel.hasOtherBusyPeers(),
      hasNewLinkAddress: () => hasNewLinkAddress(this.kernelReader.routes, kernel.layout?.peers ?? []),
    };
    if (tick.tables !== "quiet" || tick.isRerouted) pace.stir();
    if (mustRestoreRules(tick)) this.#reconcile(true);
    const count = { hasCut: this.#hasCut, isUnderWay: this.roles.isCounting, isAffordable: countPace.isAffordable() };
    if (mustUpdateRoles(tick, count, questions)) this.#updateRoles(tick.isRerouted, count.isAffordable);
    if (mustReconcile(tick, questions)) this.#reconcile(false);
    if (due.report && kernel.layout?.isFollowing) this.#tellLosses();
    if (plans.isActive && kernel.layout !== undefined) reporter.sendMessages(kernel.layout, due.report);
    if (due.report && plans.ticket !== undefined) endFailedDrain(this.#parts.config, this.#parts.log);
    if (due.report) takeover.step(kernel.layout);
  }

  #reconcile(isDamaged: boolean): void {
    const { addresses, hasOwnerSets } = this;
    const wanted = {
      addresses,
      hasOwnerSets,
      numbers: this.#parts.list.numbers,
      resting: this.#parts.plans.resting,
      isPlanned: this.#parts.plans.isActive,
      suspectedReplies: this.#stalls.suspectedReplies,
    };
    const hasNewSets = isDamaged || addresses !== this.#parts.kernel.layout?.addresses;
    if (this.#parts.kernel.set(wanted, isDamaged)) {
      this.#parts.pace.stir();
      if (hasNewSets) this.#writes++;
      this.#report(addresses.map(({ address }) => address));
    }
    if (isDamaged) keepHandover(this.#parts.config, this.kernelReader.netfilter);
    this.#fault = undefined;
  }

  #updateRoles(mayHaveHeld: boolean, mayRecount = true): void {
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
    if (changed.length > 0) this.#reconcile(false);
    moves.noteRoles(
      this.addresses.filter(({ address }) => !roles.isUncounted(address)),
      roles.countedMs,
    );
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
