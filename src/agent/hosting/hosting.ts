/**
 * Lets an agent host a tracker: joins the cluster's gossip, follows the epochs, and runs the tracker while an epoch
 * names it.
 *
 * The agent is the member, whether or not its tracker runs. So shards can be assigned to it before the tracker has
 * started.
 */

import { performance } from "node:perf_hooks";
import type { Registry } from "prom-client";
import { ownIdentity } from "../../cluster/authority/own-identity.ts";
import { KvEpochLog } from "../../cluster/bus/kv-epoch-log.ts";
import { connectBus, type NatsBus } from "../../cluster/bus/nats.ts";
import { ClusterMembership, type Offer } from "../../cluster/membership/membership.ts";
import { logCommand } from "../../core/api/log-command.ts";
import type { Unreached } from "../../core/api/reach.ts";
import type { HostingReport } from "../../core/node/status.ts";
import { shardsOf } from "../../core/placement/assignment.ts";
import { replacesOthers } from "../../core/placement/candidate.ts";
import type { EpochLog } from "../../core/placement/epoch-log.ts";
import { BatonProcesses } from "../../runtime/baton-processes.ts";
import { systemClock } from "../../runtime/clock.ts";
import type { Logger } from "../../runtime/log.ts";
import { nextPulse } from "../../runtime/pulse.ts";
import { isAbort } from "../../runtime/retry.ts";
import type { HostedReport } from "../../tracker/hosted-protocol.ts";
import type { HostingPlan } from "./config.ts";
import { TrackerData } from "./tracker-data.ts";
import { type Named, TrackerKeeper } from "./tracker-keeper.ts";
import { TrackerProcess } from "./tracker-process.ts";

/**
 * Time for which this host must have been draining before it reports that it will get no more shards. A coordinator
 * that has not heard of it yet may still store an epoch with new shards: placer.ts computes one every 1 s, and stores
 * it within 5 s or not at all.
 */
const drainSettleMs = 8_000;
const lookMs = { draining: 500, otherwise: 2_000 };

export class Hosting implements AsyncDisposable {
  readonly #plan: HostingPlan;
  readonly #membership: ClusterMembership;
  readonly #bus: NatsBus;
  readonly #epochs: KvEpochLog;
  readonly #keeper: TrackerKeeper;
  readonly #log: Logger;
  readonly #end = new AbortController();
  #tasks: readonly Promise<void>[] = [];
  #isToVacate = false;
  #isDrained = false;
  #isEnabled = true;
  #takers = 0;
  #drainingSinceMs: number | undefined;
  #offered = "";
  #reported = "";
  /** Called when the result of {@link report} has changed. */
  onChange: () => void = () => {};

  private constructor(plan: HostingPlan, membership: ClusterMembership, bus: NatsBus, log: Logger) {
    const { setup } = plan;
    this.#plan = plan;
    this.#membership = membership;
    this.#bus = bus;
    this.#log = log;
    this.#epochs = new KvEpochLog({
      bus,
      shards: setup.shards,
      isReadOnly: ownIdentity() !== undefined,
      log,
      onMalformed: (key, reason) => log.error({ key, reason }, "skipped an epoch record that can't be read"),
    });
    this.#keeper = new TrackerKeeper({
      named: () => this.#named(),
      data: new TrackerData(setup.dataDirectory),
      start: (onReport) => new TrackerProcess({ setup: { ...setup, reportsProcessors: true }, onReport, log }),
      onChange: () => this.#look(),
      log,
    });
  }

  /** Opens the gossip port. Rejects with a ServiceError if that fails. */
  static async open(plan: HostingPlan, log: Logger): Promise<Hosting> {
    const { setup, gossip: section, readiness: hosting } = plan;
    const { name, endpoint, nats } = setup;
    let report = (): HostedReport | undefined => undefined;
    const processes = new BatonProcesses(systemClock);
    const membership = await ClusterMembership.open({
      ...{ name, section, log, hosting },
      roles: ["agent", "tracker"],
      services: { grpc: endpoint },
      loadElsewhere: () => report()?.load ?? 0,
      batonUse: async (signal) => ({ tracker: report()?.processors ?? 0, services: await processes.sample(signal) }),
    });
    const bus = connectBus({ servers: nats.servers, learns: true, name: `host ${name}` });
    const host = new Hosting(plan, membership, bus, log);
    report = () => host.#keeper.report;
    return host;
  }

  get epochs(): EpochLog {
    return this.#epochs;
  }

  get tracker(): TrackerKeeper {
    return this.#keeper;
  }

  /** Every coordinator places shards, so all must learn what this host can't reach. */
  publishUnreached(read: () => readonly Unreached[]): void {
    this.#membership.publishUnreached(read);
  }

  registerGossip(registry: Registry): void {
    this.#membership.register(registry);
  }

  /**
   * Joins the cluster and hosts the shards that epochs assign. Call it once. `fail` is called if hosting can't
   * continue.
   */
  begin(fail: (error: Error) => void): void {
    const { signal } = this.#end;
    this.#membership.join();
    const tasks = [this.#epochs.run(signal), this.#follow(signal), this.#keeper.run(signal), this.#watch(signal)];
    this.#tasks = tasks.map((task) => task.catch((error: unknown) => fail(asError(error))));
    this.#look();
  }

  /**
   * Starts or ends draining, because the host will go offline or will not. `isFinal`: draining that has started does
   * not end while this process runs.
   */
  vacate(wanted: boolean, isFinal: boolean): void {
    this.#isToVacate = wanted || (this.#isToVacate && isFinal);
    this.#look();
  }

  /** Starts draining at an operator's request. It ends when the agent restarts. */
  drain(): void {
    this.#isDrained = true;
    this.#look();
  }

  /** Drains while the configuration has hosting turned off. */
  setEnabled(isEnabled: boolean): void {
    this.#isEnabled = isEnabled;
    this.#look();
  }

  report(): HostingReport {
    const { readiness } = this.#plan;
    const { shards } = this.#named();
    const held = this.#keeper.report?.shards ?? [];
    return {
      readiness: this.#drains ? "draining" : readiness,
      shards: [...new Set([...shards, ...held])].sort((a, b) => a - b),
      vacated: this.#isVacated(),
      takers: this.#takers,
    };
  }

  /** Why the tracker is not available; empty if nothing is wrong. */
  troubles(): readonly string[] {
    const { isNeeded, report, restarts } = this.#keeper;
    if (!this.#keeper.offers)
      return [
        `the tracker hosted by this agent has died ${restarts.total} times:  ${logCommand("agent")}  shows the cause; other trackers take over its shards`,
      ];
    if (!isNeeded || (report === undefined && restarts.total === 0)) return [];
    return report === undefined ? ["the tracker hosted by this agent is restarting"] : [];
  }

  /** Leaves the cluster while the tracker still answers, then stops the tracker. */
  async [Symbol.asyncDispose](): Promise<void> {
    this.onChange = () => {};
    await this.#membership[Symbol.asyncDispose]();
    this.#end.abort(new Error("hosting has ended"));
    await Promise.all(this.#tasks);
    await this.#bus[Symbol.asyncDispose]();
  }

  get #drains(): boolean {
    return this.#isToVacate || this.#isDrained || !this.#isEnabled;
  }

  #named(): Named {
    const { current } = this.#epochs;
    return { epoch: current?.epoch, shards: current === undefined ? [] : shardsOf(current, this.#plan.setup.name) };
  }

  #isVacated(): boolean {
    const sinceMs = this.#drainingSinceMs;
    if (sinceMs === undefined || performance.now() - sinceMs < drainSettleMs) return false;
    return this.#bus.connected && this.#keeper.isIdle;
  }

  #countTakers(): number {
    const { name } = this.#plan.setup;
    return this.#membership
      .members()
      .filter((member) => member.name !== name && member.state === "alive")
      .filter(({ roles, hosting }) => roles.includes("tracker") && replacesOthers(hosting)).length;
  }

  async #follow(signal: AbortSignal): Promise<void> {
    try {
      for await (const _ of this.#epochs.changes(signal)) {
        this.#keeper.look();
        this.#look();
      }
    } catch (error) {
      if (!isAbort(error, signal)) throw error;
    }
  }

  /** Regularly checks for changes that come with time or cause no event. */
  async #watch(signal: AbortSignal): Promise<void> {
    try {
      for (;;) {
        await nextPulse(systemClock, this.#drains ? lookMs.draining : lookMs.otherwise, signal);
        this.#look();
      }
    } catch (error) {
      if (!isAbort(error, signal)) throw error;
    }
  }

  /** Publishes changes to the members and to the coordinator. */
  #look(): void {
    if (this.#tasks.length === 0 || this.#end.signal.aborted) return;
    const offer = this.#offer();
    const text = JSON.stringify(offer);
    if (text !== this.#offered) {
      this.#offered = text;
      this.#membership.offer(offer);
      this.#log.info(offer, "announced to the members what this agent offers to host");
    }
    const drains = offer.hosting === "draining";
    this.#drainingSinceMs = drains ? (this.#drainingSinceMs ?? performance.now()) : undefined;
    this.#takers = drains ? this.#countTakers() : 0;
    const report = JSON.stringify(this.report());
    if (report === this.#reported) return;
    this.#reported = report;
    this.onChange();
  }

  /** An agent whose tracker can't run offers nothing. Its shards go to others, as if it were dead. */
  #offer(): Offer {
    const { setup, readiness } = this.#plan;
    const hosting = this.#drains ? "draining" : readiness;
    if (!this.#keeper.offers) return { roles: ["agent"], services: {}, hosting };
    return { roles: ["agent", "tracker"], services: { grpc: setup.endpoint }, hosting };
  }
}

function asError(error: unknown): Error {
  return error instanceof Error ? error : new Error(String(error));
}
