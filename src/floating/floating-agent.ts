/**
 * The agent for floating addresses. The kernel decides about every packet without it. The agent keeps the rules in place, and
 * tells the peers its role for each address.
 */

import type { IpAddress } from "../core/flow/address.ts";
import { Introductions } from "../host/connections/introductions.ts";
import type { FloatingAddress } from "../host/dataplane/floating/layout.ts";
import { RoutingEvents } from "../host/kernel/routing/routing-events.ts";
import type { SavedSysctls } from "../host/kernel/sysctl.ts";
import { systemClock } from "../runtime/clock.ts";
import type { Logger } from "../runtime/log.ts";
import { WorkCost } from "../runtime/work-cost.ts";
import { AddressList } from "./address-list.ts";
import { AddressStateFiles } from "./address-state.ts";
import { Census } from "./census.ts";
import type { FloatingConfig } from "./config.ts";
import { DatabaseWarnings } from "./databases.ts";
import { FloatingKernel, type KernelSettings } from "./floating-kernel.ts";
import { keepHandover } from "./handover/upkeep.ts";
import { HistoryFile } from "./history/history-file.ts";
import { MoveRecorder } from "./history/recorder.ts";
import { IpvsTakeover } from "./ipvs/takeover.ts";
import { Ledger } from "./letting-go/ledger.ts";
import { LostFlows } from "./letting-go/lost-flows.ts";
import { StallWatch } from "./letting-go/stall-watch.ts";
import { newPaths } from "./new-paths.ts";
import { type Due, Pace } from "./pace.ts";
import { hasNewLinkAddress } from "./peers.ts";
import { Plans } from "./planned/plans.ts";
import { Reporter } from "./reporter.ts";
import { Roles } from "./roles.ts";
import type { AddressSource } from "./sources/source.ts";
import { surveyPeers, troublesOf } from "./survey.ts";

/** The largest share of the time that counting may take. */
const countShare = 0.1;

export interface FloatingSettings extends KernelSettings, Pick<FloatingConfig, "floating"> {
  /** The caller fills each peer's set of owned flows. */
  readonly hasOwnerSets?: boolean;
}

export class FloatingAgent implements Disposable {
  readonly #resources = new DisposableStack();
  readonly census = this.#resources.use(new Census());
  readonly #kernel: FloatingKernel;
  readonly #events = this.#resources.use(new RoutingEvents());
  readonly #pace = this.#resources.use(new Pace(this.#events));
  readonly roles: Roles = new Roles(
    this.census,
    () => this.addresses,
    (address) => this.#plans.resting.includes(address),
  );
  readonly #plans: Plans;
  readonly #reporter: Reporter;
  readonly #lostFlows = new LostFlows(this.census);
  readonly #takeover = new IpvsTakeover(this.census, this.roles);
  readonly #countCost = new WorkCost();
  readonly #config: FloatingSettings;
  readonly #log: Logger;
  readonly #list: AddressList;
  readonly databases: DatabaseWarnings;
  readonly ledger: Ledger;
  readonly #moves: MoveRecorder;
  readonly #doubts: Ledger;
  readonly #stalls: StallWatch;
  readonly #introductions: Introductions;
  #hasCut = false;
  #nextCountMs = 0;
  #writes = 0;
  /** Why the last tick has failed. */
  #fault: string | undefined;
  #logged: readonly string[] = [];

  /** Writes the rules. @throws KernelError, or Error with nft's message */
  constructor(config: FloatingSettings, sysctls: SavedSysctls, log: Logger) {
    this.#config = config;
    this.#log = log;
    this.#kernel = this.#resources.use(
      new FloatingKernel(config, { census: this.census, roles: this.roles, sysctls, log }),
    );
    this.#list = new AddressList(config.floating, new AddressStateFiles(config), this.census, log);
    this.databases = new DatabaseWarnings(this.census, log);
    this.#introductions = this.#resources.use(new Introductions({ clock: systemClock, log }));
    this.#moves = new MoveRecorder(new HistoryFile(config, (message) => log.warn(message)), this.census, this.roles);
    this.ledger = new Ledger(config, log, { onLosses: (losses) => this.#moves.noteLosses(losses) });
    this.#doubts = new Ledger(config, log, { kind: "doubts" });
    this.#plans = new Plans(config, this.census, log);
    this.#reporter = this.#resources.use(new Reporter(this.census, this.roles, this.#plans));
    this.#stalls = this.#resources.use(
      new StallWatch({
        census: this.census,
        roles: this.roles,
        ledger: this.ledger,
        doubts: this.#doubts,
        isPlanned: () => this.#plans.ticket !== undefined,
        log,
        onDoubt: () => this.#attempt(() => this.#reconcile(this.#kernel.tables.check() === "damaged")),
        onCut: () => {
          this.#hasCut = true;
        },
      }),
    );
    this.#plans.update(this.addresses, this.roles);
    this.#reconcile(true);
    this.#updateRoles(true);
    this.#list.save(this.#fault);
  }

  /** Includes removed addresses and peers until they have drained. */
  get addresses(): readonly FloatingAddress[] {
    return this.#list.served;
  }

  /** No rule applies to any client. */
  get isResting(): boolean {
    return this.#plans.resting.length === this.addresses.length;
  }

  /** With one peer for each address there is no search to save. */
  get hasOwnerSets(): boolean {
    return this.#config.hasOwnerSets === true && this.addresses.some(({ peers }) => peers.length > 1);
  }

  /** Takes the complete list, which may be empty. Repeating it is harmless. A failure appears in {@link troubles}. */
  set(addresses: readonly FloatingAddress[]): void {
    this.#changeList(() => this.#list.set(addresses));
  }

  /** Sets each list of the source, and keeps the last one while the source fails. Throws the abort reason. */
  async follow(source: AddressSource, signal: AbortSignal): Promise<void> {
    for await (const list of source.lists(signal))
      if (list.ok) this.set(list.value);
      else this.#list.noteSourceFault(list.error);
  }

  /** How often the sets may have lost their elements. */
  get writes(): number {
    return this.#writes;
  }

  /** Why connections may break at the next move, each with its remedy. */
  troubles(): string[] {
    const ofPeers = this.addresses.length === 0 ? [] : troublesOf(surveyPeers(this.census, this.addresses));
    return [
      ...(this.#fault === undefined ? [] : [this.#fault]),
      ...this.#list.troubles,
      ...this.#kernel.tunnelFaults,
      ...ofPeers.map(({ found, next }) => `${found}: ${next}`),
    ];
  }

  /** Waits until work is due, and does it. A failure is logged, and the next complete check tries again. Throws the abort reason. */
  async tick(signal: AbortSignal): Promise<void> {
    const due = await this.#pace.next(signal);
    const isCheck = due.check;
    if (due.report) this.#report(this.addresses.map(({ address }) => address));
    else if (this.#kernel.layout !== undefined) this.#reporter.sendToBusy(this.#kernel.layout, this.#kernel.busy);
    if (this.addresses.length > 0 || this.#fault !== undefined) this.#attempt(() => this.#keepKernel(due));
    else this.#events.take();
    if (this.#isBusy) this.#pace.stir();
    if (due.report) this.#changeList(() => this.#list.checkDrains(this.roles));
    this.#stalls.tick(this.addresses);
    if (due.report) this.#attempt(() => this.#introductions.set(newPaths(this)));
    for (const ledger of [this.ledger, this.#doubts]) ledger.flush(this.addresses);
    if (isCheck) this.databases.update(this.addresses);
    if (isCheck) this.#attempt(() => this.#logTroubles());
  }

  [Symbol.dispose](): void {
    this.#resources.dispose();
  }

  get #isBusy(): boolean {
    const drains = this.addresses.some(({ address }) => this.roles.isDraining(address));
    return drains || this.#kernel.busy.length > 0 || this.#plans.isActive || this.#fault !== undefined;
  }

  #changeList(change: () => void): void {
    const before = this.addresses;
    this.#attempt(() => {
      change();
      if (this.addresses === before) return;
      this.#plans.update(this.addresses, this.roles);
      this.#reconcile(before.length > 0 && this.#kernel.tables.check() === "damaged");
      this.#updateRoles(true);
    });
    this.#list.save(this.#fault);
  }

  #attempt(work: () => void): void {
    try {
      work();
    } catch (error) {
      const fault = `the kernel lacks what baton needs: ${error instanceof Error ? error.message : String(error)}`;
      if (fault !== this.#fault) this.#log.error({ error }, "could not restore what baton needs in the kernel");
      this.#fault = fault;
    }
  }

  #keepKernel(due: Due): void {
    const kernel = this.#kernel;
    const [tables, isRerouted] = [kernel.tables.check(), this.#events.take()];
    const [isCheck, isReport] = [due.check, due.report];
    if (tables !== "quiet" || isRerouted) this.#pace.stir();
    const mayTry = this.#fault === undefined || isReport;
    if (tables === "damaged" && mayTry) this.#reconcile(true);
    const mayBeBypassed = due.neighbours && kernel.busy.length > 0;
    const needsCount = this.#hasCut || due.count || (mayBeBypassed && this.roles.hasNewBypass());
    if (isRerouted || (needsCount && performance.now() >= this.#nextCountMs)) this.#updateRoles(isRerouted);
    const peers = kernel.layout?.peers ?? [];
    const hasNewPlans = isReport && this.#plans.update(this.addresses, this.roles);
    const isStale =
      hasNewPlans ||
      tables === "disturbed" ||
      isRerouted ||
      (isReport && (peers.length !== this.#list.numbers.size || kernel.hasOtherBusyPeers())) ||
      (due.neighbours && hasNewLinkAddress(this.census.routes, peers));
    if (isCheck || (isStale && mayTry)) this.#reconcile(false);
    if (isReport && kernel.layout?.isFollowing) this.#tellLosses();
    if (this.#plans.isActive && kernel.layout !== undefined) this.#reporter.sendLetters(kernel.layout, isReport);
    if (isReport) this.#takeover.step(kernel.layout);
  }

  #reconcile(isDamaged: boolean): void {
    const { addresses, hasOwnerSets } = this;
    const wanted = {
      addresses,
      hasOwnerSets,
      numbers: this.#list.numbers,
      resting: this.#plans.resting,
      isPlanned: this.#plans.isActive,
      doubtedReplies: this.#stalls.doubtedReplies,
    };
    const hasNewSets = isDamaged || addresses !== this.#kernel.layout?.addresses;
    if (this.#kernel.set(wanted, isDamaged)) {
      this.#pace.stir();
      if (hasNewSets) this.#writes++;
      this.#report(addresses.map(({ address }) => address));
    }
    if (isDamaged) keepHandover(this.#config, this.census.netfilter);
    this.#fault = undefined;
  }

  #updateRoles(mayHaveHeld: boolean): void {
    const [{ roles }, { layout, tables }, beganMs] = [this, this.#kernel, performance.now()];
    this.#hasCut = false;
    const changed = roles.update(mayHaveHeld);
    this.#nextCountMs = beganMs + this.#countCost.periodMs(performance.now() - beganMs, countShare);
    this.#report(changed);
    for (const address of changed)
      this.#log.info({ address, role: roles.of(address), left: roles.left(address) }, "the role has changed");
    if (layout !== undefined) tables.setClients(layout, (address) => roles.connections(address));
    if (changed.length > 0) this.#reconcile(false);
    this.#moves.noteRoles(this.addresses, beganMs);
  }

  #tellLosses(): void {
    const { layout } = this.#kernel;
    if (layout === undefined) return;
    const { losses, notices } = this.#lostFlows.take(layout.peers);
    for (const { hash, ...to } of notices)
      this.#reporter.sendOne(layout, to, { message: { kind: "notice", value: hash } });
    this.ledger.note(losses);
  }

  #report(addresses: readonly IpAddress[]): void {
    if (this.#kernel.layout !== undefined) this.#reporter.send(this.#kernel.layout, addresses);
  }

  #logTroubles(): void {
    const troubles = this.troubles();
    for (const trouble of troubles) if (!this.#logged.includes(trouble)) this.#log.warn(trouble);
    if (troubles.length === 0 && this.#logged.length > 0) this.#log.info("all peers return test packets");
    this.#logged = troubles;
  }
}
