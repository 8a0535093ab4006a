/**
 * RemapService, InventoryService and ClusterService: validates requests, calls the coordinator and encodes its answers.
 * EvacuationService is in evacuation-server.ts, NodeService in node-stream.ts, TrackerService in coordinator-flows.ts.
 */

import { gatewaysEdge } from "../../../core/api/edge.ts";
import type { Remap, RemapPreview } from "../../../core/api/remap.ts";
import type {
  AddressQuery,
  AddressRequest,
  AddressUpdate,
  MoveRequest,
  Page,
  PageQuery,
  RemapOrder,
  RemapQuery,
  ShardMove,
} from "../../../core/api/requests.ts";
import { keyInGroup } from "../../../core/api/requests.ts";
import type { Result } from "../../../core/api/result.ts";
import type {
  AddressView,
  BucketsSet,
  FloatingAddressView,
  GatewayView,
  InstanceView,
  MemberView,
  ShardsView,
} from "../../../core/api/views.ts";
import type { IpAddress } from "../../../core/flow/address.ts";
import { shardsMax } from "../../../core/flow/events.ts";
import { bucketsMax } from "../../../core/flow/layout.ts";
import type { RemapRequest } from "../../../core/remap/plan.ts";
import { ClusterServiceService, type MoveShardRequest, type SetBucketsRequest } from "../../gen/baton/v1/cluster.ts";
import {
  type AddAddressRequest,
  type CordonInstanceRequest,
  InventoryServiceService,
  type ListAddressesRequest,
  type ListInstancesRequest,
  type UpdateAddressRequest,
} from "../../gen/baton/v1/inventory.ts";
import {
  type CreateRemapsRequest,
  type CutConnectionsRequest,
  type ListRemapsRequest,
  type Remap as RemapMessage,
  RemapServiceService,
  type SetDeadlineRequest,
  type SetShareRequest,
} from "../../gen/baton/v1/remap.ts";
import { addressShardsToProto, memberToProto, shardToProto } from "../codec/cluster-codec.ts";
import { readFlowSelection, readPercent } from "../codec/drain-codec.ts";
import {
  FieldFault,
  readAddress,
  readDuration,
  readId,
  readInteger,
  readList,
  readName,
  readText,
} from "../codec/fields.ts";
import {
  addressToProto,
  floatingToProto,
  gatewayToProto,
  instanceToProto,
  readUpdate,
} from "../codec/inventory-codec.ts";
import { layoutToProto } from "../codec/layout-codec.ts";
import { readPolicy } from "../codec/policy-codec.ts";
import { previewToProto, readIdempotencyKey, remapToProto } from "../codec/remap-codec.ts";
import { addressesMax, nodesMax, remapsPerPageMax } from "../limits.ts";
import { type EvacuationApi, evacuationService } from "./evacuation-server.ts";
import { handlers, type OnBug, streamHandler } from "./handler.ts";
import type { Service } from "./server.ts";

/** The calls that a coordinator implements. Refusals are returned, not thrown. */
export interface CoordinatorApi {
  readonly evacuations: EvacuationApi;
  createRemap(asked: RemapRequest): Promise<Result<Remap>>;
  /** Starts all or none. */
  createRemaps(asked: readonly RemapRequest[]): Promise<Result<readonly Remap[]>>;
  previewRemap(asked: MoveRequest, signal: AbortSignal): Promise<Result<RemapPreview>>;
  getRemap(id: string): Promise<Result<Remap>>;
  listRemaps(query: RemapQuery, signal: AbortSignal): Promise<Result<Page<Remap>>>;
  /** Yields the remap now and after every change, until it has ended. Throws a {@link Refusal}. */
  watchRemap(id: string, signal: AbortSignal): AsyncIterable<Remap>;
  orderRemap(id: string, order: RemapOrder, requestedBy: string): Promise<Result<Remap>>;
  listAddresses(query: AddressQuery): Promise<Result<Page<AddressView>>>;
  addAddress(asked: AddressRequest, requestedBy: string): Promise<Result<AddressView>>;
  removeAddress(address: IpAddress, requestedBy: string): Promise<Result<void>>;
  updateAddress(address: IpAddress, update: AddressUpdate, requestedBy: string): Promise<Result<AddressView>>;
  /** `instance`: only addresses that it may hold; empty: all. */
  listFloatingAddresses(instance: string): Promise<Result<readonly FloatingAddressView[]>>;
  listInstances(query: PageQuery): Promise<Result<Page<InstanceView>>>;
  removeInstance(name: string, requestedBy: string): Promise<Result<void>>;
  cordonInstance(name: string, cordoned: boolean, requestedBy: string): Promise<Result<InstanceView>>;
  listGateways(): Promise<Result<readonly GatewayView[]>>;
  removeGateway(name: string, requestedBy: string): Promise<Result<void>>;
  beginAnew(requestedBy: string): Promise<Result<readonly string[]>>;
  listMembers(): Promise<Result<readonly MemberView[]>>;
  listShards(signal: AbortSignal): Promise<Result<ShardsView>>;
  /** Returns the epoch in which the change takes effect. */
  moveShard(move: ShardMove, requestedBy: string, signal: AbortSignal): Promise<Result<bigint>>;
  /** Returns the epoch in which the address has this number of buckets, and its layout. */
  setBuckets(
    address: IpAddress,
    buckets: number,
    requestedBy: string,
    signal: AbortSignal,
  ): Promise<Result<BucketsSet>>;
}

export function coordinatorServices(api: CoordinatorApi, onBug: OnBug): readonly Service[] {
  return [
    remapService(api, onBug),
    evacuationService(api.evacuations, onBug),
    inventoryService(api, onBug),
    clusterService(api, onBug),
  ];
}

function remapService(api: CoordinatorApi, onBug: OnBug): Service {
  const answer = handlers(onBug);
  const order = <Request extends { id: string; requestedBy: string }>(read: (request: Request) => RemapOrder) =>
    answer(
      (request: Request) => ({
        id: readId("id", request.id),
        by: readText("requested_by", request.requestedBy),
        given: read(request),
      }),
      ({ id, given, by }) => api.orderRemap(id, given, by),
      remapToProto,
    );
  return [
    RemapServiceService,
    {
      createRemap: answer(
        (request: RequestMessage & { idempotencyKey: string; requestedBy: string }) => ({
          ...readRequest(request),
          idempotencyKey: readIdempotencyKey(request.idempotencyKey),
          requestedBy: readText("requested_by", request.requestedBy),
        }),
        (asked) => api.createRemap(asked),
        remapToProto,
      ),
      createRemaps: answer(
        readGroup,
        (asked) => api.createRemaps(asked),
        (remaps) => ({ remaps: remaps.map(remapToProto) }),
      ),
      previewRemap: answer(readRequest, (asked, signal) => api.previewRemap(asked, signal), previewToProto),
      getRemap: answer(
        ({ id }: { id: string }) => readId("id", id),
        (id) => api.getRemap(id),
        remapToProto,
      ),
      listRemaps: answer(
        ({ address, openOnly, ...page }: ListRemapsRequest) => ({
          address: address === "" ? undefined : readAddress("address", address),
          openOnly,
          ...readPage(page, remapsPerPageMax),
        }),
        (query, signal) => api.listRemaps(query, signal),
        ({ items, nextPageToken }) => ({
          remaps: items.map((item) => remapToProto({ ...item, samples: [] })),
          nextPageToken,
        }),
      ),
      watchRemap: streamHandler(({ id }: { id: string }, { signal }) => watch(api, id, signal), onBug),
      abortRemap: order(() => ({ kind: "abort" })),
      abortAndCutRemap: order(() => ({ kind: "abort", cut: true })),
      cutRemap: order(() => ({ kind: "cut" })),
      cutConnections: order(readCut),
      releaseRemap: order(() => ({ kind: "release" })),
      setDeadline: order(readDeadline),
      setShare: order(readShare),
    },
  ];
}

async function* watch(
  api: CoordinatorApi,
  id: string,
  signal: AbortSignal,
): AsyncGenerator<RemapMessage, void, undefined> {
  for await (const remap of api.watchRemap(id, signal)) yield remapToProto(remap);
}

function readDeadline({ deadlineMs }: SetDeadlineRequest): RemapOrder {
  return { kind: "deadline", ...(deadlineMs !== undefined && { deadlineMs: readDuration("deadline_ms", deadlineMs) }) };
}

function readCut(request: CutConnectionsRequest): RemapOrder {
  const selection = readFlowSelection(request);
  if (Object.keys(selection).length === 0) throw new FieldFault("client or ports", "a value", "none");
  return { kind: "cut-some", ...selection };
}

function readShare({ percent, rampMs }: SetShareRequest): RemapOrder {
  const ramp = rampMs > 0n && { rampMs: readDuration("ramp_ms", rampMs) };
  return { kind: "share", percent: readPercent("percent", percent), ...ramp };
}

function inventoryService(api: CoordinatorApi, onBug: OnBug): Service {
  const answer = handlers(onBug);
  const empty = () => ({});
  const named = (request: { name: string; requestedBy: string }) => ({
    name: readName("name", request.name),
    by: readText("requested_by", request.requestedBy),
  });
  return [
    InventoryServiceService,
    {
      listAddresses: answer(
        ({ instance, ...page }: ListAddressesRequest) => ({
          instance: instance === "" ? "" : readName("instance", instance),
          ...readPage(page, addressesMax),
        }),
        (query) => api.listAddresses(query),
        ({ items, nextPageToken }) => ({ addresses: items.map(addressToProto), nextPageToken }),
      ),
      addAddress: answer(
        (request: AddAddressRequest) => ({
          by: readText("requested_by", request.requestedBy),
          asked: {
            address: readAddress("address", request.address),
            instance: readName("instance", request.instance),
            ...(request.privateAddress !== "" && { private: readAddress("private_address", request.privateAddress) }),
            ...(request.edge !== "" && request.edge !== gatewaysEdge && { edge: readName("edge", request.edge) }),
            ...(request.tunnel && { tunnel: true as const }),
          },
        }),
        ({ asked, by }) => api.addAddress(asked, by),
        addressToProto,
      ),
      removeAddress: answer(
        (request: { address: string; requestedBy: string }) => ({
          address: readAddress("address", request.address),
          by: readText("requested_by", request.requestedBy),
        }),
        ({ address, by }) => api.removeAddress(address, by),
        empty,
      ),
      updateAddress: answer(
        (request: UpdateAddressRequest) => ({
          address: readAddress("address", request.address),
          update: readUpdate(request),
          by: readText("requested_by", request.requestedBy),
        }),
        ({ address, update, by }) => api.updateAddress(address, update, by),
        addressToProto,
      ),
      listFloatingAddresses: answer(
        ({ instance }: { instance: string }) => (instance === "" ? "" : readName("instance", instance)),
        (instance) => api.listFloatingAddresses(instance),
        (list) => ({ addresses: list.map(floatingToProto) }),
      ),
      listInstances: answer(
        (page: ListInstancesRequest) => readPage(page, nodesMax),
        (query) => api.listInstances(query),
        ({ items, nextPageToken }) => ({ instances: items.map(instanceToProto), nextPageToken }),
      ),
      removeInstance: answer(named, ({ name, by }) => api.removeInstance(name, by), empty),
      cordonInstance: answer(
        (request: CordonInstanceRequest) => ({ ...named(request), cordoned: request.cordoned }),
        ({ name, cordoned, by }) => api.cordonInstance(name, cordoned, by),
        instanceToProto,
      ),
      listGateways: answer(
        empty,
        () => api.listGateways(),
        (list) => ({ gateways: list.map(gatewayToProto) }),
      ),
      removeGateway: answer(named, ({ name, by }) => api.removeGateway(name, by), empty),
      beginAnew: answer(
        ({ requestedBy }: { requestedBy: string }) => readText("requested_by", requestedBy),
        (by) => api.beginAnew(by),
        (nodes) => ({ nodes: [...nodes] }),
      ),
    },
  ];
}

function clusterService(api: CoordinatorApi, onBug: OnBug): Service {
  const answer = handlers(onBug);
  return [
    ClusterServiceService,
    {
      listMembers: answer(
        () => ({}),
        () => api.listMembers(),
        (list) => ({ members: list.map(memberToProto) }),
      ),
      listShards: answer(
        () => ({}),
        (_, signal) => api.listShards(signal),
        ({ shards, addresses }) => ({
          shards: shards.map(shardToProto),
          addresses: addresses.map(addressShardsToProto),
        }),
      ),
      moveShard: answer(
        (request: MoveShardRequest) => ({
          move: readMove(request),
          by: readText("requested_by", request.requestedBy),
        }),
        ({ move, by }, signal) => api.moveShard(move, by, signal),
        (epoch) => ({ epoch }),
      ),
      setBuckets: answer(
        (request: SetBucketsRequest) => ({
          address: readAddress("address", request.address),
          buckets: readInteger("buckets", request.buckets, 1, bucketsMax),
          by: readText("requested_by", request.requestedBy),
        }),
        ({ address, buckets, by }, signal) => api.setBuckets(address, buckets, by, signal),
        ({ epoch, layout }) => ({ epoch, layout: layoutToProto(layout) }),
      ),
    },
  ];
}

function readPage({ pageSize, pageToken }: PageQuery, sizeMax: number): PageQuery {
  return {
    pageSize: readInteger("page_size", pageSize, 0, sizeMax),
    pageToken: pageToken === "" ? "" : readId("page_token", pageToken),
  };
}

function readMove({ shard: number, to, unpin }: MoveShardRequest): ShardMove {
  const shard = readInteger("shard", number, 0, shardsMax - 1);
  if (!unpin) return { kind: "move", shard, to: readName("to", to) };
  if (to !== "") throw new FieldFault("to", "no member if the shard is to be unpinned", JSON.stringify(to));
  return { kind: "unpin", shard };
}

type RequestMessage = {
  readonly address: string;
  readonly target: string;
  readonly policy?: Parameters<typeof readPolicy>[0];
};

function readRequest(request: RequestMessage): MoveRequest {
  return {
    address: readAddress("address", request.address),
    target: readName("target", request.target),
    policy: readPolicy(request.policy),
  };
}

function readGroup({ remaps, idempotencyKey, requestedBy }: CreateRemapsRequest): readonly RemapRequest[] {
  const requests = readList("remaps", remaps, remapsPerPageMax, readRequest);
  if (requests.length === 0) throw new FieldFault("remaps", "at least one remap", "none");
  const seen = new Set<IpAddress>();
  const twice = requests.find(({ address }) => seen.size === seen.add(address).size);
  if (twice !== undefined) throw new FieldFault("remaps", "each address once", `${twice.address} twice`);
  const key = readIdempotencyKey(idempotencyKey);
  const by = readText("requested_by", requestedBy);
  return requests.map((request, index) => ({ ...request, idempotencyKey: keyInGroup(key, index), requestedBy: by }));
}
