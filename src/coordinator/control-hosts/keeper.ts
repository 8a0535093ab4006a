/** Makes this control host follow the plan: configures its NATS server, moves the store, and ends removals. */

import { removeServer } from "../../cluster/bus/stream-copies.ts";
import { writeFaultOfPeer } from "../../cluster/bus/write-fault.ts";
import { accept, type Result } from "../../core/api/result.ts";
import { nextPulse } from "../../runtime/pulse.ts";
import { isAbort } from "../../runtime/retry.ts";
import { filesWritten } from "../../runtime/small-files.ts";
import { type Admission, admissionOf, closedAdmission } from "./admission.ts";
import { checkFirstHost, describeFirstHost, type OwnServices } from "./first-host.ts";
import { createHostKeys, type HostKeys, readHostKeys, writeHostKeys } from "./host-keys.ts";
import {
  type ControlHost,
  type ControlPlan,
  dueMove,
  isClustered,
  releasedHost,
  type StoreMovePlan,
  serverOf,
  stayingHosts,
  storeHosts,
} from "./plan.ts";
import { afterCancelledMove, afterFailedRestore, founded, withoutHost } from "./plan-changes.ts";
import { atServer } from "./server-access.ts";
import type { RestartableServer } from "./server-recovery.ts";
import { type Situation, StoreMove, type StoreMoveOptions } from "./store-move.ts";

/** What another control host knows. */
export type PeerAnswer = ControlPlan | "revoked" | undefined;

export interface KeeperOptions extends StoreMoveOptions {
  readonly keysFile: string;
  readonly ownServices: (signal: AbortSignal) => Promise<OwnServices>;
  /** Never rejects. */
  readonly askPeer: (host: ControlHost, signal: AbortSignal) => Promise<PeerAnswer>;
  /** Whether this coordinator reads a store that has a leader. Otherwise it may have missed a plan. */
  readonly isInformed: () => boolean;
  /** Revokes the certificates of the host's services. */
  readonly revoke: (host: ControlHost) => Promise<Result<unknown>>;
}

const intervalMs = 250;
/** While this host has applied the newest plan, and the store does not move. */
const calmPeriodMs = 500;
const retryIntervalMs = 1_000;
const foundIntervalMs = 60_000;
const askIntervalMs = 1_000;
const askTimeoutMs = 2_000;
/** For answers that a move needs. A busy host takes seconds for a new connection. */
const moveAskTimeoutMs = 10_000;
/** A step of a move that has made no progress for this time is given up. The other hosts wait twice as long. */
const patienceMs = 90_000;
/** The next host in the list ends a removal if the one before has not. */
const turnMs = 5_000;

export class ControlKeeper {
  readonly #options: KeeperOptions;
  readonly #move: StoreMove;
  #keys: HostKeys | undefined;
  #seen = { number: 0, atMs: 0, restored: 0 };
  /** Of the plan that this host's server was last seen to follow. */
  #appliedNumber = 0;
  #foundAgainAtMs = 0;
  #askedAtMs = Number.NEGATIVE_INFINITY;
  #flushedGeneration = 0;
  #waitingFor: string | undefined;

  constructor(options: KeeperOptions) {
    this.#options = options;
    this.#move = new StoreMove(options);
    this.#keys = readHostKeys(options.keysFile);
  }

  /** Why the last step of this host has failed. */
  get waitingFor(): string | undefined {
    return this.#waitingFor;
  }

  /** The plan that other hosts may act on. */
  get publishedPlan(): ControlPlan | undefined {
    const { plan } = this.#options.plans;
    return plan === undefined || this.#move.isRestoring(plan) ? undefined : plan;
  }

  /** Whether this host has been removed from the control hosts. */
  get hasLeft(): boolean {
    const { plans } = this.#options;
    const keys = this.#keys;
    if (keys === undefined || this.#situation() !== undefined) return false;
    const isOwn = ({ routeCertificate }: ControlHost): boolean => routeCertificate === keys.route.certificate;
    return keys.isRemoved || plans.all.some(({ hosts }) => hosts.some(isOwn));
  }

  get server(): RestartableServer {
    return this.#options.server;
  }

  /** Why this host's server stores nothing. `ofSingle` asks the server that has the only copy of the store. */
  async writeFault(ofSingle: () => Promise<string | undefined>): Promise<string | undefined> {
    const situation = this.#situation();
    if (situation === undefined) return this.hasLeft ? undefined : await ofSingle();
    const { plan, host, keys } = situation;
    if (plan.move !== undefined || this.#move.isRestoring(plan) || !storeHosts(plan).includes(host)) return undefined;
    if (!isClustered(plan)) return await ofSingle();
    return await atServer({ host, key: keys.system, identity: this.#options.identity }, writeFaultOfPeer);
  }

  /** Stores the first plan in which this host takes part, if its server has the whole store. */
  async found(signal: AbortSignal): Promise<Result<void>> {
    const { plans, server, ownServices, clock } = this.#options;
    const own = await ownServices(signal);
    const nats = await checkFirstHost(own, server, signal);
    if (!nats.ok) return nats;
    const keys = await createHostKeys(own.address, clock.nowMs());
    if (this.#keys === undefined) this.#keep(keys);
    await filesWritten(this.#options.keysFile);
    if (this.#situation() !== undefined) return accept(undefined);
    const created = await plans.createPlan(
      founded(describeFirstHost(own, nats.value, this.#keys ?? keys), plans.plan, clock.nowMs()),
    );
    return created.ok ? accept(undefined) : created;
  }

  #keep(keys: HostKeys): void {
    writeHostKeys(this.#options.keysFile, keys);
    this.#keys = keys;
  }

  /** Undefined: this is no control host of a plan, and its server admits the members. */
  admission(): Admission | undefined {
    const { plan } = this.#options.plans;
    const host = this.#situation()?.host;
    if (plan === undefined || this.#keys === undefined || (host === undefined && !this.hasLeft)) return undefined;
    const setting = host && serverOf(plan, host);
    if (setting !== undefined)
      return admissionOf(plan, { ...setting, isOpen: setting.isOpen && !this.#move.isRestoring(plan) });
    const { identity, server } = this.#options;
    return closedAdmission(identity.subject.name, this.#keys.store.publicKey, server.isFirstGeneration);
  }

  /** Runs until the signal aborts. */
  async run(signal: AbortSignal): Promise<void> {
    const { log } = this.#options;
    while (!signal.aborted) {
      try {
        await this.#askPeers(signal);
        await this.#step(signal);
        this.#waitingFor = undefined;
      } catch (error) {
        if (isAbort(error, signal)) return;
        const cause = error instanceof Error ? error.message : String(error);
        if (cause !== this.#waitingFor) log.warn({ cause }, "a change of the control hosts waits");
        this.#waitingFor = cause;
      }
      await this.#pause(signal).catch(() => undefined);
    }
  }

  #pause(signal: AbortSignal): Promise<void> {
    const { plans, clock } = this.#options;
    if (this.#waitingFor !== undefined) return clock.sleep(retryIntervalMs, signal);
    const isCalm = (plans.plan?.number ?? 0) === this.#appliedNumber && plans.plan?.move === undefined;
    return isCalm ? nextPulse(clock, calmPeriodMs, signal) : clock.sleep(intervalMs, signal);
  }

  async #step(signal: AbortSignal): Promise<void> {
    const { server, saved, clock } = this.#options;
    const situation = this.#situation();
    if (situation === undefined) return this.hasLeft ? await server.leave() : await this.#replaceLostHost(signal);
    const { plan, host } = situation;
    if (plan.number !== this.#seen.number) this.#seen = { number: plan.number, atMs: clock.monotonicMs(), restored: 0 };
    const setting = serverOf(plan, host);
    if (setting === undefined) return await server.leave();
    const isRestoring = this.#move.isRestoring(plan);
    const isAwaited = server.hasCrashed(plan.move !== undefined) || isRestoring;
    // nats-server logs an error for each greeting, so the host asks for none while nothing changes.
    const isReady =
      (plan.number === this.#appliedNumber && !isAwaited) ||
      (await server.ensure({ ...situation, setting }, isAwaited, signal));
    if (isReady) this.#appliedNumber = plan.number;
    if (isRestoring) return await this.#restore(situation, isReady, signal);
    if (plan.move !== undefined) return await this.#saveOrCancel(situation, signal);
    if (saved.generation !== undefined) await saved.discard();
    if (!isReady) throw new Error(`the NATS server of ${host.name} does not run`);
    if (setting.isOpen && setting.generation > this.#flushedGeneration) {
      await server.flush(signal);
      this.#flushedGeneration = setting.generation;
    }
    const released = releasedHost(plan);
    if (released !== undefined) return await this.#endRemoval(situation, released);
    const move = dueMove(plan, clock.nowMs());
    // Between two attempts, the cluster gets a leader.
    const isRested = plan.fault === undefined || this.#options.isInformed();
    if (move?.by === host.name && isRested) await this.#begin(situation, move, signal);
  }

  /** A host that was restored from a backup has the store, and the plan of the other hosts names the lost one. */
  async #replaceLostHost(signal: AbortSignal): Promise<void> {
    const { plans, clock } = this.#options;
    if (plans.plan === undefined || clock.monotonicMs() < this.#foundAgainAtMs) return;
    if (!(await this.found(signal)).ok) this.#foundAgainAtMs = clock.monotonicMs() + foundIntervalMs;
  }

  /** Each host's coordinator must close or open its server. */
  async #begin(situation: Situation, move: StoreMovePlan, signal: AbortSignal): Promise<void> {
    const { plan, host } = situation;
    for (const other of plan.hosts.filter((each) => each !== host)) {
      const answer = await this.#options.askPeer(other, this.#options.clock.timeout(moveAskTimeoutMs, signal));
      if (typeof answer !== "object" || answer.number !== plan.number)
        throw new Error(
          `the coordinator of ${other.name} is not ready: start it, or run  baton nodes remove ${other.name}`,
        );
    }
    await this.#move.begin(situation, move, signal);
  }

  async #saveOrCancel(situation: Situation, signal: AbortSignal): Promise<void> {
    const { plan, host } = situation;
    const move = plan.move?.by === host.name ? plan.move : undefined;
    if (this.#ageMs < (move === undefined ? 2 : 1) * patienceMs)
      return move === undefined ? undefined : await this.#move.save(situation, move, signal);
    const cause = this.#waitingFor ?? `${plan.move?.by} has not saved the store in time`;
    await this.#move.decide(situation, afterCancelledMove(plan, cause, this.#options.clock.nowMs()), signal);
  }

  async #restore(situation: Situation, isReady: boolean, signal: AbortSignal): Promise<void> {
    const { plans, saved, clock, log } = this.#options;
    const { plan, host } = situation;
    if (isClustered(plan) && this.#ageMs >= patienceMs) {
      const cause = this.#waitingFor ?? "the NATS servers have not formed a cluster";
      log.error({ cause }, "could not move the store to the cluster; it stays on this host");
      return await plans.adoptPlan(afterFailedRestore(plan, host.name, cause, clock.nowMs()));
    }
    if (!isReady) throw new Error(`the NATS server of ${host.name} restarts`);
    await this.#move.restore(situation, signal).finally(() => {
      const { restoredCount: restored } = saved;
      if (restored > this.#seen.restored) this.#seen = { ...this.#seen, atMs: clock.monotonicMs(), restored };
    });
  }

  async #endRemoval({ plan, host, keys }: Situation, released: ControlHost): Promise<void> {
    const { plans, identity, revoke } = this.#options;
    if (this.#ageMs < stayingHosts(plan).indexOf(host) * turnMs) return;
    if (isClustered(plan))
      await atServer({ host, key: keys.system, identity }, (connection) => removeServer(connection, released.server));
    const revoked = await revoke(released);
    const stored = revoked.ok ? await plans.createPlan(withoutHost(plan, released.name)) : revoked;
    if (!stored.ok) throw new Error(stored.error.message);
  }

  /** The store does not tell this host of plans while it is closed, or after the host was revoked. */
  async #askPeers(signal: AbortSignal): Promise<void> {
    const { plans, askPeer, isInformed, clock } = this.#options;
    const situation = this.#situation();
    if (situation === undefined || clock.monotonicMs() - this.#askedAtMs < askIntervalMs) return;
    const { plan, host, keys } = situation;
    if (this.#move.isRestoring(plan) || (isInformed() && plan.move === undefined && !host.isLeaving)) return;
    const others = plan.hosts.filter((other) => other !== host);
    const timeoutOf = ({ name }: ControlHost): number => (name === plan.move?.by ? moveAskTimeoutMs : askTimeoutMs);
    const answers = await Promise.all(others.map((other) => askPeer(other, clock.timeout(timeoutOf(other), signal))));
    this.#askedAtMs = clock.monotonicMs();
    if (answers.includes("revoked")) {
      this.#keep({ ...keys, isRemoved: true });
      return await plans.adoptPlan(plan);
    }
    for (const answer of answers)
      if (typeof answer === "object" && answer.number > plan.number) await plans.adoptPlan(answer);
  }

  /** Time since the newest plan came, or since its restore last made progress. */
  get #ageMs(): number {
    return this.#options.clock.monotonicMs() - this.#seen.atMs;
  }

  #situation(): Situation | undefined {
    const { plan } = this.#options.plans;
    const keys = this.#keys;
    if (plan === undefined || keys === undefined || keys.isRemoved) return undefined;
    const host = plan.hosts.find(({ routeCertificate }) => routeCertificate === keys.route.certificate);
    return host && { plan, host, keys };
  }
}
