/**
 * The agent for floating addresses. The kernel decides about every packet without it. The agent keeps the rules in place, and
 * tells the peers its role for each address.
 */

import { existsSync } from "node:fs";
import type { IpAddress } from "../core/flow/address.ts";
import type { FloatingAddress, FloatingLayout } from "../host/dataplane/floating/layout.ts";
import { defaultMarks, markLayout } from "../host/dataplane/nft/mark.ts";
import { readForeignTracking } from "../host/kernel/nftables/tracking-rules.ts";
import { RoutingEvents } from "../host/kernel/routing/routing-events.ts";
import type { SavedSysctls } from "../host/kernel/sysctl.ts";
import type { Logger } from "../runtime/log.ts";
import { AddressList } from "./address-list.ts";
import { AddressStateFiles } from "./address-state.ts";
import { busyPeers } from "./busy-peers.ts";
import { Census } from "./census.ts";
import type { FloatingConfig } from "./config.ts";
import { DatabaseWarnings } from "./databases.ts";
import { hasNewLinkAddress, preparePeers } from "./peers.ts";
import { removeFloating, sysctlFile } from "./removal.ts";
import { Reporter } from "./reporter.ts";
import { Roles } from "./roles.ts";
import { applyRouting, floatingSysctls } from "./routing.ts";
import type { AddressSource } from "./sources/source.ts";
import { surveyPeers, troublesOf } from "./survey.ts";
import { FloatingTables } from "./tables.ts";

/** Time between two calls of {@link FloatingAgent.tick}. */
export const tickMs = 50;
/** Ticks between looks at the peers' link-layer addresses, reports, counts of a drain, and complete checks of the kernel. */
const every = { neighbours: 4, report: 10, count: 20, check: 40 } as const;

export interface FloatingSettings
  extends Pick<FloatingConfig, "floating" | "stateDirectory" | "udpIdleMs" | "markMask"> {
  /** The caller fills each peer's set of owned flows. */
  readonly hasOwnerSets?: boolean;
  /** The caller removes the boot gate, because the host forwards other connections, too. */
  readonly leavesGate?: boolean;
}

export class FloatingAgent implements Disposable {
  readonly #resources = new DisposableStack();
  readonly census = this.#resources.use(new Census());
  readonly #tables: FloatingTables;
  readonly #events = this.#resources.use(new RoutingEvents());
  readonly #reporter = this.#resources.use(new Reporter(this.census));
  readonly #config: FloatingSettings;
  readonly #sysctls: SavedSysctls;
  readonly #log: Logger;
  readonly #list: AddressList;
  readonly roles: Roles;
  readonly databases: DatabaseWarnings;
  /** What the rules in the kernel were rendered from. */
  #layout: FloatingLayout | undefined;
  #ticks = 0;
  #writes = 0;
  /** Why the last tick has failed. */
  #fault: string | undefined;
  #tunnelFaults: readonly string[] = [];
  #logged: readonly string[] = [];

  /** Writes the rules. @throws KernelError, or Error with nft's message */
  constructor(config: FloatingSettings, sysctls: SavedSysctls, log: Logger) {
    this.#config = config;
    this.#sysctls = sysctls;
    this.#log = log;
    this.#tables = this.#resources.use(new FloatingTables(this.census.netfilter, config.leavesGate !== true));
    this.#list = new AddressList(config.floating, new AddressStateFiles(config), this.census, log);
    this.databases = new DatabaseWarnings(this.census, log);
    this.roles = new Roles(this.census, () => this.addresses);
    this.#reconcile(true);
    this.#updateRoles(true);
    this.#list.save(this.#fault);
  }

  /** Includes removed addresses and peers until they have drained. */
  get addresses(): readonly FloatingAddress[] {
    return this.#list.served;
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

  /** How often the rules were written. Sets may have lost their elements each time. */
  get writes(): number {
    return this.#writes;
  }

  /** Why connections may break at the next move, each with its remedy. */
  troubles(): string[] {
    const ofPeers = this.addresses.length === 0 ? [] : troublesOf(surveyPeers(this.census, this.addresses));
    return [
      ...(this.#fault === undefined ? [] : [this.#fault]),
      ...this.#list.troubles,
      ...this.#tunnelFaults,
      ...ofPeers.map(({ found, next }) => `${found}: ${next}`),
    ];
  }

  /** A failure is logged, and the next complete check tries again. */
  tick(): void {
    const ticks = ++this.#ticks;
    const isCheck = ticks % every.check === 0;
    if (ticks % every.report === 0) this.#report(this.addresses.map(({ address }) => address));
    this.#attempt(() => {
      if (this.addresses.length === 0 && this.#fault === undefined) return;
      const [tables, isRerouted] = [this.#tables.check(), this.#events.take()];
      const isUrgent = this.#fault === undefined && (tables !== "quiet" || isRerouted);
      const lacksPeer = ticks % every.report === 0 && this.#layout?.peers.length !== this.#list.numbers.size;
      const isReaddressed =
        ticks % every.neighbours === 0 && hasNewLinkAddress(this.census.routes, this.#layout?.peers ?? []);
      if (isCheck || isUrgent || lacksPeer || isReaddressed) this.#reconcile(tables === "damaged");
      if (isRerouted || ticks % every.count === 0) this.#updateRoles(isRerouted);
      if (ticks % every.count === 0) this.#updateFastPath();
    });
    if (ticks % every.report === 0) this.#changeList(() => this.#list.checkDrains(this.roles));
    if (isCheck) this.databases.update(this.addresses);
    if (isCheck) this.#attempt(() => this.#logTroubles());
  }

  [Symbol.dispose](): void {
    this.#resources.dispose();
  }

  #changeList(change: () => void): void {
    const before = this.addresses;
    this.#attempt(() => {
      change();
      if (this.addresses === before) return;
      this.#reconcile(before.length > 0 && this.#tables.check() === "damaged");
      this.#updateRoles(true);
      this.#updateFastPath();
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

  #reconcile(isDamaged: boolean): void {
    if (this.addresses.length > 0) this.#writeRules(isDamaged);
    else if (this.#layout !== undefined || existsSync(sysctlFile(this.#config))) this.#removeRules();
    this.#fault = undefined;
  }

  #removeRules(): void {
    // Only the socket that has written the guard can remove it.
    if (this.#layout !== undefined) this.#tables.write({ ...this.#layout, addresses: [], peers: [] }, []);
    this.#sysctls.restore();
    removeFloating(this.#config, (message) => this.#log.error(message), this.#config);
    this.#layout = undefined;
    this.#tunnelFaults = [];
    this.#writes++;
  }

  #writeRules(isDamaged: boolean): void {
    const [{ addresses, hasOwnerSets }, { udpIdleMs, markMask }] = [this, this.#config];
    const { peers, faults } = preparePeers(
      this.census.routes,
      addresses,
      this.#list.numbers,
      this.#layout?.peers ?? [],
    );
    this.#tunnelFaults = faults;
    // A firewall that reloads its rules tracks nothing for a moment.
    const isTracking = this.#layout?.isTracking === true || readForeignTracking(this.census.netfilter).needs;
    const layout = {
      addresses,
      peers,
      marks: markLayout(markMask) ?? defaultMarks,
      udpIdleMs,
      isTracking,
      hasOwnerSets,
    };
    applyRouting(this.census.routes, layout);
    this.#sysctls.apply(floatingSysctls(layout));
    if (isDamaged || JSON.stringify(layout) !== JSON.stringify(this.#layout)) {
      const unguarded = this.#tables.write(layout, isDamaged ? this.roles.udpFlows : []);
      if (unguarded !== undefined)
        this.#log.warn(
          { message: unguarded },
          "this kernel refused the guard table: if another program removes baton's rules, connections may break",
        );
      if (isDamaged && this.#layout !== undefined)
        this.#log.warn("another program changed baton's rules: they are restored");
      this.#layout = layout;
      this.#writes++;
      this.#report(addresses.map(({ address }) => address));
    }
  }

  #updateRoles(mayHaveHeld: boolean): void {
    const changed = this.roles.update(mayHaveHeld);
    this.#report(changed);
    for (const address of changed)
      this.#log.info({ address, role: this.roles.of(address), left: this.roles.left(address) }, "the role has changed");
  }

  #updateFastPath(): void {
    if (this.#layout === undefined) return;
    const refusal = this.#tables.setFastPath(this.#layout, busyPeers(this.census, this.#layout, this.roles));
    if (refusal !== undefined)
      this.#log.warn(
        { message: refusal },
        "this kernel refused the fast path: packets for peers take more processor time",
      );
  }

  #report(addresses: readonly IpAddress[]): void {
    if (this.#layout !== undefined) this.#reporter.send(this.#layout, addresses, (address) => this.roles.of(address));
  }

  #logTroubles(): void {
    const troubles = this.troubles();
    for (const trouble of troubles) if (!this.#logged.includes(trouble)) this.#log.warn(trouble);
    if (troubles.length === 0 && this.#logged.length > 0) this.#log.info("all peers return test packets");
    this.#logged = troubles;
  }
}
