/** The calls that a drain or a resume makes. A client sends them to the leader, and the leader answers them for itself. */
import type { DetailedError } from "../../../../core/api/error.ts";
import type {
  DrainRequest,
  DrainUndo,
  Evacuation,
  EvacuationPlan,
  UndoDrainRequest,
} from "../../../../core/api/evacuation.ts";
import type { Remap, RemapPreview } from "../../../../core/api/remap.ts";
import type { RemapFilter, RemapRequest } from "../../../../core/api/requests.ts";
import type { ControlStatus } from "../../../../core/api/status.ts";
import type { AddressView, FloatingAddressView, InstanceView, MemberView } from "../../../../core/api/views.ts";
import type { ClusterLists } from "../../../../core/status/instance-facts.ts";
import type { Clock } from "../../../../runtime/clock.ts";
import { fromServiceError, toServiceError } from "../../codec/errors.ts";
import { CallFailed } from "../failover.ts";

export interface Bounds {
  readonly signal: AbortSignal;
}

/** Each throws CallFailed. Version 0.6.0 has them all, except `undoDrain`, which 0.7.0 lacks too. */
export interface HostCalls {
  planDrain(request: DrainRequest, bounds: Bounds): Promise<EvacuationPlan>;
  drain(request: DrainRequest, bounds: Bounds): Promise<Evacuation>;
  undoDrain(request: UndoDrainRequest, bounds: Bounds): Promise<DrainUndo>;
  watchEvacuation(id: string, bounds: Bounds): AsyncIterable<Evacuation>;
  stopEvacuation(id: string, bounds: Bounds): Promise<unknown>;
  cordonInstance(name: string, cordoned: boolean, bounds: Bounds): Promise<unknown>;
  listInstances(bounds: Bounds): Promise<readonly InstanceView[]>;
  listAddresses(filter: object, bounds: Bounds): Promise<readonly AddressView[]>;
  listFloatingAddresses(filter: object, bounds: Bounds): Promise<readonly FloatingAddressView[]>;
  listRemaps(filter: RemapFilter, bounds: Bounds): Promise<readonly Remap[]>;
  previewRemap(request: RemapRequest, bounds: Bounds): Promise<RemapPreview>;
  listMembers(bounds: Bounds): Promise<readonly MemberView[]>;
  getStatus(bounds: Bounds): Promise<ControlStatus>;
}

export interface CallContext extends Bounds {
  readonly calls: HostCalls;
  readonly clock: Clock;
}

export async function readLists(calls: HostCalls, bounds: Bounds): Promise<ClusterLists> {
  const open = (): Promise<readonly Remap[]> =>
    calls.listRemaps({ openOnly: true, limit: Number.MAX_SAFE_INTEGER }, bounds);
  // The status may take seconds, so it comes first. An address may move between two calls, so the remaps are read twice.
  const control = await calls.getStatus(bounds);
  const before = await open();
  const [instances, addresses, floating, members] = await Promise.all([
    calls.listInstances(bounds),
    calls.listAddresses({}, bounds),
    calls.listFloatingAddresses({}, bounds),
    calls.listMembers(bounds),
  ]);
  return { control, instances, addresses, floating, members, remaps: [...before, ...(await open())] };
}

export function callFailed(error: DetailedError): CallFailed {
  return new CallFailed(fromServiceError(toServiceError(error)));
}
