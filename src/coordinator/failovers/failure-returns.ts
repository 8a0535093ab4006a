/** Moves an address back when a check of its remap fails or its old connections stall. src/core/remap/returns.ts decides. */
import { reasonToReturn } from "../../core/remap/returns.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { Logger } from "../../runtime/log.ts";
import type { RemapRequests } from "../requests/remap-requests.ts";
import type { ClusterState } from "../state/cluster-state.ts";

export interface FailureReturnsParts {
  readonly cluster: ClusterState;
  readonly remaps: Pick<RemapRequests, "command">;
  readonly clock: Clock;
  readonly log: Logger;
}

/** Time between two attempts. Each is in the audit. */
const retryMs = 5_000;

export class FailureReturns {
  readonly #parts: FailureReturnsParts;
  /** When the last attempt began, by the id of the remap. */
  readonly #triedMs = new Map<string, number>();

  constructor(parts: FailureReturnsParts) {
    this.#parts = parts;
  }

  advance(): void {
    const { cluster, remaps, clock, log } = this.#parts;
    const nowMs = clock.monotonicMs();
    for (const [id, atMs] of this.#triedMs) if (nowMs - atMs >= retryMs) this.#triedMs.delete(id);
    for (const state of cluster.openRemaps()) {
      const { id, address, companions = [] } = state.record;
      const failed = reasonToReturn(state);
      if (failed === undefined || this.#triedMs.has(id) || cluster.addressRemaps(address)?.pending) continue;
      for (const each of [id, ...companions]) this.#triedMs.set(each, nowMs);
      const { by } = failed;
      log.warn({ remap: id, address, ...failed }, "the remap has failed: moving the address back");
      void remaps.command(id, { kind: "abort", by }, by).then((back) => {
        if (!back.ok) log.error({ remap: id, address }, `the address can't move back: ${back.error.message}`);
      });
    }
  }
}
