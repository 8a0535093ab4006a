/** A coordinator in the test's process that returns the values of a test and records all requests. */

import { ClusterServiceService, type MoveShardRequest } from "../../../src/cluster/gen/baton/v1/cluster.ts";
import { InventoryServiceService } from "../../../src/cluster/gen/baton/v1/inventory.ts";
import { type CreateRemapRequest, RemapServiceService } from "../../../src/cluster/gen/baton/v1/remap.ts";
import { type ListFlowsRequest, TrackerServiceService } from "../../../src/cluster/gen/baton/v1/tracker.ts";
import { addressShardsToProto, memberToProto, shardToProto } from "../../../src/cluster/rpc/codec/cluster-codec.ts";
import { flowToProto } from "../../../src/cluster/rpc/codec/flow-codec.ts";
import {
  addressToProto,
  floatingToProto,
  gatewayToProto,
  instanceToProto,
} from "../../../src/cluster/rpc/codec/inventory-codec.ts";
import { previewToProto, remapToProto } from "../../../src/cluster/rpc/codec/remap-codec.ts";
import { type CallContext, Refusal, streamHandler, unaryHandler } from "../../../src/cluster/rpc/server/handler.ts";
import { type GrpcServer, serveGrpc } from "../../../src/cluster/rpc/server/server.ts";
import type { DetailedError } from "../../../src/core/api/error.ts";
import type { Remap, RemapPreview } from "../../../src/core/api/remap.ts";
import type { Result } from "../../../src/core/api/result.ts";
import type { FloatingAddressView, InstanceView } from "../../../src/core/api/views.ts";
import { parseIpAddress } from "../../../src/core/flow/address.ts";
import type { Flow } from "../../../src/core/flow/flow.ts";
import { freshRemap, ip, startMs } from "../cluster/rpc/remap-samples.ts";

export interface FakeCluster {
  readonly floating?: readonly FloatingAddressView[];
  /** Errors that calls return, by the name of the method. */
  readonly refuse?: Readonly<Record<string, DetailedError>>;
  /** Remaps that a watch sends, in order. The watch then stays open unless the last remap has ended. */
  readonly watched?: readonly Remap[];
  readonly preview?: RemapPreview;
  readonly flows?: readonly Flow[];
  /** Why the tracker that lists them is behind. */
  readonly behind?: string;
  /** The instance that the address is mapped to. Default: vm-a. */
  readonly holder?: string;
  /** What the coordinator says about vm-a, in addition. */
  readonly instance?: Partial<InstanceView>;
}

export interface Asked {
  readonly method: string;
  readonly request: unknown;
}

export interface ServedCluster extends AsyncDisposable {
  readonly asked: readonly Asked[];
  /** Requests of one method, in order. */
  requests<T>(method: string): T[];
}

export const preview: RemapPreview = {
  address: ip("203.0.113.10"),
  source: "vm-a",
  target: "vm-b",
  targetPrivate: ip("10.77.0.12"),
  policy: freshRemap.policy,
  channel: { kind: "direct", mtu: 1500, provenMtu: 0 },
  flows: 3,
  refusals: [],
};

export const flow: Flow = {
  key: { address: ip("203.0.113.10"), protocol: "tcp", peer: ip("198.51.100.2"), peerPort: 40_000, port: 443 },
  owner: "vm-a",
  state: "open",
  openedAtMs: startMs,
  generation: 1n,
};

export type { CreateRemapRequest, ListFlowsRequest, MoveShardRequest };

export async function serveCluster(endpoint: string, fake: FakeCluster = {}): Promise<ServedCluster> {
  const asked: Asked[] = [];
  const bugs: unknown[] = [];
  const unary = <Request, Response>(method: string, answer: (request: Request) => Response) =>
    unaryHandler(
      async (request: Request): Promise<Result<Response>> => {
        asked.push({ method, request });
        const error = fake.refuse?.[method];
        return error === undefined ? { ok: true, value: answer(request) } : { ok: false, error };
      },
      (error) => bugs.push(error),
    );
  const server = await serveGrpc({
    endpoints: [endpoint],
    signal: new AbortController().signal,
    services: [
      [RemapServiceService, remapMethods(fake, unary, asked, bugs)],
      [InventoryServiceService, inventoryMethods(fake, unary)],
      [TrackerServiceService, trackerMethods(fake, asked, bugs)],
      [ClusterServiceService, clusterMethods(unary)],
    ],
  });
  return served(server, asked, bugs);
}

type Unary = <Request, Response>(
  method: string,
  answer: (request: Request) => Response,
) => ReturnType<typeof unaryHandler<Request, Response>>;

function remapMethods(fake: FakeCluster, unary: Unary, asked: Asked[], bugs: unknown[]) {
  const fresh = (request: { readonly id?: string }) => remapToProto({ ...freshRemap, id: request.id ?? freshRemap.id });
  return {
    createRemap: unary("createRemap", () => fresh({})),
    getRemap: unary("getRemap", fresh),
    listRemaps: unary("listRemaps", ({ openOnly }: { readonly openOnly: boolean }) => {
      const hasEnded = fake.watched?.at(-1)?.phase === "completed";
      return { remaps: openOnly && hasEnded ? [] : [fresh({ id: "r2" }), fresh({ id: "r1" })], nextPageToken: "" };
    }),
    abortRemap: unary("abortRemap", () => fresh({ id: "remap-back" })),
    cutRemap: unary("cutRemap", fresh),
    releaseRemap: unary("releaseRemap", fresh),
    setDeadline: unary("setDeadline", fresh),
    previewRemap: unary("previewRemap", () => previewToProto(fake.preview ?? preview)),
    watchRemap: streamHandler(
      async function* (request: { readonly id: string }, context: CallContext) {
        asked.push({ method: "watchRemap", request });
        const error = fake.refuse?.["watchRemap"];
        if (error !== undefined) throw new Refusal(error);
        for (const remap of fake.watched ?? []) yield remapToProto(remap);
        const phase = fake.watched?.at(-1)?.phase;
        if (phase === "completed" || phase === "aborted") return;
        await new Promise((resolve) => context.signal.addEventListener("abort", resolve));
      },
      (error) => bugs.push(error),
    ),
  };
}

function inventoryMethods({ holder = "vm-a", instance: more, floating }: FakeCluster, unary: Unary) {
  const address = { address: ip("203.0.113.10"), instance: holder, private: ip("10.77.0.11"), generation: 1n };
  const instance = {
    name: "vm-a",
    privateAddresses: [address.private],
    addresses: [],
    connected: true,
    version: "1",
    ...more,
  };
  return {
    listAddresses: unary("listAddresses", () => ({ addresses: [addressToProto(address)], nextPageToken: "" })),
    addAddress: unary("addAddress", (request: { readonly address: string; readonly instance: string }) =>
      addressToProto({
        ...address,
        address: parseIpAddress(request.address) ?? address.address,
        instance: request.instance,
      }),
    ),
    // A coordinator of an earlier version lacks the call.
    ...(floating && {
      listFloatingAddresses: unary("listFloatingAddresses", () => ({ addresses: floating.map(floatingToProto) })),
    }),
    removeAddress: unary("removeAddress", () => ({})),
    listInstances: unary("listInstances", () => ({ instances: [instanceToProto(instance)], nextPageToken: "" })),
    removeInstance: unary("removeInstance", () => ({})),
    listGateways: unary("listGateways", () => ({
      gateways: [gatewayToProto({ name: "gw1", connected: true, lastSeenMs: startMs, version: "1", current: true })],
    })),
    removeGateway: unary("removeGateway", () => ({})),
    beginAnew: unary("beginAnew", () => ({ nodes: ["gw1", "vm-a"] })),
  };
}

function trackerMethods(fake: FakeCluster, asked: Asked[], bugs: unknown[]) {
  const listFlows = streamHandler(
    async function* (request: ListFlowsRequest) {
      asked.push({ method: "listFlows", request });
      if (fake.behind !== undefined) yield { flows: [], positions: [], behind: fake.behind };
      for (const one of fake.flows ?? []) yield { flows: [flowToProto(one)], positions: [] };
    },
    (error) => bugs.push(error),
  );
  const missing = unaryHandler(
    async (): Promise<Result<never>> => ({ ok: false, error: { code: "UNSUPPORTED", message: "not in this test" } }),
    (error) => bugs.push(error),
  );
  return {
    listFlows,
    watchFlows: listFlows,
    lookupFlows: missing,
    countFlows: unaryHandler(
      async () => {
        const counts = (fake.flows ?? []).map(({ key, owner, generation }) => ({
          address: key.address,
          owner,
          generation,
          flows: 1n,
          halfOpen: 0n,
        }));
        return { ok: true, value: { counts, positions: [], complete: fake.flows !== undefined } } as const;
      },
      (error) => bugs.push(error),
    ),
    barrier: missing,
    getAssignment: missing,
  };
}

function clusterMethods(unary: Unary) {
  const member = {
    name: "tracker1",
    roles: ["tracker"],
    address: "10.77.0.31:7946",
    state: "alive",
    load: 0.5,
  } as const;
  const shard = {
    shard: 0,
    primary: "tracker1",
    epoch: 1n,
    lag: 0,
    flows: 3,
    complete: true,
    state: "serving" as const,
    pinned: false,
  };
  const split = { address: ip("203.0.113.10"), layout: { buckets: 2, generation: 1 }, shards: [0, 1] };
  return {
    listMembers: unary("listMembers", () => ({ members: [memberToProto(member)] })),
    listShards: unary("listShards", () => ({
      shards: [shardToProto(shard)],
      addresses: [addressShardsToProto(split)],
    })),
    moveShard: unary("moveShard", () => ({ epoch: 2n })),
    setBuckets: unary("setBuckets", ({ buckets }: { buckets: number }) => ({
      epoch: 3n,
      layout: { buckets, generation: 2, before: 1 },
    })),
  };
}

function served(server: GrpcServer, asked: readonly Asked[], bugs: readonly unknown[]): ServedCluster {
  return {
    asked,
    requests: <T>(method: string) => asked.filter((one) => one.method === method).map(({ request }) => request as T),
    async [Symbol.asyncDispose]() {
      await server[Symbol.asyncDispose]();
      if (bugs.length > 0) throw new AggregateError(bugs, "the fake cluster failed");
    },
  };
}
