/** Operators' requests to change an address's number of buckets. Each creates the next epoch, or is refused. */

import type { Bus } from "../../cluster/bus/bus.ts";
import { announceClusterEvent } from "../../cluster/bus/cluster-events.ts";
import type { DetailedError } from "../../core/api/error.ts";
import type { Result } from "../../core/api/result.ts";
import type { BucketsSet } from "../../core/api/views.ts";
import type { IpAddress } from "../../core/flow/address.ts";
import type { Layout } from "../../core/flow/layout.ts";
import type { Assignment } from "../../core/placement/assignment.ts";
import type { EpochLog } from "../../core/placement/epoch-log.ts";
import { setBuckets } from "../../core/placement/operator-buckets.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { Leader } from "../leader.ts";
import { createNext, type Next } from "./next-epoch.ts";

export interface BucketChangesOptions {
  readonly epochs: EpochLog;
  readonly bus: Pick<Bus, "announce">;
  /** This coordinator's leadership; undefined if it does not lead. Only a leader knows the addresses. */
  readonly leader: () => { readonly cluster: Pick<Leader["cluster"], "inventory"> } | undefined;
  readonly notLeader: () => DetailedError;
  readonly audit: (action: string, entry: Readonly<Record<string, string>>) => void;
  readonly clock: Clock;
}

export class BucketChanges {
  readonly #options: BucketChangesOptions;

  constructor(options: BucketChangesOptions) {
    this.#options = options;
  }

  async order(address: IpAddress, buckets: number, by: string, signal: AbortSignal): Promise<Result<BucketsSet>> {
    const { leader, notLeader } = this.#options;
    const leading = leader();
    if (leading === undefined) return { ok: false, error: notLeader() };
    if (!leading.cluster.inventory.addresses.has(address)) {
      const message = `${address} is not mapped: run "baton addresses list" to see all addresses`;
      return { ok: false, error: { code: "UNKNOWN_ADDRESS", message } };
    }
    const stored = await createNext(this.#options, async (current) => next(current, address, buckets), signal);
    if (!stored.ok) return stored;
    const { epoch, value: layout } = stored.value;
    this.#publish(address, layout, by, epoch);
    return { ok: true, value: { epoch, layout } };
  }

  #publish(address: IpAddress, { buckets, generation }: Layout, by: string, epoch: bigint): void {
    const { bus, audit, clock } = this.#options;
    const fields = { address, buckets, generation, epoch: Number(epoch), by };
    announceClusterEvent(bus, "address-buckets", fields, clock.nowMs());
    audit("address-buckets", {
      address,
      buckets: String(buckets),
      generation: String(generation),
      epoch: String(epoch),
      by,
    });
  }
}

const codes = { bounds: "INVALID_ARGUMENT", nothing: "NOTHING_TO_MOVE", limit: "LIMIT_EXCEEDED" } as const;

function next(current: Assignment, address: IpAddress, buckets: number): Next<Layout> {
  const changed = setBuckets(current, address, buckets);
  if (changed.ok) return { next: changed.next, value: changed.layout };
  return { code: codes[changed.why], message: changed.reason };
}
