/** The leader's part in takeovers that standbys decide themselves: it prepares them, delays needless ones, and adopts the others. */
import { isAgentEdge } from "../../core/api/edge.ts";
import { defaultPolicy } from "../../core/api/policy.ts";
import { type Claimed, claimOrders, isCovered, isMissed } from "../../core/failover/claim-orders.ts";
import { claimAt, isToAdopt, type Takeover, takeoversIn } from "../../core/failover/claim-reports.ts";
import type { Guarded } from "../../core/failover/guarded.ts";
import type { FailoverFacts } from "../../core/failover/verdict.ts";
import type { IpAddress } from "../../core/flow/address.ts";
import type { Holder } from "../../core/inventory/inventory.ts";
import { companionsOf } from "../../core/inventory/settings.ts";
import { placementOf } from "../../core/remap/address-remaps.ts";
import { helloOfOwner } from "../../core/remap/peer-ends.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { Logger } from "../../runtime/log.ts";
import type { RemapRequests } from "../requests/remap-requests.ts";
import type { ClusterState } from "../state/cluster-state.ts";
import { standbysOf, type WatchedNodes } from "./watched-nodes.ts";

export interface TakeoversParts {
  readonly cluster: ClusterState;
  readonly remaps: Pick<RemapRequests, "create" | "command">;
  readonly nodes: Pick<WatchedNodes, "orderClaims">;
  readonly clock: Clock;
  readonly log: Logger;
}

const retryMs = 1_000;
/** A new leader waits this long for the former holder's agent, if nobody knows its end of a channel. */
const arrivalMs = 10_000;

export class Takeovers {
  readonly #parts: TakeoversParts;
  readonly #onAdopted: (holder: string) => void;
  #claimed: readonly Claimed[] = [];
  /** For each address that a standby misses: when the leader had last heard its holder as that began. */
  #missed: ReadonlyMap<IpAddress, number> = new Map();
  #vetoes: ReadonlyMap<IpAddress, number> = new Map();
  /** For the takeovers that are not adopted yet. */
  readonly #attempts = new Map<IpAddress, { readonly instance: string; atMs: number; refusal?: string }>();

  constructor(parts: TakeoversParts, onAdopted: (holder: string) => void) {
    this.#parts = parts;
    parts.cluster.takers = this.#attempts;
    this.#onAdopted = onAdopted;
  }

  /** Call it before the nodes get their orders. */
  update(guarded: readonly Guarded[], facts: FailoverFacts): void {
    const { cluster } = this.#parts;
    const all = guarded.flatMap((one) => claimedWith(one, cluster));
    this.#claimed = [...new Map(all.map((one) => [one.address, one])).values()];
    cluster.covered = new Set(this.#claimed.filter((one) => isCovered(one, facts)).map(({ address }) => address));
    this.#order(facts, []);
  }

  /** The holders that a standby misses and that the leader has not heard since. */
  silentHolders({ world }: FailoverFacts): readonly string[] {
    const missed = this.#claimed.filter((one) => isMissed(one, world));
    this.#missed = new Map(missed.map((one) => [one.address, this.#missed.get(one.address) ?? this.#seenMs(one)]));
    return missed
      .filter((one) => this.#seenMs(one) === this.#missed.get(one.address))
      .map(({ holder }) => holder.instance);
  }

  /** Each report of a holder that has its address renews the veto. Call {@link silentHolders} first. */
  veto(isBraked: boolean, facts: FailoverFacts): void {
    const missed = this.#claimed.filter(({ address }) => this.#missed.has(address));
    this.#vetoes = new Map(
      missed.flatMap((claimed) => {
        const { address, holder } = claimed;
        if (isBraked) return [[address, Math.round(this.#parts.clock.nowMs())]];
        const isConnected = facts.world.agents.get(holder.instance)?.connected === true;
        const holds = isConnected && claimAt(holder.instance, address, facts.world)?.holds !== false;
        return holds && this.#seenMs(claimed) !== this.#missed.get(address) ? [[address, this.#seenMs(claimed)]] : [];
      }),
    );
    const standbys = missed.flatMap((one) => one.standbys.map(({ instance }) => instance));
    if (this.#vetoes.size > 0) this.#order(facts, standbys);
  }

  /** Starts a remap to each host that has taken an address. The brake does not apply, because the address has moved. */
  adopt(facts: FailoverFacts): void {
    const { cluster, clock } = this.#parts;
    const before = new Map(this.#attempts);
    this.#attempts.clear();
    for (const takeover of takeoversIn(facts.world)) {
      const { address, instance } = takeover;
      const remaps = cluster.addressRemaps(address);
      const holder = remaps && placementOf(remaps);
      const group = [address, ...companionsOf(cluster.inventory, address)];
      const standbys = group.flatMap((one) => cluster.inventory.settings.get(one)?.standbys ?? []);
      if (holder?.edge?.name !== "lan" || !isToAdopt(takeover, holder, standbys, facts.world)) continue;
      const attempt = before.get(address) ?? { instance, atMs: Number.NEGATIVE_INFINITY };
      this.#attempts.set(address, attempt);
      const pending = remaps?.pending?.record;
      if (pending?.target === instance || clock.monotonicMs() - attempt.atMs < retryMs) continue;
      attempt.atMs = clock.monotonicMs();
      // Its target would outrank the host that has taken the address, and would not follow that host.
      if (pending !== undefined)
        void this.#parts.remaps.command(pending.id, { kind: "abort", by: "failover" }, "failover");
      else void this.#remap(takeover, holder, facts).then((refusal) => Object.assign(attempt, { refusal }));
    }
  }

  isAdopting(address: IpAddress): boolean {
    return this.#attempts.has(address);
  }

  troubles(): readonly (readonly [instance: string, trouble: string])[] {
    return [...this.#attempts].flatMap(([address, { instance, refusal }]) =>
      refusal === undefined
        ? []
        : [[instance, `it has taken ${address}, but no remap can follow: ${refusal}`] as const],
    );
  }

  /** Returns why the remap was refused. */
  async #remap({ address, instance: target }: Takeover, holder: Holder, facts: FailoverFacts) {
    const { remaps, clock, log } = this.#parts;
    const follow = helloOfOwner(holder, target, facts.world) !== undefined;
    if (!follow && facts.silentMs(holder.instance) < arrivalMs) return undefined;
    const failover = {
      reason: `${target} has taken the address over from ${holder.instance}`,
      unattended: true,
    } as const;
    const origin = { requestedBy: "failover", idempotencyKey: `takeover.${clock.nowMs()}.${address}` };
    const takenOverAtMs = this.#takenOverAtMs(target, address, facts);
    const request = {
      address,
      target,
      policy: { ...defaultPolicy, follow },
      failover,
      ...(takenOverAtMs !== undefined && { takenOverAtMs }),
      ...origin,
    };
    const created = await remaps.create(request, holder.instance);
    if (!created.ok) return created.error.message;
    log.warn({ address, target, remap: created.value.id }, `failover: ${failover.reason}`);
    this.#onAdopted(holder.instance);
    return undefined;
  }

  /** By the leader's clock. Agents up to version 0.4.0 report no time. */
  #takenOverAtMs(instance: string, address: IpAddress, facts: FailoverFacts): number | undefined {
    const agoMs = claimAt(instance, address, facts.world)?.takenAgoMs;
    if (agoMs === undefined) return undefined;
    const reportedAtMs = this.#parts.clock.nowMs() - facts.silentMs(instance);
    return Math.max(0, Math.round(reportedAtMs - agoMs));
  }

  #seenMs({ holder }: Claimed): number {
    return Math.round(this.#parts.cluster.nodes.get(holder.instance)?.lastSeenMs ?? 0);
  }

  #order(facts: FailoverFacts, urgent: readonly string[]): void {
    this.#parts.nodes.orderClaims(claimOrders(this.#claimed, this.#vetoes, facts), urgent);
  }
}

/** The guarded address, and those of its group that move along. */
function claimedWith(guarded: Guarded, cluster: ClusterState): Claimed[] {
  const { inventory } = cluster;
  const names = guarded.standbys.map(({ instance }) => instance);
  const mayReturn = inventory.settings.get(guarded.address)?.standbys?.includes(guarded.holder.instance) === true;
  const companions = companionsOf(inventory, guarded.address).filter((one) => !inventory.settings.get(one)?.standbys);
  return [guarded.address, ...companions].flatMap((address) => {
    const remaps = cluster.addressRemaps(address);
    const holder = remaps && placementOf(remaps);
    if (holder?.edge === undefined || !isAgentEdge(holder.edge.name) || holder.instance !== guarded.holder.instance)
      return [];
    return { address, holder, standbys: standbysOf(holder, names, cluster), edge: holder.edge, guarded, mayReturn };
  });
}
