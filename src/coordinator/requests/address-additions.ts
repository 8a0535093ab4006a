/** The leader's handler for new addresses. Other requests don't wait while it asks a driver or a LAN. */

import type { AddressRequest } from "../../core/api/requests.ts";
import { accept, type Result, reject } from "../../core/api/result.ts";
import type { AddressView } from "../../core/api/views.ts";
import { type AddressRecord, planAddress } from "../../core/inventory/inventory.ts";
import { networkWarnings, planEdge } from "../../core/remap/edges/address-edge.ts";
import type { Location } from "../../core/remap/edges/driver-contract.ts";
import { surveyOf, vacantFirst } from "../../core/remap/edges/survey.ts";
import type { DriverCalls } from "../edges/driver-calls.ts";
import { assignNew, locateNew } from "../edges/first-location.ts";
import { type InquiryParts, ifFree } from "../edges/lan-inquiry.ts";
import { noLongerLeader } from "../election/leadership.ts";
import type { Reconciler } from "../reconciler.ts";
import type { SerialQueue } from "./serial-queue.ts";

export interface AdditionParts extends InquiryParts {
  readonly reconciler: Reconciler;
  readonly turns: SerialQueue;
  readonly calls: DriverCalls;
}

export class AddressAdditions {
  readonly #parts: AdditionParts;
  /** By request. A caller repeats its request while a driver is slow. */
  readonly #asking = new Map<string, Promise<Result<AddressView>>>();

  constructor(parts: AdditionParts) {
    this.#parts = parts;
  }

  add(request: AddressRequest, by: string): Promise<Result<AddressView>> {
    const { edge } = request;
    if (edge === undefined || edge === "routed") return this.#store(request, undefined, by);
    const key = JSON.stringify(request);
    const asking =
      this.#asking.get(key) ??
      (edge === "lan" ? this.#addOnLan(request, by) : this.#addDriven(request, edge, by))
        .catch(() => reject(noLongerLeader))
        .finally(() => this.#asking.delete(key));
    this.#asking.set(key, asking);
    return asking;
  }

  async #addOnLan(request: AddressRequest, by: string): Promise<Result<AddressView>> {
    const plan = this.#plan(request, undefined);
    return plan.ok ? await ifFree(this.#parts, plan.value, () => this.#store(request, undefined, by)) : plan;
  }

  async #addDriven(request: AddressRequest, edge: string, by: string): Promise<Result<AddressView>> {
    const { cluster, calls } = this.#parts;
    const possible = planAddress(cluster.inventory, request, [], cluster.config.publicPrefixes);
    const offered = cluster.inventory.nodes.get(request.instance)?.privateAddresses ?? [];
    const located = possible.ok ? await locateNew(calls, edge, request, offered) : possible;
    if (!located.ok) return located;
    const location = located.value;
    const present = offered.find((own) => location.at.includes(own));
    const plan = this.#plan({ ...(present && { private: present }), ...request }, location);
    if (!plan.ok) return plan;
    const assigned = await assignNew(calls, plan.value, location);
    return assigned.ok ? await this.#store({ ...request, private: plan.value.private }, location, by) : assigned;
  }

  #store(request: AddressRequest, location: Location | undefined, by: string): Promise<Result<AddressView>> {
    return this.#parts.turns.take(async () => {
      const plan = this.#plan(request, location);
      if (!plan.ok) return plan;
      const { address, instance, edge } = request;
      const audit = { action: "address-add", entry: { by, address, instance, ...(edge && { edge }) } };
      const changed = await this.#parts.reconciler.change({ kind: "address-set", record: plan.value }, audit);
      if (!changed.ok) return changed;
      const warnings = networkWarnings(plan.value, this.#parts.cluster.world);
      return accept({ ...plan.value, ...(warnings.length > 0 && { warnings }) });
    });
  }

  #plan(request: AddressRequest, location: Location | undefined): Result<AddressRecord> {
    const { cluster } = this.#parts;
    const floating = cluster.floating.refusal(request.address, "ADDRESS_EXISTS");
    if (floating !== undefined) return reject(floating);
    const isOnHost = location?.onHost ?? request.edge !== undefined;
    const reserved = isOnHost ? [] : cluster.reservedAt(request.instance);
    const survey = surveyOf(isOnHost ? [] : location?.survey);
    const plan = planAddress(cluster.inventory, request, reserved, cluster.config.publicPrefixes, (node) =>
      vacantFirst(node, survey, cluster.inventory),
    );
    if (!plan.ok) return plan;
    const fault = cluster.claims.fault(request.instance, plan.value.private);
    if (fault !== undefined) return reject(fault);
    if (request.edge === undefined) return plan;
    const edge = planEdge(request, plan.value.private, location, cluster.world);
    return edge.ok ? accept({ ...plan.value, edge: edge.value }) : edge;
  }
}
