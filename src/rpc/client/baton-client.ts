/**
 * Client of the coordinators' services: what the package exports as `baton/client`, and what the command line uses. Every
 * call finds the leader by itself, and every answer is validated.
 */

import { randomUUID } from "node:crypto";
import { hostname } from "node:os";
import { type Client, status } from "@grpc/grpc-js";
import type { ErrorCode } from "../../api/error.ts";
import { hasReached, type RemapGoal } from "../../api/goal.ts";
import { type EndingOrder, remapBack, showsEffect } from "../../api/order-effect.ts";
import type { RemapPolicy } from "../../api/policy.ts";
import { optionsToConfirm } from "../../api/policy.ts";
import type { Remap, RemapPreview } from "../../api/remap.ts";
import type { CreateRemapRequest, FlowFilter, RemapFilter, RemapRequest } from "../../api/requests.ts";
import type { Result } from "../../api/result.ts";
import type {
  AddressView,
  BucketsSet,
  GatewayView,
  InstanceView,
  MemberView,
  ShardsView,
  ShardView,
} from "../../api/views.ts";
import { Identity } from "../../authority/identity.ts";
import { parseIpAddress, sortedIpAddresses } from "../../flow/address.ts";
import type { Flow } from "../../flow/flow.ts";
import { ClusterServiceClient } from "../../gen/baton/v1/cluster.ts";
import { InventoryServiceClient } from "../../gen/baton/v1/inventory.ts";
import { RemapServiceClient } from "../../gen/baton/v1/remap.ts";
import { TrackerServiceClient } from "../../gen/baton/v1/tracker.ts";
import { systemClock } from "../../runtime/clock.ts";
import { addressShardsFromProto, memberFromProto, shardFromProto } from "../codec/cluster-codec.ts";
import { decode, readList, readName, readPresent } from "../codec/fields.ts";
import { readFlow } from "../codec/flow-codec.ts";
import { addressFromProto, gatewayFromProto, instanceFromProto } from "../codec/inventory-codec.ts";
import { readLayout } from "../codec/layout-codec.ts";
import { policyRequestToProto } from "../codec/policy-codec.ts";
import { previewFromProto, remapFromProto } from "../codec/remap-codec.ts";
import { nodesMax, remapsPerPageMax } from "../limits.ts";
import type { ClientConstructor, TlsOptions, UnaryMethodName, UnaryTypes } from "./client.ts";
import { CallFailed, Failover, withUnknownOutcome } from "./failover.ts";

export interface ClientOptions {
  /** Who makes the changes, for the audit log. Default: USER@HOST of this process. */
  readonly requestedBy?: string;
  /** How long one coordinator may take to answer before the client tries another. Default: 5000. */
  readonly endpointTimeoutMs?: number;
  /** Aborts all calls and watches of this client. */
  readonly signal?: AbortSignal;
  /** Called once for each call that has to wait for a leader, with the reasons. */
  readonly onWaiting?: (reasons: readonly string[]) => void;
  /** Encrypts the connections. Without it they are plain. */
  readonly tls?: TlsOptions;
  /** File with the identity that `baton users add` prints, for a secure cluster. Replaces `tls`. */
  readonly identity?: string;
}

export interface CallOptions {
  /** Aborts this call or watch. The method then throws the signal's reason. */
  readonly signal?: AbortSignal;
  /**
   * Time limit for the whole call, redirects and retries included. The method then throws a `TimeoutError`. Default: none,
   * but a client gives up when no coordinator can be reached, and after 45 s without a leader.
   */
  readonly timeoutMs?: number;
}

/** Addresses or instances that one call asks for. */
const itemsPerPage = 1_000;

/**
 * A connection to a baton cluster. Methods have the names of the gRPC calls. They throw {@link CallFailed} if the cluster
 * refuses a call or can't be reached.
 *
 * Release it with `using` or `close()`; until then its connections keep the process alive.
 */
export class BatonClient implements Disposable {
  readonly #failover: Failover;
  readonly #requestedBy: string;
  readonly #signal: AbortSignal;

  /** `endpoints`: coordinators as "host:port" or "unix:PATH", as a list or separated by commas. One is enough. */
  constructor(endpoints: string | readonly string[], options: ClientOptions = {}) {
    const list = typeof endpoints === "string" ? endpoints.split(",") : endpoints;
    this.#failover = new Failover(
      list.map((endpoint) => endpoint.trim()).filter((endpoint) => endpoint !== ""),
      {
        ...(options.endpointTimeoutMs !== undefined && { timeoutMs: options.endpointTimeoutMs }),
        ...(options.onWaiting !== undefined && { onWaiting: options.onWaiting }),
        security: options.identity === undefined ? options.tls : Identity.read(options.identity),
      },
    );
    this.#requestedBy = options.requestedBy ?? defaultRequester();
    this.#signal = options.signal ?? new AbortController().signal;
  }

  /** Closes all connections. Calls that are in progress fail. */
  close(): void {
    this.#failover[Symbol.dispose]();
  }

  [Symbol.dispose](): void {
    this.close();
  }

  async createRemap(request: CreateRemapRequest, options?: CallOptions): Promise<Remap> {
    if (optionsToConfirm(request.policy ?? {}).length > 0) await this.previewRemap(request, options);
    const idempotencyKey = request.idempotencyKey ?? randomUUID();
    const message = { ...this.#messageOf(request), idempotencyKey, requestedBy: this.#requestedBy };
    return valid(remapFromProto(await this.#change(RemapServiceClient, "createRemap", message, options)));
  }

  /** Returns what a remap would do, and changes nothing. */
  async previewRemap(request: RemapRequest, options?: CallOptions): Promise<RemapPreview> {
    const answer = await this.#ask(RemapServiceClient, "previewRemap", this.#messageOf(request), options);
    const preview = valid(previewFromProto(answer));
    expectKnownOptions(request.policy, preview.policy);
    return preview;
  }

  async getRemap(id: string, options?: CallOptions): Promise<Remap> {
    return valid(remapFromProto(await this.#ask(RemapServiceClient, "getRemap", { id }, options)));
  }

  /** Newest first: the newest 1,000, or as many as `limit` says. */
  async listRemaps(filter: RemapFilter = {}, options?: CallOptions): Promise<Remap[]> {
    const { address = "", openOnly = false, limit = remapsPerPageMax } = filter;
    const found: Remap[] = [];
    for (let pageToken = ""; ; ) {
      // Without a page size, the leader answers with the newest remaps and does not read the history.
      const pageSize = limit <= remapsPerPageMax ? 0 : Math.min(remapsPerPageMax, limit - found.length);
      const request = { address, openOnly, pageSize, pageToken };
      const { remaps, nextPageToken } = await this.#ask(RemapServiceClient, "listRemaps", request, options);
      found.push(...remaps.map((remap) => valid(remapFromProto(remap))));
      if (nextPageToken === "" || found.length >= limit) return found.slice(0, limit);
      pageToken = nextPageToken;
    }
  }

  /**
   * Yields the remap now and after every change, until it has ended. Continues with another coordinator if the
   * connection is lost.
   */
  async *watchRemap(id: string, options?: CallOptions): AsyncGenerator<Remap, void, undefined> {
    const bounds = { signal: this.#bounded(options), resumable: true };
    for await (const remap of this.#failover.stream(RemapServiceClient, "watchRemap", { id }, bounds))
      yield valid(remapFromProto(remap));
  }

  /**
   * Resolves once the remap drains, or has ended. Then new connections go to the target (`draining`), or the source is free
   * (`completed`). An aborted remap resolves too: check `phase` and `outcome`.
   */
  async waitForRemap(id: string, goal: RemapGoal = "completed", options?: CallOptions): Promise<Remap> {
    for await (const remap of this.watchRemap(id, options)) if (hasReached(remap, goal)) return remap;
    throw new Error(`the coordinator ended the watch of remap ${id} before the remap had ended; get it again`);
  }

  async abortRemap(id: string, options?: CallOptions): Promise<Remap> {
    return await this.#order("abort", id, options);
  }

  async cutRemap(id: string, options?: CallOptions): Promise<Remap> {
    return await this.#order("cut", id, options);
  }

  async releaseRemap(id: string, options?: CallOptions): Promise<Remap> {
    return await this.#order("release", id, options);
  }

  /** `deadlineMs`: milliseconds from now. Without it, the deadline is removed. */
  async setDeadline(id: string, deadlineMs?: number, options?: CallOptions): Promise<Remap> {
    const deadline = { deadlineMs: deadlineMs === undefined ? undefined : BigInt(deadlineMs) };
    const request = { id, ...deadline, requestedBy: this.#requestedBy };
    return valid(remapFromProto(await this.#change(RemapServiceClient, "setDeadline", request, options)));
  }

  /** In the order of their numbers. `instance`: only addresses of this instance. */
  async listAddresses(
    { instance = "" }: { readonly instance?: string } = {},
    options?: CallOptions,
  ): Promise<AddressView[]> {
    const found: AddressView[] = [];
    for (let pageToken = ""; ; ) {
      const request = { instance, pageSize: itemsPerPage, pageToken };
      const { addresses, nextPageToken } = await this.#ask(InventoryServiceClient, "listAddresses", request, options);
      found.push(...addresses.map((address) => valid(addressFromProto(address))));
      if (nextPageToken === "") break;
      pageToken = nextPageToken;
    }
    const byAddress = new Map(found.map((view) => [view.address, view]));
    const own = sortedIpAddresses(byAddress.keys()).flatMap((address) => byAddress.get(address) ?? []);
    // A coordinator of an earlier version does not know the filter.
    return instance === "" ? own : own.filter((view) => view.instance === instance);
  }

  async addAddress(
    address: string,
    instance: string,
    privateAddress?: string,
    options?: CallOptions,
  ): Promise<AddressView> {
    const request = { address, instance, privateAddress: privateAddress ?? "", requestedBy: this.#requestedBy };
    try {
      return valid(addressFromProto(await this.#change(InventoryServiceClient, "addAddress", request, options)));
    } catch (error) {
      if (!isRefusedRepeat(error, "ADDRESS_EXISTS")) throw error;
      const held = await this.listAddresses({ instance }, options).catch(throwInDoubt);
      const added = held.find((view) => view.address === parseIpAddress(address));
      if (added === undefined || (privateAddress && added.private !== parseIpAddress(privateAddress))) throw error;
      return added;
    }
  }

  async removeAddress(address: string, options?: CallOptions): Promise<void> {
    const request = { address, requestedBy: this.#requestedBy };
    await removed(this.#change(InventoryServiceClient, "removeAddress", request, options), "UNKNOWN_ADDRESS");
  }

  async listInstances(options?: CallOptions): Promise<InstanceView[]> {
    const found: InstanceView[] = [];
    for (let pageToken = ""; ; ) {
      const request = { pageSize: itemsPerPage, pageToken };
      const { instances, nextPageToken } = await this.#ask(InventoryServiceClient, "listInstances", request, options);
      found.push(...instances.map((instance) => valid(instanceFromProto(instance))));
      if (nextPageToken === "") return found;
      pageToken = nextPageToken;
    }
  }

  async removeInstance(name: string, options?: CallOptions): Promise<void> {
    const request = { name, requestedBy: this.#requestedBy };
    await removed(this.#change(InventoryServiceClient, "removeInstance", request, options), "UNKNOWN_INSTANCE");
  }

  async listGateways(options?: CallOptions): Promise<GatewayView[]> {
    const { gateways } = await this.#ask(InventoryServiceClient, "listGateways", {}, options);
    return gateways.map((gateway) => valid(gatewayFromProto(gateway)));
  }

  async removeGateway(name: string, options?: CallOptions): Promise<void> {
    const request = { name, requestedBy: this.#requestedBy };
    await removed(this.#change(InventoryServiceClient, "removeGateway", request, options), "UNKNOWN_GATEWAY");
  }

  /** Returns the nodes that were held back. */
  async beginAnew(options?: CallOptions): Promise<readonly string[]> {
    const { nodes } = await this.#once(
      InventoryServiceClient,
      "beginAnew",
      { requestedBy: this.#requestedBy },
      options,
    ).catch(throwFailedChange);
    return valid(decode(() => readList("nodes", nodes, nodesMax, (name, field) => readName(field, name))));
  }

  /** Yields pages as they arrive. */
  async *listFlows(filter: FlowFilter, options?: CallOptions): AsyncGenerator<Flow[], void, undefined> {
    const { address, owner, peer, limit } = filter;
    const request = { address, owner: owner ?? "", peer: peer ?? "", limit: limit ?? 0, atLeast: [], of: undefined };
    const bounds = { signal: this.#bounded(options), resumable: false };
    for await (const page of this.#failover.stream(TrackerServiceClient, "listFlows", request, bounds))
      yield page.flows.map((flow) => valid(decode(() => readFlow("flow", flow))));
  }

  async listMembers(options?: CallOptions): Promise<MemberView[]> {
    const { members } = await this.#ask(ClusterServiceClient, "listMembers", {}, options);
    return members.map((member) => valid(memberFromProto(member)));
  }

  async listShards(options?: CallOptions): Promise<readonly ShardView[]> {
    return (await this.shards(options)).shards;
  }

  /** All shards, and the addresses whose flows lie in several of them. */
  async shards(options?: CallOptions): Promise<ShardsView> {
    const { shards, addresses } = await this.#ask(ClusterServiceClient, "listShards", {}, options);
    return {
      shards: shards.map((shard) => valid(shardFromProto(shard))),
      addresses: addresses.map((address) => valid(addressShardsFromProto(address))),
    };
  }

  /** Returns the epoch in which the address has this number of buckets, and its layout. */
  async setBuckets(address: string, buckets: number, options?: CallOptions): Promise<BucketsSet> {
    const request = { address, buckets, requestedBy: this.#requestedBy };
    const { epoch, layout } = await this.#once(ClusterServiceClient, "setBuckets", request, options);
    return { epoch, layout: valid(decode(() => readLayout("layout", readPresent("layout", layout)))) };
  }

  /** Returns the epoch in which `to` is the shard's primary. */
  async moveShard(shard: number, to: string, options?: CallOptions): Promise<bigint> {
    const request = { shard, to, unpin: false, requestedBy: this.#requestedBy };
    return (await this.#once(ClusterServiceClient, "moveShard", request, options)).epoch;
  }

  /** Returns the epoch from which coordinators may move the shard again. */
  async unpinShard(shard: number, options?: CallOptions): Promise<bigint> {
    const request = { shard, to: "", unpin: true, requestedBy: this.#requestedBy };
    return (await this.#once(ClusterServiceClient, "moveShard", request, options)).epoch;
  }

  async #order(order: EndingOrder, id: string, options: CallOptions | undefined): Promise<Remap> {
    const request = { id, requestedBy: this.#requestedBy };
    try {
      return valid(remapFromProto(await this.#change(RemapServiceClient, `${order}Remap`, request, options)));
    } catch (error) {
      if (!isRefusedRepeat(error, "WRONG_PHASE")) throw error;
      const effect = await this.#effectOf(order, id, options).catch(throwInDoubt);
      if (effect === undefined) throw error;
      return effect;
    }
  }

  /** The remap with which an earlier attempt of this order was answered; undefined if none had an effect. */
  async #effectOf(order: EndingOrder, id: string, options: CallOptions | undefined): Promise<Remap | undefined> {
    const remap = await this.getRemap(id, options);
    if (showsEffect(order, remap)) return remap;
    return order === "abort" ? remapBack(remap, await this.listRemaps({ address: remap.address }, options)) : undefined;
  }

  #messageOf({ address, target, policy }: RemapRequest) {
    return { address, target, policy: policyRequestToProto(policy ?? {}) };
  }

  #bounded({ signal, timeoutMs }: CallOptions = {}): AbortSignal {
    if (signal === undefined && timeoutMs === undefined) return this.#signal;
    const timeout = timeoutMs === undefined ? [] : [systemClock.timeout(timeoutMs)];
    return AbortSignal.any([this.#signal, ...(signal === undefined ? [] : [signal]), ...timeout]);
  }

  /** For calls that can safely be repeated. */
  #ask<C extends Client, Name extends UnaryMethodName<C>>(
    Constructor: ClientConstructor<C>,
    method: Name,
    request: UnaryTypes<C[Name]>[0],
    options: CallOptions | undefined,
  ): Promise<UnaryTypes<C[Name]>[1]> {
    return this.#failover.call(Constructor, method, request, { signal: this.#bounded(options), repeatable: true });
  }

  /** For changes that are repeated until a leader confirms or refuses them. If none does, the error says that the outcome is unknown. */
  async #change<C extends Client, Name extends UnaryMethodName<C>>(
    Constructor: ClientConstructor<C>,
    method: Name,
    request: UnaryTypes<C[Name]>[0],
    options: CallOptions | undefined,
  ): Promise<UnaryTypes<C[Name]>[1]> {
    const terms = { signal: this.#bounded(options), repeatable: true, persistent: true };
    return await this.#failover.call(Constructor, method, request, terms).catch(throwFailedChange);
  }

  /**
   * For calls that are not repeated after a lost connection: if the first call succeeded, the second would be refused.
   */
  #once<C extends Client, Name extends UnaryMethodName<C>>(
    Constructor: ClientConstructor<C>,
    method: Name,
    request: UnaryTypes<C[Name]>[0],
    options: CallOptions | undefined,
  ): Promise<UnaryTypes<C[Name]>[1]> {
    return this.#failover.call(Constructor, method, request, { signal: this.#bounded(options), repeatable: false });
  }
}

/** Throws the error of a change. It says that the outcome is unknown if the change was neither confirmed nor refused. */
function throwFailedChange(error: unknown): never {
  if (error instanceof CallFailed && error.inDoubt && (error.unreachable || error.code === "STORE_UNAVAILABLE"))
    throwInDoubt(error);
  throw error;
}

/** Throws the error of a call that leaves the outcome of a change unknown. */
function throwInDoubt(error: unknown): never {
  throw error instanceof CallFailed
    ? new CallFailed(withUnknownOutcome(error.received), error.unreachable, true)
    : error;
}

/** Whether the call was refused with this code after an attempt that may have been executed. */
function isRefusedRepeat(error: unknown, code: ErrorCode): boolean {
  return error instanceof CallFailed && error.inDoubt && error.code === code;
}

/** `gone`: the code with which the repetition of a successful removal is refused. */
async function removed(removal: Promise<unknown>, gone: ErrorCode): Promise<void> {
  try {
    await removal;
  } catch (error) {
    if (!isRefusedRepeat(error, gone)) throw error;
  }
}

/** `understood`: the policy in the coordinator's answer. */
function expectKnownOptions(requested: Partial<RemapPolicy> | undefined, understood: RemapPolicy): void {
  const lacking = optionsToConfirm(requested ?? {}).filter((name) => understood[name] === undefined);
  if (lacking.length === 0) return;
  const message = `the leading coordinator's version does not support the option ${lacking.join(" or ")}: upgrade it`;
  throw new CallFailed({ code: "UNSUPPORTED", message, grpcCode: status.UNIMPLEMENTED, details: {}, stated: false });
}

export function defaultRequester(): string {
  const user = process.env["SUDO_USER"] ?? process.env["USER"] ?? `uid ${process.getuid?.() ?? "unknown"}`;
  return `${user}@${hostname()}`;
}

/** An invalid answer is a bug of the coordinator, or comes from another version. */
function valid<T>(decoded: Result<T, string>): T {
  if (decoded.ok) return decoded.value;
  throw new Error(
    `the coordinator's answer is not valid: ${decoded.error}; check that both sides run the same version`,
  );
}
