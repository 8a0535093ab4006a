/**
 * Compares the places of addresses at their providers with the store. It puts right what a late call of baton has done.
 * A move by somebody else is adopted by a remap, or only reported, and never undone.
 */

import { defaultPolicy } from "../../core/api/policy.ts";
import type { IpAddress } from "../../core/flow/address.ts";
import type { InstanceAddress } from "../../core/inventory/inventory.ts";
import { type AddressRemaps, holderOf } from "../../core/remap/address-remaps.ts";
import { type Drift, driftOf, inDoubt, isMoving, outdatedMs } from "../../core/remap/edges/drift.ts";
import { type Location, placeText, troubleText } from "../../core/remap/edges/driver-contract.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { Logger } from "../../runtime/log.ts";
import type { AuditEntry, EventPublisher } from "../dependencies.ts";
import type { RemapRequests } from "../requests/remap-requests.ts";
import type { ClusterState } from "../state/cluster-state.ts";
import type { DriverCalls } from "./driver-calls.ts";
import { Surveys } from "./surveys.ts";

export interface DriftWatchParts {
  readonly cluster: ClusterState;
  readonly calls: DriverCalls;
  readonly remaps: Pick<RemapRequests, "create">;
  readonly events: Pick<EventPublisher, "audit">;
  readonly clock: Clock;
  readonly log: Logger;
}

/** Longest time between two looks while a late call is possible, or after a first sign of a move. */
const closelyMs = 2_000;
/** Providers' answers may be old, so an address must be at the wrong place in this many answers in a row. */
const sightingsMin = 2;
const lookingMax = 4;

interface Sighting {
  readonly atMs: number;
  /** The drift that the last answers have shown, and how many. */
  readonly drift: string;
  readonly count: number;
}

export class DriftWatch {
  readonly #parts: DriftWatchParts;
  readonly #looking = new Set<IpAddress>();
  /** The address that has waited longest comes first. */
  readonly #seen = new Map<IpAddress, Sighting>();
  readonly #surveys: Surveys;

  constructor(parts: DriftWatchParts) {
    this.#parts = parts;
    this.#surveys = new Surveys(parts);
  }

  /** Starts the looks that are due. */
  advance(): void {
    const { cluster, calls, log } = this.#parts;
    const unseen = [...cluster.edges.driven].filter((address) => !this.#seen.has(address));
    const outdated = new Set(this.#surveys.outdated());
    for (const address of [...unseen, ...this.#seen.keys()]) {
      const remaps = cluster.addressRemaps(address);
      const edge = remaps?.base.edge?.name;
      if (remaps === undefined || edge === undefined) this.#seen.delete(address);
      else if (
        this.#looking.size < lookingMax &&
        this.#isDue(remaps, edge, outdated.has(edge)) &&
        calls.hasRoom(edge)
      ) {
        outdated.delete(edge);
        this.#looking.add(address);
        void this.#look(address, edge, holderOf(remaps).generation)
          .catch((error: unknown) => log.debug({ error, address }, "a look at an edge was interrupted"))
          .finally(() => this.#looking.delete(address));
      }
    }
  }

  #isDue(remaps: AddressRemaps, edge: string, isOutdated: boolean): boolean {
    const { calls, clock } = this.#parts;
    const { address } = remaps.base;
    const seen = this.#seen.get(address);
    if (this.#looking.has(address) || isMoving(remaps)) return false;
    if (seen === undefined || isOutdated) return true;
    const sinceMs = clock.monotonicMs() - seen.atMs;
    const pollMs = calls.drivers.get(edge)?.pollMs ?? 60_000;
    if (sinceMs >= pollMs) return true;
    const isUnconfirmed = seen.count > 0 && seen.count < sightingsMin;
    return sinceMs >= closelyMs && (isUnconfirmed || inDoubt(this.#facts(remaps)).length > 0);
  }

  async #look(address: IpAddress, edge: string, generation: bigint): Promise<void> {
    const { cluster } = this.#parts;
    const present = (): AddressRemaps | undefined => {
      const remaps = cluster.addressRemaps(address);
      return remaps && !isMoving(remaps) && holderOf(remaps).generation === generation ? remaps : undefined;
    };
    const found = await this.#surveys.locate(edge, address);
    const remaps = present();
    if (found === undefined || remaps === undefined) return;
    if (!("at" in found)) {
      this.#note(address, "");
      if (!("retryAfterMs" in found))
        this.#report(address, `edge ${edge} can't find ${address}: ${troubleText(found)}`);
      return;
    }
    const drift = driftOf(found, this.#facts(remaps));
    const count = this.#note(address, drift.kind === "none" ? "" : `${drift.kind} ${placeText(found)}`);
    if (drift.kind === "none") cluster.edges.setTrouble(address, undefined);
    else if (count >= sightingsMin)
      await this.#act({ drift, found, remaps, edge, isNew: count === sightingsMin }, present);
  }

  async #act({ drift, found, remaps, edge, isNew }: Finding, present: () => unknown): Promise<void> {
    const { address } = remaps.base;
    const { instance, private: own } = holderOf(remaps);
    const where = `edge ${edge} has ${address} ${placeText(found)} instead of ${instance}`;
    const entry = { by: `edge ${edge}`, address, instance, found: placeText(found) };
    if (drift.kind === "outdated") {
      const until = `${outdatedMs / 1_000} s after the switch of remap ${drift.remap}`;
      this.#report(address, `${where}. That answer may be outdated, so baton does not adopt it until ${until}`);
      return;
    }
    if (drift.kind === "late-call") {
      this.#report(address, `${where}, because a call for remap ${drift.remap} came late: baton is moving it back`);
      const request = { address, instance, private: own };
      const outcome = await this.#parts.calls.call(edge, "move", request, () => present() !== undefined);
      if (outcome !== undefined && "accepted" in outcome)
        this.#audit("edge-corrected", { ...entry, remap: drift.remap });
      this.#note(address, "");
      return;
    }
    if (isNew) this.#audit("edge-moved", entry);
    const refusal = drift.kind === "moved" ? await this.#adopt(remaps, drift.to, edge) : "no agent has that address";
    if (refusal !== undefined) this.#report(address, `${where}, and baton can't adopt that move: ${refusal}`);
  }

  /** Returns why that is not possible. */
  async #adopt(remaps: AddressRemaps, to: InstanceAddress, edge: string): Promise<string | undefined> {
    const { cluster, clock } = this.#parts;
    const { address } = remaps.base;
    const follow = cluster.world.agents.get(holderOf(remaps).instance)?.connected === true;
    const created = await this.#parts.remaps.create({
      address,
      target: to.instance,
      adopted: to.private,
      policy: { ...defaultPolicy, follow },
      requestedBy: `edge ${edge}`,
      idempotencyKey: `adopt.${clock.nowMs()}.${address}`,
    });
    return created.ok ? undefined : created.error.message;
  }

  #facts(remaps: AddressRemaps) {
    const { cluster, clock } = this.#parts;
    const remembered = cluster.rememberedOf(remaps.base.address);
    return { remaps, remembered, inventory: cluster.inventory, wallMs: clock.nowMs() };
  }

  /** Returns how many answers in a row have shown this drift. "": none. */
  #note(address: IpAddress, drift: string): number {
    const before = this.#seen.get(address);
    const count = drift === "" ? 0 : 1 + (before?.drift === drift ? before.count : 0);
    this.#seen.delete(address);
    this.#seen.set(address, { atMs: this.#parts.clock.monotonicMs(), drift, count });
    return count;
  }

  #report(address: IpAddress, trouble: string): void {
    if (this.#parts.cluster.edges.setTrouble(address, trouble)) this.#parts.log.warn({ address }, trouble);
  }

  #audit(action: string, entry: AuditEntry): void {
    this.#parts.events.audit({ action, entry, atMs: this.#parts.clock.nowMs() });
  }
}

interface Finding {
  readonly drift: Drift;
  readonly found: Location;
  readonly remaps: AddressRemaps;
  readonly edge: string;
  /** This answer has confirmed it. */
  readonly isNew: boolean;
}
