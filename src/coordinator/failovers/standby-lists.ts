/** Stores a new list of standbys for an address with a standby prefix when its instances change. src/core/inventory/standbys.ts decides. */
import { isDeepStrictEqual } from "node:util";
import type { AddressUpdate } from "../../core/api/requests.ts";
import { accept } from "../../core/api/result.ts";
import type { IpAddress } from "../../core/flow/address.ts";
import { chooseStandbys, instancesWithPrefix } from "../../core/inventory/standbys.ts";
import { placementOf } from "../../core/remap/address-remaps.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { Logger } from "../../runtime/log.ts";
import { arrivalMs } from "../nodes/node-pace.ts";
import type { Reconciler } from "../reconciler.ts";
import type { SerialQueue } from "../requests/serial-queue.ts";
import type { ClusterState } from "../state/cluster-state.ts";
import { standbysOf } from "./watched-nodes.ts";

export interface StandbyListsParts {
  readonly cluster: ClusterState;
  readonly reconciler: Pick<Reconciler, "change" | "ledMs" | "stopped">;
  readonly turns: SerialQueue;
  readonly clock: Clock;
  readonly log: Logger;
}

const intervalMs = 1_000;

export class StandbyLists {
  readonly #parts: StandbyListsParts;
  #reviewedMs = Number.NEGATIVE_INFINITY;
  #isBusy = false;

  constructor(parts: StandbyListsParts) {
    this.#parts = parts;
  }

  /** The leader calls it in each of its rounds. */
  advance(): void {
    const { cluster, clock, log } = this.#parts;
    // The store may be older than what a node that is held back has got.
    if (this.#isBusy || clock.monotonicMs() - this.#reviewedMs < intervalMs || cluster.unexplained().length > 0) return;
    this.#reviewedMs = clock.monotonicMs();
    const members = new Map<string, readonly string[]>();
    const outdated = [...cluster.inventory.settings].flatMap(([address, { standbyPrefix: prefix }]) => {
      if (prefix === undefined) return [];
      if (!members.has(prefix)) members.set(prefix, instancesWithPrefix(cluster.inventory, prefix));
      return this.#renewed(address, members.get(prefix)) === undefined ? [] : address;
    });
    if (outdated.length === 0) return;
    this.#isBusy = true;
    void this.#storeAll(outdated)
      .catch((error: unknown) => log.error({ error }, "could not store a list of standbys"))
      .finally(() => {
        this.#isBusy = false;
      });
  }

  /** Each address takes its own turn, so that a failover does not wait for all of them. */
  async #storeAll(addresses: readonly IpAddress[]): Promise<void> {
    const { reconciler, turns, log } = this.#parts;
    for (const address of addresses)
      await turns.take<unknown>(async () => {
        const settings = reconciler.stopped ? undefined : this.#renewed(address);
        if (settings === undefined) return accept(undefined);
        log.info({ address, standbys: settings.standbys }, "changing the standbys of an address");
        return await reconciler.change({ kind: "address-settings", address, settings });
      });
  }

  /** Undefined if the stored list is right. */
  #renewed(address: IpAddress, members?: readonly string[]): AddressUpdate | undefined {
    const { cluster, reconciler } = this.#parts;
    const settings = cluster.inventory.settings.get(address);
    if (settings === undefined) return undefined;
    const areArriving = reconciler.ledMs < arrivalMs(cluster.nodes.size);
    const renewed = withChosenStandbys(address, settings, cluster, { members, areArriving });
    return isDeepStrictEqual(renewed.standbys, settings.standbys) ? undefined : renewed;
  }
}

interface Known {
  /** The instances with the prefix, if the caller has them. */
  readonly members?: readonly string[] | undefined;
  /** The agents may still be looking for this leader, so it means nothing that one is not connected. */
  readonly areArriving?: boolean;
}

/** The settings with the standbys for which their prefix stands now. */
export function withChosenStandbys(
  address: IpAddress,
  settings: AddressUpdate,
  cluster: ClusterState,
  known: Known = {},
): AddressUpdate {
  const { inventory, nodes } = cluster;
  const { standbyPrefix, standbys: listed = [] } = settings;
  const remaps = standbyPrefix === undefined ? undefined : cluster.addressRemaps(address);
  if (standbyPrefix === undefined || remaps === undefined) return settings;
  const placed = placementOf(remaps);
  const { members = instancesWithPrefix(inventory, standbyPrefix), areArriving = false } = known;
  const isFit = (name: string): boolean =>
    (areArriving || nodes.get(name)?.connected === true) &&
    !inventory.cordoned.has(name) &&
    standbysOf(placed, [name], cluster).length > 0;
  return { ...settings, standbys: chooseStandbys({ listed, members, holder: placed.instance, isFit }) };
}
