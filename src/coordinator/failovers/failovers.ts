/** Starts a remap to a standby when the holder of a guarded address has failed. src/core/failover decides; this file acts. */

import { type Explanation, withCause } from "../../core/api/cause.ts";
import { defaultPolicy } from "../../core/api/policy.ts";
import { abortedFailover } from "../../core/failover/aborts.ts";
import { Brake, type BrakeLimits } from "../../core/failover/brake.ts";
import type { Guarded } from "../../core/failover/guarded.ts";
import { StandbyOrder } from "../../core/failover/standby-order.ts";
import {
  candidatesOf,
  type FailoverFacts,
  failureOf,
  obstacleAt,
  troubleOf,
  unheardMs,
} from "../../core/failover/verdict.ts";
import type { IpAddress } from "../../core/flow/address.ts";
import { placementOf, relayOf } from "../../core/remap/address-remaps.ts";
import { bypassWarnings } from "../../core/remap/bypass.ts";
import { helloOfOwner } from "../../core/remap/peer-ends.ts";
import type { Failover } from "../../core/remap/record.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { Logger } from "../../runtime/log.ts";
import type { EventPublisher } from "../dependencies.ts";
import type { Reconciler } from "../reconciler.ts";
import type { RemapRequests } from "../requests/remap-requests.ts";
import type { ClusterState } from "../state/cluster-state.ts";
import { Takeovers } from "./takeovers.ts";
import { guardedAddresses, type WatchedNodes } from "./watched-nodes.ts";

export interface FailoversParts {
  readonly cluster: ClusterState;
  readonly reconciler: Pick<Reconciler, "ledMs">;
  readonly remaps: Pick<RemapRequests, "create" | "command">;
  readonly nodes: Pick<WatchedNodes, "order" | "orderClaims">;
  readonly brake: BrakeLimits;
  readonly events: Pick<EventPublisher, "audit">;
  readonly clock: Clock;
  readonly log: Logger;
}

const requestedBy = "failover";
/** Time between two updates of the guarded addresses, and between two attempts for one of them. */
const intervalMs = 1_000;
/** A trouble is shown when it has lasted this long. Nodes need some seconds for their first results. */
const troubleMs = 4_000;
const namedMax = 10;

interface Attempt {
  readonly atMs: number;
  /** Standbys whose remaps have started, and have not moved the address. They come last. */
  readonly tried: readonly string[];
  readonly refusal?: string | undefined;
}

export class Failovers {
  readonly #parts: FailoversParts;
  readonly #brake: Brake;
  readonly #takeovers: Takeovers;
  readonly #standbyOrder = new StandbyOrder();
  #guarded: readonly Guarded[] = [];
  #updatedMs = Number.NEGATIVE_INFINITY;
  /** For addresses whose holders fail now. */
  #attempts = new Map<IpAddress, Attempt>();
  #braked: readonly string[] = [];
  #troubledSinceMs: ReadonlyMap<IpAddress, number> = new Map();

  constructor(parts: FailoversParts) {
    this.#parts = parts;
    this.#brake = new Brake(parts.brake);
    this.#takeovers = new Takeovers(parts, (holder) => this.#noteFailover(holder));
  }

  /** The leader calls this at intervals. */
  advance(): void {
    const { cluster, clock } = this.#parts;
    const facts = this.#facts();
    const nowMs = clock.monotonicMs();
    if (nowMs - this.#updatedMs >= intervalMs) this.#update(facts, nowMs);
    this.#takeovers.adopt(facts);
    const failing = this.#guarded.flatMap((guarded) => {
      const failure = failureOf(guarded, facts);
      const remaps = failure && cluster.addressRemaps(guarded.address);
      const isCurrent = remaps !== undefined && placementOf(remaps).generation === guarded.holder.generation;
      return failure && isCurrent ? [{ guarded, failure, isMoving: remaps.pending !== undefined }] : [];
    });
    const addresses = new Set(failing.map(({ guarded }) => guarded.address));
    this.#attempts = new Map([...this.#attempts].filter(([address]) => addresses.has(address)));
    const holders = failing.map(({ guarded }) => guarded.holder.instance);
    this.#noteBrake(this.#brake.heldBy(holders, nowMs));
    // Standbys miss a holder sooner than the leader judges it.
    const silent = this.#takeovers.silentHolders(facts);
    this.#takeovers.veto(this.#brake.heldBy([...holders, ...silent], nowMs).length > 0, facts);
    if (this.#braked.length > 0) return;
    for (const { guarded, failure, isMoving } of failing) {
      if (this.#takeovers.isAdopting(guarded.address)) continue;
      const { atMs = Number.NEGATIVE_INFINITY, tried = [] } = this.#attempts.get(guarded.address) ?? {};
      if (!isMoving && nowMs - atMs >= intervalMs) void this.#failOver(guarded, failure, tried, facts);
    }
  }

  /** Whether any address has standbys. */
  get isGuarding(): boolean {
    return this.#guarded.length > 0;
  }

  /** Sends the nodes their orders now, and not within the next second. */
  refresh(): void {
    const { cluster, clock } = this.#parts;
    if (cluster.rollCall === undefined) this.#update(this.#facts(), clock.monotonicMs());
  }

  #facts(): FailoverFacts {
    const { cluster, reconciler, clock } = this.#parts;
    const silentMs = (name: string): number => {
      const heardAtMs = cluster.nodes.get(name)?.heardAtMs;
      return heardAtMs === undefined ? reconciler.ledMs : clock.monotonicMs() - heardAtMs;
    };
    return { world: cluster.world, cordoned: cluster.inventory.cordoned, silentMs };
  }

  async #failOver(guarded: Guarded, failover: Failover, tried: readonly string[], facts: FailoverFacts): Promise<void> {
    const { cluster, remaps, clock, log } = this.#parts;
    const { address, holder, checks } = guarded;
    const healthy = candidatesOf(guarded, facts)
      .filter((standby) => obstacleAt(standby, guarded, facts) === undefined)
      .map(({ instance }) => instance)
      .sort((a, b) => tried.indexOf(a) - tried.indexOf(b));
    const attempt = { ...this.#attempts.get(address), atMs: clock.monotonicMs(), tried };
    this.#attempts.set(address, attempt);
    const remapsNow = cluster.addressRemaps(address);
    const keepsRelay = guarded.isImplicit && remapsNow && relayOf(remapsNow) && ({ steer: "source" } as const);
    for (const target of healthy) {
      const follow = helloOfOwner(holder, target, cluster.world) !== undefined;
      const policy = { ...defaultPolicy, follow, ...keepsRelay, ...(checks.length > 0 && { checks }) };
      const idempotencyKey = `failover.${clock.nowMs()}.${address}`;
      const request = { address, target, policy, failover, requestedBy, idempotencyKey };
      const created = await remaps.create(request, holder.instance);
      if (created.ok) {
        log.warn({ address, target, remap: created.value.id }, `failover: ${failover.reason}`);
        this.#attempts.set(address, { atMs: attempt.atMs, tried: [...tried.filter((one) => one !== target), target] });
        this.#noteFailover(holder.instance, target);
        return;
      }
      this.#attempts.set(address, { ...attempt, refusal: created.error.message });
    }
  }

  #noteFailover(holder: string, target?: string): void {
    this.#brake.noteFailover(holder, this.#parts.clock.monotonicMs());
    if (target !== holder) this.#dropSilent(holder);
  }

  /** The stream of a dead host would count as connected until its keep-alive fails. A living agent connects again. */
  #dropSilent(name: string): void {
    if (this.#facts().silentMs(name) < unheardMs / 2) return;
    const message = `${name} did not answer, and its addresses have failed over: connect again`;
    this.#parts.cluster.nodes.get(name)?.session?.end({ code: "INSTANCE_DOWN", message });
  }

  #noteBrake(hosts: readonly string[]): void {
    const { events, clock, log } = this.#parts;
    const begins = hosts.length > 0 && this.#braked.length === 0;
    this.#braked = hosts;
    if (!begins) return;
    log.error({ hosts: hosts.length }, this.#brakeText());
    const entry = { by: requestedBy, hosts: hosts.length, first: hosts.slice(0, namedMax).join() };
    events.audit({ action: "failover-braked", entry, atMs: clock.nowMs() });
  }

  #brakeText(): string {
    const hosts = `${this.#braked.length} holders (${this.#braked.slice(0, namedMax).join(", ")})`;
    return `${hosts} have failed within a short time, so no address fails over: find the cause, or move addresses by hand`;
  }

  #update(facts: FailoverFacts, nowMs: number): void {
    const { cluster } = this.#parts;
    this.#updatedMs = nowMs;
    this.#guarded = this.#standbyOrder.rank(guardedAddresses(cluster), facts.world, nowMs);
    this.#takeovers.update(this.#guarded, facts);
    this.#parts.nodes.order(this.#guarded);
    const sinceMs = new Map<IpAddress, number>();
    const troubles = new Map<string, Explanation[]>();
    for (const guarded of this.#guarded) {
      const { address, holder } = guarded;
      const aborted = this.#abortOf(guarded, facts);
      const trouble = aborted ?? this.#troubleOf(guarded, facts);
      if (trouble === undefined) continue;
      sinceMs.set(address, this.#troubledSinceMs.get(address) ?? nowMs);
      const known = troubles.get(holder.instance) ?? [];
      const isNew = known.every(({ text }) => text !== trouble.text);
      const isLasting = guarded.loss !== undefined || nowMs - (sinceMs.get(address) ?? nowMs) >= troubleMs;
      if (aborted !== undefined) troubles.set(holder.instance, [aborted, ...known].slice(0, namedMax));
      else if (isLasting && known.length < namedMax && isNew) troubles.set(holder.instance, [...known, trouble]);
    }
    for (const state of cluster.openRemaps()) {
      const name = state.live.bypass?.instance;
      if (name !== undefined)
        troubles.set(
          name,
          [...(troubles.get(name) ?? []), ...withCause("bypassed", bypassWarnings(state))].slice(0, namedMax),
        );
    }
    for (const [instance, text] of this.#takeovers.troubles().slice(0, namedMax))
      troubles.set(instance, [...(troubles.get(instance) ?? []), { cause: "takeover", text }]);
    this.#troubledSinceMs = sinceMs;
    cluster.failoverTroubles = troubles;
  }

  /** Undefined unless the address still has to move. */
  #abortOf(guarded: Guarded, facts: FailoverFacts): Explanation | undefined {
    if (failureOf(guarded, facts) === undefined && !this.#takeovers.isAdopting(guarded.address)) return undefined;
    const records = this.#parts.cluster.rememberedOf(guarded.address).map(({ record }) => record);
    return abortedFailover(guarded, records);
  }

  #troubleOf(guarded: Guarded, facts: FailoverFacts): Explanation | undefined {
    const cause = "failover-blocked";
    if (this.#braked.includes(guarded.holder.instance)) return { cause, text: this.#brakeText() };
    const refusal = this.#attempts.get(guarded.address)?.refusal;
    return refusal === undefined
      ? troubleOf(guarded, facts)
      : { cause, text: `${guarded.address} can't fail over: ${refusal}` };
  }
}
