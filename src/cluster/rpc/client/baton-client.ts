/**
 * Client of the coordinators' services: what the package exports as `baton/client`, and what the command line uses. Every
 * call finds the leader by itself, and every answer is validated.
 */

import { randomUUID } from "node:crypto";
import { hostname, userInfo } from "node:os";
import type { ClusterChange } from "../../../core/api/cluster-change.ts";
import { gatewaysEdge } from "../../../core/api/edge.ts";
import type {
  DrainRequest,
  DrainUndo,
  EvacuateRequest,
  Evacuation,
  EvacuationFilter,
  EvacuationPlan,
  EvacuationRequest,
  UndoDrainRequest,
} from "../../../core/api/evacuation.ts";
import { hasReached, type RemapGoal } from "../../../core/api/goal.ts";
import type { DrainHostRequest, HostReport, ResumeHostRequest } from "../../../core/api/maintenance.ts";
import { type EndingOrder, remapBack, showsEffect } from "../../../core/api/order-effect.ts";
import type { IgnoreWord } from "../../../core/api/overrides.ts";
import type { Ownership } from "../../../core/api/owner.ts";
import { optionsToConfirm } from "../../../core/api/policy.ts";
import type { Remap, RemapPreview } from "../../../core/api/remap.ts";
import type {
  AddressUpdate,
  CreateRemapRequest,
  CreateRemapsRequest,
  FlowFilter,
  FlowSelection,
  RemapFilter,
  RemapRequest,
} from "../../../core/api/requests.ts";
import type { ControlStatus } from "../../../core/api/status.ts";
import type {
  AddressView,
  BucketsSet,
  FloatingAddressView,
  GatewayView,
  InstanceView,
  MemberView,
  ShardsView,
  ShardView,
} from "../../../core/api/views.ts";
import { parseIpAddress, sortedIpAddresses } from "../../../core/flow/address.ts";
import type { Flow } from "../../../core/flow/flow.ts";
import type { PortRange, PortWord } from "../../../core/flow/port-range.ts";
import { systemClock } from "../../../runtime/clock.ts";
import { findIdentityFile, isServerList, namedEndpoints, type ServerList } from "../../../runtime/discovery.ts";
import { Identity } from "../../authority/identity.ts";
import { ClusterServiceClient } from "../../gen/baton/v1/cluster.ts";
import { EvacuationServiceClient } from "../../gen/baton/v1/evacuation.ts";
import { InventoryServiceClient } from "../../gen/baton/v1/inventory.ts";
import { RemapServiceClient } from "../../gen/baton/v1/remap.ts";
import { TrackerServiceClient } from "../../gen/baton/v1/tracker.ts";
import { drainToProto, evacuationFromProto, planFromProto, queryToProto } from "../codec/evacuation-codec.ts";
import { decode, readList, readName, readPresent } from "../codec/fields.ts";
import {
  addressFromProto,
  floatingFromProto,
  gatewayFromProto,
  instanceFromProto,
  updateToProto,
} from "../codec/inventory-codec.ts";
import { policyRequestToProto } from "../codec/policy-codec.ts";
import { previewFromProto, remapFromProto } from "../codec/remap-codec.ts";
import { undoFromProto } from "../codec/undo-codec.ts";
import { foundCoordinators } from "../found-cluster.ts";
import { knownEndpoints } from "../known-endpoints.ts";
import { nodesMax, remapsPerPageMax } from "../limits.ts";
import * as requests from "../options/requests.ts";
import * as values from "../options/values.ts";
import type { TlsOptions } from "./client.ts";
import type { ConnectionEnds } from "./connection-ends.ts";
import { CallFailed, Failover } from "./failover.ts";
import { afterChange } from "./in-doubt.ts";
import {
  type CallOptions,
  callOptions,
  expectKnownOptions,
  isRefusedRepeat,
  isUnknownCall,
  LeaderCalls,
  type ListOptions,
  lackOfOption,
  readArgument,
  refused,
  removed,
  throwFailedChange,
  throwInDoubt,
  valid,
} from "./leader-calls.ts";
import type { OwnerClient, OwnerOptions } from "./owner-client.ts";
import { PersonEndpoints } from "./person-endpoints.ts";
import type { FlowCounts } from "./tracker-queries.ts";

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

const clientOptions = values.fields<ClientOptions>({
  requestedBy: values.text,
  endpointTimeoutMs: values.timeLimit,
  signal: values.signal,
  onWaiting: values.callback,
  // Node.js checks the certificates. `true` has none, and so asks for the defaults.
  tls: values.optional((_field, value): TlsOptions => Object(value)),
  identity: values.text,
});

/** A week is as good as no limit. A gRPC server ends a call at once if its deadline is about 25 days away or more. */
const endpointTimeoutMaxMs = 7 * 24 * 3_600_000;

/** Addresses or instances that one call asks for. */
const itemsPerPage = 1_000;

export interface EdgeOptions {
  /** What brings the packets of the address: `gateways` (default), `lan`, `routed`, or the name of a driver. */
  readonly edge?: string;
  /** The network checks source addresses, so every channel must be a tunnel. */
  readonly tunnel?: boolean;
}

const edgeOptions = callOptions<EdgeOptions>({ edge: values.text, tunnel: values.flag });
const abortOptions = callOptions<{ readonly cut?: boolean }>({ cut: values.flag });
const shareOptions = callOptions<{ readonly rampMs?: number }>({ rampMs: values.duration });
const listOptions = callOptions<Omit<ListOptions, keyof CallOptions>>({ onBehind: values.callback });

/** As in the command, `ignorePorts` may also have the words "all", "tcp" and "udp". */
type WithPortWords<Request> = Omit<Request, "ignorePorts"> & {
  readonly ignorePorts?: readonly (PortRange | PortWord)[];
};

/** `ignore` takes what `--ignore` takes. */
type WithIgnoreWords<Request> = Omit<WithPortWords<Request>, "ignore"> & { readonly ignore?: readonly IgnoreWord[] };

/**
 * A connection to a baton cluster. Methods have the names of the gRPC calls. They throw {@link CallFailed} if the cluster
 * refuses a call or can't be reached.
 *
 * Release it with `using` or `close()`; until then its connections keep the process alive.
 */
export class BatonClient implements Disposable {
  readonly #calls: LeaderCalls;
  readonly #requestedBy: string;
  readonly #learning: PersonEndpoints | undefined;
  /** Most commands look up no owner, and start sooner without this code. */
  #owners: Promise<OwnerClient> | undefined;
  #isClosed = false;

  /**
   * Finds the coordinators and the identity as the command line does: in BATON_ENDPOINT and BATON_IDENTITY, in
   * ~/.config/baton/identity.json, or at the socket of a control host.
   */
  constructor(options?: ClientOptions);
  /**
   * `endpoints`: coordinators as "host:port" or "unix:PATH", as a list or separated by commas. One is enough. With the option
   * `identity` the list may be empty: the client also uses the coordinators that the identity names, and keeps them current.
   */
  constructor(endpoints: ServerList | undefined, options?: ClientOptions);
  constructor(first?: ServerList | ClientOptions, second: ClientOptions = {}) {
    const { env } = process;
    const isNamed = isServerList(first);
    const options = readArgument(clientOptions, isNamed ? second : first || second);
    const file = options.identity ?? (isNamed || options.tls ? undefined : findIdentityFile(env));
    const named = isNamed ? namedEndpoints(env, first) : foundCoordinators(env, file);
    const identity = file === undefined ? undefined : Identity.follow(file);
    // Who names only Unix sockets may be outside the cluster's network.
    const learner = named.length > 0 && named.every((one) => one.startsWith("unix:")) ? undefined : identity;
    const all = (): string[] => [
      ...new Set([...named, ...(learner ? knownEndpoints(learner).all("coordinators") : [])]),
    ];
    this.#learning = learner && new PersonEndpoints(learner, all);
    const failover = new Failover(all, {
      ...(options.endpointTimeoutMs !== undefined && {
        timeoutMs: Math.min(options.endpointTimeoutMs, endpointTimeoutMaxMs),
      }),
      ...(options.onWaiting !== undefined && { onWaiting: options.onWaiting }),
      onCall: () => void this.#learning?.begin(),
      security: identity ?? options.tls,
    });
    this.#requestedBy = options.requestedBy ?? defaultRequester();
    this.#calls = new LeaderCalls(failover, options.signal ?? new AbortController().signal);
  }

  /** Closes all connections. Calls that are in progress fail. */
  close(): void {
    this.#learning?.[Symbol.dispose]();
    this.#isClosed = true;
    this.#calls[Symbol.dispose]();
  }

  [Symbol.dispose](): void {
    this.close();
  }

  async createRemap(given: CreateRemapRequest, options?: CallOptions): Promise<Remap> {
    const request = readArgument(requests.createRemapRequest, given);
    if (optionsToConfirm(request.policy ?? {}).length > 0) await this.#preview(request, options);
    const message = { ...this.#messageOf(request), ...this.#originOf(request) };
    return valid(remapFromProto(await this.#calls.change(RemapServiceClient, "createRemap", message, options)));
  }

  /** Starts all remaps or none. If one is refused, `received.details.address` of the error names it. */
  async createRemaps(given: CreateRemapsRequest, options?: CallOptions): Promise<Remap[]> {
    const request = readArgument(requests.createRemapsRequest, given);
    for (const one of request.remaps)
      if (optionsToConfirm(one.policy ?? {}).length > 0) await this.#preview(one, options);
    const message = { remaps: request.remaps.map((one) => this.#messageOf(one)), ...this.#originOf(request) };
    const { remaps } = await this.#calls.change(RemapServiceClient, "createRemaps", message, options);
    return remaps.map((remap) => valid(remapFromProto(remap)));
  }

  /** Returns what a remap would do, and changes nothing. */
  async previewRemap(request: RemapRequest, options?: CallOptions): Promise<RemapPreview> {
    return await this.#preview(readArgument(requests.remapRequest, request), options);
  }

  async #preview(request: RemapRequest, options: CallOptions | undefined): Promise<RemapPreview> {
    const answer = await this.#calls.ask(RemapServiceClient, "previewRemap", this.#messageOf(request), options);
    const preview = valid(previewFromProto(answer));
    expectKnownOptions(request.policy, preview.policy);
    return preview;
  }

  async getRemap(id: string, options?: CallOptions): Promise<Remap> {
    return valid(remapFromProto(await this.#calls.ask(RemapServiceClient, "getRemap", readNames({ id }), options)));
  }

  /** Newest first: the newest 1,000, or as many as `limit` says. */
  async listRemaps(filter: RemapFilter = {}, options?: CallOptions): Promise<Remap[]> {
    const { address = "", openOnly = false, limit = remapsPerPageMax } = readArgument(requests.remapFilter, filter);
    const found: Remap[] = [];
    for (let pageToken = ""; ;) {
      // Without a page size, the leader answers with the newest remaps and does not read the history.
      const pageSize = limit <= remapsPerPageMax ? 0 : Math.min(remapsPerPageMax, limit - found.length);
      const request = { address, openOnly, pageSize, pageToken };
      const { remaps, nextPageToken } = await this.#calls.ask(RemapServiceClient, "listRemaps", request, options);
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
    const bounds = { ...options, resumable: true };
    for await (const remap of this.#calls.stream(RemapServiceClient, "watchRemap", readNames({ id }), bounds))
      yield valid(remapFromProto(remap));
  }

  /**
   * Resolves once the remap drains, or has ended. Then new connections go to the target (`draining`), or the source is free
   * (`completed`). An aborted remap resolves too: check `phase`, `outcome` and `returned`.
   */
  async waitForRemap(id: string, goal: RemapGoal = "completed", options?: CallOptions): Promise<Remap> {
    const wanted = readArgument(requests.goal, goal, "goal") ?? "completed";
    for await (const remap of this.watchRemap(id, options)) if (hasReached(remap, wanted)) return remap;
    throw new Error(`the coordinator ended the watch of remap ${id} before the remap had ended; get it again`);
  }

  /** `cut`: the remap back to the source resets the target's connections instead of following them. */
  async abortRemap(id: string, options: CallOptions & { readonly cut?: boolean } = {}): Promise<Remap> {
    const { cut } = abortOptions(options);
    return await this.#order("abort", id, options, cut === true ? "abortAndCutRemap" : "abortRemap");
  }

  /** Resets the source's connections of a client (an address or a prefix), of some ports, or both. The drain continues. */
  async cutConnections(id: string, selection: FlowSelection, options?: CallOptions): Promise<Remap> {
    const { client = "", ports = [] } = readArgument(requests.flowSelection, selection);
    const request = { ...readNames({ id }), client, ports: [...ports], requestedBy: this.#requestedBy };
    return valid(remapFromProto(await this.#calls.change(RemapServiceClient, "cutConnections", request, options)));
  }

  /** Gives the target this share of new connections: at once, or step by step over `rampMs`. */
  async setShare(
    id: string,
    percent: number,
    options: CallOptions & { readonly rampMs?: number } = {},
  ): Promise<Remap> {
    const share = decode(() => values.required(values.count)("percent", percent));
    if (!share.ok || share.value > 100)
      throw new RangeError(`a share must be a whole number from 0 to 100, not ${percent}`);
    const rampMs = BigInt(shareOptions(options).rampMs ?? 0);
    const request = { ...readNames({ id }), percent: share.value, rampMs, requestedBy: this.#requestedBy };
    return valid(remapFromProto(await this.#calls.change(RemapServiceClient, "setShare", request, options)));
  }

  async cutRemap(id: string, options?: CallOptions): Promise<Remap> {
    return await this.#order("cut", id, options);
  }

  async releaseRemap(id: string, options?: CallOptions): Promise<Remap> {
    return await this.#order("release", id, options);
  }

  /** `deadlineMs`: milliseconds from now. Without it, the deadline is removed. */
  async setDeadline(id: string, deadlineMs?: number, options?: CallOptions): Promise<Remap> {
    const ms = readArgument(values.duration, deadlineMs, "deadlineMs");
    const deadline = ms === undefined ? undefined : BigInt(ms);
    const request = { ...readNames({ id }), deadlineMs: deadline, requestedBy: this.#requestedBy };
    return valid(remapFromProto(await this.#calls.change(RemapServiceClient, "setDeadline", request, options)));
  }

  /** Returns which instance would get which address, and changes nothing. */
  async planEvacuation(request: EvacuationRequest, options?: CallOptions): Promise<EvacuationPlan> {
    return await this.#plan(readArgument(requests.evacuationRequest, request), options);
  }

  async #plan(request: EvacuationRequest, options: CallOptions | undefined): Promise<EvacuationPlan> {
    const query = queryToProto(request);
    const answer = await this.#calls.ask(EvacuationServiceClient, "planEvacuation", query, options);
    const plan = valid(planFromProto(answer));
    expectKnownOptions(request.policy, plan.policy);
    if (request.undo === true && plan.undo !== true) throw lackOfOption("undo");
    return plan;
  }

  /** Resolves once the evacuation is stored. The coordinators then start its remaps, with or without this client. */
  async evacuate(given: EvacuateRequest, options?: CallOptions): Promise<Evacuation> {
    const request = readArgument(requests.evacuateRequest, given);
    if (request.undo === true || optionsToConfirm(request.policy ?? {}).length > 0) await this.#plan(request, options);
    const { parallel = 0, confirmed = [] } = request;
    const message = {
      ...queryToProto(request),
      parallel,
      confirmed: [...confirmed],
      ...this.#originOf(request),
    };
    return valid(evacuationFromProto(await this.#calls.change(EvacuationServiceClient, "evacuate", message, options)));
  }

  /** For an agent whose host shuts down. A call with the same key returns the evacuation's present state. */
  async evacuateSelf(request: requests.OwnEvacuationRequest, options?: CallOptions): Promise<Evacuation> {
    const message = { ...readArgument(requests.ownEvacuationRequest, request), requestedBy: this.#requestedBy };
    return valid(
      evacuationFromProto(await this.#calls.change(EvacuationServiceClient, "evacuateSelf", message, options)),
    );
  }

  /** Does what `baton drain` does. Resolves when the instance's host may be switched off. */
  async drainHost(given: WithIgnoreWords<DrainHostRequest>, options?: CallOptions): Promise<HostReport> {
    const request = readArgument((await import("../options/host-request.ts")).hostRequest, given);
    const { drainHost } = await import("./maintenance/host-drain.ts");
    const { withUnusedOptions } = await import("../../../core/api/unused-options.ts");
    const report = await drainHost({ calls: this, clock: systemClock, signal: this.#calls.bounded(options) }, request);
    return withUnusedOptions(request, report);
  }

  /** Does what `baton resume` does. Resolves when the instance is in service. */
  async resumeHost(given: WithIgnoreWords<ResumeHostRequest>, options?: CallOptions): Promise<HostReport> {
    const request = readArgument((await import("../options/host-request.ts")).hostRequest, given);
    const { resumeHost } = await import("./maintenance/host-resume.ts");
    return await resumeHost({ calls: this, clock: systemClock, signal: this.#calls.bounded(options) }, request);
  }

  /** What one coordinator sees of the control plane. */
  async getStatus(options?: CallOptions): Promise<ControlStatus> {
    return await (await import("./status-client.ts")).getStatus(this.#calls, options);
  }

  /** Returns the moves of {@link drain}, or throws its refusal, and changes nothing. */
  async planDrain(request: WithPortWords<DrainRequest>, options?: CallOptions): Promise<EvacuationPlan> {
    const query = drainToProto(readArgument(requests.drainQuery, request));
    return valid(planFromProto(await this.#calls.ask(EvacuationServiceClient, "planDrain", query, options)));
  }

  /** Cordons and evacuates the instance, unless a target lacks a server. Resolves once the evacuation is stored. */
  async drain(given: WithPortWords<DrainRequest>, options?: CallOptions): Promise<Evacuation> {
    const request = readArgument(requests.drainRequest, given);
    const message = { ...drainToProto(request), ...this.#originOf(request) };
    return valid(evacuationFromProto(await this.#calls.change(EvacuationServiceClient, "drain", message, options)));
  }

  /** Takes back what {@link drain} has started. Resolves once the evacuation that moves the addresses back is stored. */
  async undoDrain(given: UndoDrainRequest, options?: CallOptions): Promise<DrainUndo> {
    const request = readArgument(requests.undoDrainRequest, given);
    const { source, id, failing = [] } = request;
    const message = { source, id, failing: [...failing], ...this.#originOf(request) };
    return valid(undoFromProto(await this.#calls.change(EvacuationServiceClient, "undoDrain", message, options)));
  }

  async getEvacuation(id: string, options?: CallOptions): Promise<Evacuation> {
    return valid(
      evacuationFromProto(await this.#calls.ask(EvacuationServiceClient, "getEvacuation", readNames({ id }), options)),
    );
  }

  /** Newest first. */
  async listEvacuations(filter: EvacuationFilter = {}, options?: CallOptions): Promise<Evacuation[]> {
    const { openOnly = false } = readArgument(requests.evacuationFilter, filter);
    const { evacuations } = await this.#calls.ask(EvacuationServiceClient, "listEvacuations", { openOnly }, options);
    return evacuations.map((evacuation) => valid(evacuationFromProto(evacuation)));
  }

  /** Like {@link watchRemap}. */
  async *watchEvacuation(id: string, options?: CallOptions): AsyncGenerator<Evacuation, void, undefined> {
    const bounds = { ...options, resumable: true };
    for await (const message of this.#calls.stream(
      EvacuationServiceClient,
      "watchEvacuation",
      readNames({ id }),
      bounds,
    ))
      yield valid(evacuationFromProto(message));
  }

  /** No further remap starts. Those that have started continue. */
  async stopEvacuation(id: string, options?: CallOptions): Promise<Evacuation> {
    const request = { ...readNames({ id }), requestedBy: this.#requestedBy };
    const answer = await this.#calls.change(EvacuationServiceClient, "stopEvacuation", request, options);
    return valid(evacuationFromProto(answer));
  }

  /** In the order of their numbers. `instance`: only addresses of this instance. */
  async listAddresses(filter: { readonly instance?: string } = {}, options?: CallOptions): Promise<AddressView[]> {
    const { instance = "" } = readArgument(requests.instanceFilter, filter);
    const found: AddressView[] = [];
    for (let pageToken = ""; ;) {
      const request = { instance, pageSize: itemsPerPage, pageToken };
      const { addresses, nextPageToken } = await this.#calls.ask(
        InventoryServiceClient,
        "listAddresses",
        request,
        options,
      );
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
    options: CallOptions & EdgeOptions = {},
  ): Promise<AddressView> {
    const { edge = gatewaysEdge, tunnel = false } = edgeOptions(options);
    const place = {
      ...readNames({ address, instance }),
      privateAddress: readArgument(values.text, privateAddress, "privateAddress") ?? "",
    };
    const request = { ...place, edge, tunnel, requestedBy: this.#requestedBy };
    try {
      const added = valid(
        addressFromProto(await this.#calls.change(InventoryServiceClient, "addAddress", request, options)),
      );
      if (edge === gatewaysEdge || added.edge !== undefined) return added;
      // A coordinator of an earlier version has ignored the edge.
      await afterChange(() => this.removeAddress(address, options));
      throw lackOfOption("edge");
    } catch (error) {
      if (!isRefusedRepeat(error, "ADDRESS_EXISTS")) throw error;
      const held = await this.listAddresses({ instance }, options).catch(throwInDoubt);
      const added = held.find((view) => view.address === parseIpAddress(place.address));
      if (added === undefined || (place.privateAddress && added.private !== parseIpAddress(place.privateAddress)))
        throw error;
      return added;
    }
  }

  /** Changes the group, the standbys or the checks. An absent field stays as it is, and an empty one is removed. */
  async updateAddress(address: string, update: AddressUpdate, options?: CallOptions): Promise<AddressView> {
    const fields = updateToProto(readArgument(requests.addressUpdate, update));
    const request = { ...readNames({ address }), ...fields, requestedBy: this.#requestedBy };
    const answer = await this.#calls.change(InventoryServiceClient, "updateAddress", request, options);
    if (fields.standbyPrefix && answer.standbyPrefix === "")
      throw refused(
        "UNSUPPORTED",
        "the leading coordinator's version has ignored the standby prefix: upgrade all coordinators",
      );
    return valid(addressFromProto(answer));
  }

  async removeAddress(address: string, options?: CallOptions): Promise<void> {
    const request = { ...readNames({ address }), requestedBy: this.#requestedBy };
    await removed(this.#calls.change(InventoryServiceClient, "removeAddress", request, options), "UNKNOWN_ADDRESS");
  }

  /**
   * Addresses that other software moves, in the order of their numbers. `instance`: only those that this instance may hold.
   * A coordinator of an earlier version knows none.
   */
  async listFloatingAddresses(
    filter: { readonly instance?: string } = {},
    options?: CallOptions,
  ): Promise<FloatingAddressView[]> {
    const { instance = "" } = readArgument(requests.instanceFilter, filter);
    try {
      const answer = await this.#calls.ask(InventoryServiceClient, "listFloatingAddresses", { instance }, options);
      return answer.addresses.map((address) => valid(floatingFromProto(address)));
    } catch (error) {
      if (isUnknownCall(error)) return [];
      throw error;
    }
  }

  async listInstances(options?: CallOptions): Promise<InstanceView[]> {
    const found: InstanceView[] = [];
    for (let pageToken = ""; ;) {
      const request = { pageSize: itemsPerPage, pageToken };
      const { instances, nextPageToken } = await this.#calls.ask(
        InventoryServiceClient,
        "listInstances",
        request,
        options,
      );
      found.push(...instances.map((instance) => valid(instanceFromProto(instance))));
      if (nextPageToken === "") return found;
      pageToken = nextPageToken;
    }
  }

  async removeInstance(name: string, options?: CallOptions): Promise<void> {
    const request = { ...readNames({ name }), requestedBy: this.#requestedBy };
    await removed(this.#calls.change(InventoryServiceClient, "removeInstance", request, options), "UNKNOWN_INSTANCE");
  }

  /** Keeps evacuations and failovers from choosing the instance. With `cordoned` false they may choose it again. */
  async cordonInstance(name: string, cordoned = true, options?: CallOptions): Promise<InstanceView> {
    const isCordoned = readArgument(values.required(values.flag), cordoned, "cordoned");
    const request = { ...readNames({ name }), cordoned: isCordoned, requestedBy: this.#requestedBy };
    return valid(
      instanceFromProto(await this.#calls.change(InventoryServiceClient, "cordonInstance", request, options)),
    );
  }

  async listGateways(options?: CallOptions): Promise<GatewayView[]> {
    const { gateways } = await this.#calls.ask(InventoryServiceClient, "listGateways", {}, options);
    return gateways.map((gateway) => valid(gatewayFromProto(gateway)));
  }

  async removeGateway(name: string, options?: CallOptions): Promise<void> {
    const request = { ...readNames({ name }), requestedBy: this.#requestedBy };
    await removed(this.#calls.change(InventoryServiceClient, "removeGateway", request, options), "UNKNOWN_GATEWAY");
  }

  /** Returns the nodes that were held back. */
  async beginAnew(options?: CallOptions): Promise<readonly string[]> {
    const { nodes } = await this.#calls
      .once(InventoryServiceClient, "beginAnew", { requestedBy: this.#requestedBy }, options)
      .catch(throwFailedChange);
    return valid(decode(() => readList("nodes", nodes, nodesMax, (name, field) => readName(field, name))));
  }

  /**
   * Which instance owns this connection now? Fails with `UNKNOWN_ADDRESS` if the cluster does not have the address. For many
   * connections, use `Promise.all`: the client sends them in batches.
   */
  async lookupOwner(connection: ConnectionEnds, options?: OwnerOptions): Promise<Ownership> {
    this.#owners ??= import("./owner-client.ts").then((it) => new it.OwnerClient(this.#calls, () => this.#isClosed));
    return await (await this.#owners).lookUp(connection, options);
  }

  /** Yields pages as they arrive. */
  async *listFlows(filter: FlowFilter, options?: ListOptions): AsyncGenerator<Flow[], void, undefined> {
    const { address, owner, peer, limit } = readArgument(requests.flowFilter, filter);
    const { onBehind } = listOptions(options);
    // Most commands list no flows, and start sooner without this code.
    const { readFlow } = await import("../codec/flow-codec.ts");
    const request = { address, owner: owner ?? "", peer: peer ?? "", limit: limit ?? 0, atLeast: [], of: undefined };
    const bounds = { ...options, resumable: false };
    for await (const page of this.#calls.stream(
      TrackerServiceClient,
      "listFlows",
      { ...request, notices: true },
      bounds,
    )) {
      if (page.behind !== undefined) onBehind?.(page.behind);
      if (page.flows.length > 0) yield page.flows.map((flow) => valid(decode(() => readFlow("flow", flow))));
    }
  }

  /** The numbers of flows by address and owner, of one address or of all. */
  async countFlows(address = "", options?: CallOptions): Promise<Pick<FlowCounts, "counts" | "complete">> {
    const only = readArgument(values.text, address, "address") ?? "";
    const request = { address: only, atLeast: [], shards: [], of: undefined, buckets: 0 };
    const answer = await this.#calls.ask(TrackerServiceClient, "countFlows", request, options);
    const { readCounts } = await import("./shard-client.ts");
    const { counts, complete } = valid(decode(() => readCounts(answer, new Set())));
    return { counts, complete };
  }

  /**
   * Yields each table of the cluster whole, and then its changes. An empty change says that the leader still answers. The
   * tables come whole again from a new leader, and if the caller reads too slowly. Fails with `UNSUPPORTED` if the leader's
   * version lacks the call.
   */
  async *watchCluster(options?: CallOptions): AsyncGenerator<ClusterChange, void, undefined> {
    // Most commands never watch, and start sooner without this code.
    const { watchCluster } = await import("./cluster-watch.ts");
    yield* watchCluster(this.#calls, options);
  }

  async listMembers(options?: CallOptions): Promise<MemberView[]> {
    const { members } = await this.#calls.ask(ClusterServiceClient, "listMembers", {}, options);
    const { memberFromProto } = await clusterCodec();
    return members.map((member) => valid(memberFromProto(member)));
  }

  async listShards(options?: CallOptions): Promise<readonly ShardView[]> {
    return (await this.shards(options)).shards;
  }

  /** All shards, and the addresses whose flows lie in several of them. */
  async shards(options?: CallOptions): Promise<ShardsView> {
    const { shards, addresses } = await this.#calls.ask(ClusterServiceClient, "listShards", {}, options);
    const { addressShardsFromProto, shardFromProto } = await clusterCodec();
    return {
      shards: shards.map((shard) => valid(shardFromProto(shard))),
      addresses: addresses.map((address) => valid(addressShardsFromProto(address))),
    };
  }

  /** Returns the epoch in which the address has this number of buckets, and its layout. */
  async setBuckets(address: string, buckets: number, options?: CallOptions): Promise<BucketsSet> {
    const { readLayout } = await import("../codec/layout-codec.ts");
    const request = {
      ...readNames({ address }),
      buckets: readCount("buckets", buckets),
      requestedBy: this.#requestedBy,
    };
    const { epoch, layout } = await this.#calls.once(ClusterServiceClient, "setBuckets", request, options);
    return valid(decode(() => ({ epoch, layout: readLayout("layout", readPresent("layout", layout)) })));
  }

  /** Returns the epoch in which `to` is the shard's primary. */
  async moveShard(shard: number, to: string, options?: CallOptions): Promise<bigint> {
    const request = {
      shard: readCount("shard", shard),
      ...readNames({ to }),
      unpin: false,
      requestedBy: this.#requestedBy,
    };
    return (await this.#calls.once(ClusterServiceClient, "moveShard", request, options)).epoch;
  }

  /** Returns the epoch from which coordinators may move the shard again. */
  async unpinShard(shard: number, options?: CallOptions): Promise<bigint> {
    const request = { shard: readCount("shard", shard), to: "", unpin: true, requestedBy: this.#requestedBy };
    return (await this.#calls.once(ClusterServiceClient, "moveShard", request, options)).epoch;
  }

  async #order(
    order: EndingOrder,
    id: string,
    options: CallOptions | undefined,
    call: `${EndingOrder | "abortAndCut"}Remap` = `${order}Remap`,
  ): Promise<Remap> {
    const request = { ...readNames({ id }), requestedBy: this.#requestedBy };
    try {
      return valid(remapFromProto(await this.#calls.change(RemapServiceClient, call, request, options)));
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

  #originOf({ idempotencyKey = randomUUID() }: { readonly idempotencyKey?: string }) {
    return { idempotencyKey, requestedBy: this.#requestedBy };
  }

  #messageOf({ address, target, policy }: RemapRequest) {
    return { address, target, policy: policyRequestToProto(policy ?? {}) };
  }
}

/** Reads arguments that are addresses, names or ids, by their names. */
function readNames<Name extends string>(given: Readonly<Record<Name, string>>): Record<Name, string> {
  const read = Object.entries(given).map(([name, value]) => [name, readArgument(requests.name, value, name)]);
  return Object.fromEntries(read);
}

function readCount(name: string, value: number): number {
  return readArgument(values.required(values.count), value, name);
}

/** Most commands read neither members nor shards, and start sooner without this code. */
function clusterCodec(): Promise<typeof import("../codec/cluster-codec.ts")> {
  return import("../codec/cluster-codec.ts");
}

export function defaultRequester(): string {
  const user = process.env["SUDO_USER"] ?? process.env["USER"] ?? accountName();
  return `${user}@${hostname()}`;
}

function accountName(): string {
  try {
    return userInfo().username;
  } catch {
    // A container may run with a user id that has no entry in /etc/passwd.
    return `uid ${process.getuid?.() ?? "unknown"}`;
  }
}
