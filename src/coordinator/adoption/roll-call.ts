/**
 * After a restore, holds all nodes back until the members have handed back what happened since the backup (SPEC Y4).
 *
 * A node whose own state agrees with the backup may still get a wrong order from it. A restored agent, for example, would take
 * an address that has moved since.
 */
import type { NodeRecord } from "../../core/inventory/inventory.ts";
import { listed } from "../../core/status/words.ts";
import type { Logger } from "../../runtime/log.ts";
import type { Audit } from "../dependencies.ts";
import { arrivalMs } from "../nodes/node-pace.ts";
import type { ClusterState } from "../state/cluster-state.ts";
import type { LeaderStore } from "../store/store.ts";
import type { Restore } from "../store/stored.ts";

export interface RollCallOptions {
  readonly restores: readonly Restore[];
  readonly cluster: () => ClusterState;
  readonly store: Pick<LeaderStore, "putRestoreEnd">;
  readonly log: Logger;
}

/** A member that knows this host's address, and has not connected within this time, counts as down. */
const absentMs = 30_000;

export class RollCall {
  readonly #options: RollCallOptions;
  #reason: string | undefined;
  #ending: Promise<void> | undefined;

  constructor(options: RollCallOptions) {
    this.#options = options;
    this.#reason = options.restores.length > 0 ? reasonOf([]) : undefined;
  }

  /** Why no node gets orders. Undefined: there is no roll call, or it has ended. */
  get reason(): string | undefined {
    return this.#reason;
  }

  /** Call it at intervals. Returns true if the roll call is open and may end now. */
  review(ledMs: number): boolean {
    if (this.#reason === undefined) return false;
    const { nodes, inventory } = this.#options.cluster();
    const all = [...nodes.values()];
    const gateways = all.filter(({ kind }) => kind === "gateway");
    // Gateways have the receipts of all addresses, so they can answer for the absent members.
    const isVouched = gateways.length > 0 && gateways.every((one) => one.hasAnswered && one.watermark !== undefined);
    const isEarly = ledMs < arrivalMs(nodes.size);
    const awaited = [...inventory.nodes.values()].filter(
      (record) => !nodes.get(record.name)?.hasAnswered && (isEarly || (!isVouched && this.#mayCome(record, ledMs))),
    );
    this.#reason = reasonOf(awaited.map(({ name }) => name));
    // A node without a state can't tell of a move to a member that has joined since the backup.
    const mayLackMembers = isEarly && all.some(({ hello }) => hello?.held === undefined);
    return awaited.length === 0 && !mayLackMembers && !all.some(({ awaitsReceipts }) => awaitsReceipts);
  }

  /** Rejects with StoreFault. */
  end(audit?: Audit): Promise<void> {
    this.#ending ??= this.#storeEnd(audit);
    return this.#ending;
  }

  async #storeEnd(audit: Audit | undefined): Promise<void> {
    const { restores, store, cluster, log } = this.#options;
    for (const { id } of restores) await store.putRestoreEnd(id, audit);
    this.#reason = undefined;
    const absent = [...cluster().nodes.values()].filter(({ hasAnswered }) => !hasAnswered).length;
    log.info({ absent }, "the roll call after the restore has ended; nodes get their configuration again");
  }

  #mayCome({ name, privateAddresses }: NodeRecord, ledMs: number): boolean {
    const needsOperator = ({ needsReconnect, lost }: Restore): boolean =>
      needsReconnect && ![name, ...privateAddresses].some((place) => lost.includes(place));
    return ledMs < absentMs || this.#options.restores.some(needsOperator);
  }
}

function reasonOf(awaited: readonly string[]): string {
  const cause = "the store was restored, and the leader waits to hear from";
  return awaited.length === 0
    ? `${cause} the members: wait a few seconds`
    : `${cause} ${listed(awaited)}: run "baton reconnect" there if the restore said so, or go on without them with "baton cluster begin-anew"`;
}
