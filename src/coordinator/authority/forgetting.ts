/**
 * The leader forgets the hosts that have joined with a reusable token and stay away. It takes the steps that
 * `baton nodes remove` takes for a dead host. Each can be repeated, so a later leader completes an interrupted removal.
 *
 * Each leader counts from zero, by its monotonic clock. So neither a time without a leader nor a step of a clock counts.
 *
 * A new leader does not know which floating addresses a dead host has held. So it forgets such a host in spite of them.
 */
import { accept, type Result } from "../../core/api/result.ts";
import { type Use, usesOf, useText } from "../../core/api/use.ts";
import { type Absences, type AwayHost, countAbsences, isOverdue } from "../../core/maintenance/absence.ts";
import { remapOf } from "../../core/remap/view.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { Logger } from "../../runtime/log.ts";
import { arrivalMs } from "../nodes/node-pace.ts";
import type { Reconciler } from "../reconciler.ts";
import type { InventoryRequests } from "../requests/inventory-requests.ts";
import type { ClusterState } from "../state/cluster-state.ts";
import { type Admission, forgetter } from "./admissions.ts";
import type { EphemeralHosts } from "./ephemeral-hosts.ts";

export interface ForgettingOptions {
  /** Undefined: the cluster has no authority. */
  readonly ephemeralHosts?: () => Pick<EphemeralHosts, "list" | "isReplaced" | "revoke" | "end"> | undefined;
  /** The names of the members that the gossip takes for alive. */
  readonly gossiping?: () => ReadonlySet<string>;
  readonly clock: Clock;
  readonly log: Logger;
}

export interface ForgettingParts extends ForgettingOptions {
  readonly cluster: ClusterState;
  readonly reconciler: Pick<Reconciler, "ledMs" | "stopped">;
  readonly inventory: Pick<InventoryRequests, "address" | "removeInstance">;
}

type Hosts = NonNullable<ReturnType<NonNullable<ForgettingOptions["ephemeralHosts"]>>>;

const countMs = 1_000;
const retryMs = 10_000;

export class Forgetting {
  readonly #parts: ForgettingParts;
  #absences: Absences = new Map();
  #countedAtMs = 0;
  /** By the id of the host: why it was not forgotten at the last attempt, and when that was. */
  readonly #kept = new Map<string, { readonly reason: string; readonly atMs: number }>();
  #isBusy = false;

  constructor(parts: ForgettingParts) {
    this.#parts = parts;
  }

  /** The leader calls it in each of its rounds. */
  advance(): void {
    const { ephemeralHosts, cluster, reconciler, clock, log } = this.#parts;
    const nowMs = clock.monotonicMs();
    const passedMs = nowMs - this.#countedAtMs;
    if (passedMs < countMs) return;
    this.#countedAtMs = nowMs;
    const hosts = ephemeralHosts?.();
    const all = hosts?.list();
    if (hosts === undefined || all === undefined) return;
    // The nodes may still be looking for this leader, or the store may lack what a host holds.
    if (reconciler.ledMs < arrivalMs(cluster.nodes.size) || cluster.unexplained().length > 0) return;
    const away = this.#away(all);
    this.#absences = countAbsences(this.#absences, away, cluster.world.agents.size, passedMs);
    for (const id of this.#kept.keys()) if (!this.#absences.has(id)) this.#kept.delete(id);
    const isPaused = (id: string): boolean => nowMs - (this.#kept.get(id)?.atMs ?? nowMs - retryMs) < retryMs;
    const due = away.filter((host) => isOverdue(host, this.#absences) && !isPaused(host.id));
    if (this.#isBusy || due.length === 0) return;
    this.#isBusy = true;
    void this.#forgetAll(due, hosts)
      .catch((error: unknown) => log.error({ error }, "could not forget a host"))
      .finally(() => {
        this.#isBusy = false;
      });
  }

  /** A host that only the leader misses is not away: the gossip or the peer of a floating address may still hear it. */
  #away(hosts: readonly Admission[]): readonly (Admission & AwayHost)[] {
    const { cluster, gossiping } = this.#parts;
    const disconnected = hosts.filter(({ name }) => cluster.nodes.get(name)?.connected !== true);
    if (disconnected.length === 0) return [];
    const alive = gossiping?.();
    const answering = new Set(
      [...cluster.world.agents.values()]
        .flatMap(({ connected, status }) => (connected ? (status.floating ?? []) : []))
        .flatMap(({ peers, silentPeers = [] }) => peers.filter((peer) => !silentPeers.includes(peer))),
    );
    return disconnected.flatMap((host) => {
      const record = cluster.inventory.nodes.get(host.name);
      const isHeard = alive?.has(host.name) || record?.privateAddresses.some((own) => answering.has(own));
      return isHeard ? [] : { ...host, hasConnected: record !== undefined };
    });
  }

  async #forgetAll(due: readonly Admission[], hosts: Hosts): Promise<void> {
    const { cluster, reconciler, clock, log } = this.#parts;
    for (const host of due) {
      if (reconciler.stopped) return;
      if (!this.#absences.has(host.id) || cluster.nodes.get(host.name)?.connected === true) continue;
      const reason = await this.#forget(host, hosts);
      if (reason === undefined) continue;
      if (reason !== this.#kept.get(host.id)?.reason)
        log.warn({ node: host.name, reason }, "a host has been away for too long, but can't be forgotten yet");
      this.#kept.set(host.id, { reason, atMs: clock.monotonicMs() });
    }
  }

  /** Returns why the host stays. The removal comes first: it withdraws the standby, and no address can arrive after it. */
  async #forget(host: Admission, hosts: Hosts): Promise<string | undefined> {
    const { cluster, inventory, log } = this.#parts;
    const { name } = host;
    if (hosts.isReplaced(host)) return reasonOf(await hosts.end(host));
    const [use] = this.#usesOf(name);
    if (use !== undefined) return useText(use);
    const remove = async (): Promise<Result<unknown>> =>
      cluster.inventory.nodes.has(name) ? await inventory.removeInstance(name, forgetter) : accept(undefined);
    // The host may connect between its removal and its revocation.
    for (const step of [remove, () => hosts.revoke(host), remove, () => hosts.end(host)]) {
      const reason = reasonOf(await step());
      if (reason !== undefined) return reason;
    }
    log.info({ node: name }, "forgot and revoked a host that has been away for too long");
    return undefined;
  }

  #usesOf(name: string): readonly Use[] {
    const { cluster, inventory } = this.#parts;
    const addresses = [...cluster.addressesAt(name), ...cluster.takers.keys()];
    return usesOf(name, {
      addresses: addresses.flatMap((address) => inventory.address(address) ?? []),
      remaps: cluster.openRemapsAt(name).map((state) => remapOf(state)),
      floating: cluster.floating.views(name),
    });
  }
}

function reasonOf(result: Result<unknown>): string | undefined {
  return result.ok ? undefined : result.error.message;
}
