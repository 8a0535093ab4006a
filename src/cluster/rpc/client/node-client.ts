/**
 * A node's end of NodeService.Connect: one stream to the leading coordinator, which is opened again whenever it ends.
 *
 * Owns only the connection. If the stream is lost, the node keeps its state, and its whole status is sent again on the
 * next stream. Of several states that wait to be applied, only the newest is delivered. Of several statuses within one
 * turn of the event loop, only the last is sent. An invalid state is answered with a fault until a valid one arrives.
 */

import { lookup } from "node:dns/promises";
import { isIP } from "node:net";
import { type ChannelInterface, type ClientDuplexStream, connectivityState } from "@grpc/grpc-js";
import type { Ownership } from "../../../core/api/owner.ts";
import type { Result } from "../../../core/api/result.ts";
import type { FlowKey } from "../../../core/flow/flow.ts";
import type { ReceiptBook, Receipts } from "../../../core/node/receipts.ts";
import type { WatchOrder } from "../../../core/node/state.ts";
import type { NodeFault, NodeHello, NodeKind, NodeStatus } from "../../../core/node/status.ts";
import { nodeFeatures } from "../../../core/node/status.ts";
import type { TestOutcome, TestQuery } from "../../../core/serving/test-connections.ts";
import { type EndpointList, parseEndpoint } from "../../../runtime/endpoint.ts";
import { sleep } from "../../../runtime/retry.ts";
import {
  type DesiredState as DesiredStateMessage,
  type Fence as FenceMessage,
  type GatewayChange as GatewayChangeMessage,
  type NodeDirective,
  type NodeReport,
  NodeServiceClient,
  type TryQuery,
} from "../../gen/baton/v1/node.ts";
import type { LookupOwnersRequest } from "../../gen/baton/v1/owner.ts";
import type { DesiredStateCodec, DesiredStateOf } from "../codec/desired-state.ts";
import { fromServiceError } from "../codec/errors.ts";
import { decode } from "../codec/fields.ts";
import { GatewayChangeReader } from "../codec/gateway-change-codec.ts";
import { fenceFromProto } from "../codec/node-codec.ts";
import { ownersToProto, readOwnerQuery } from "../codec/owner-codec.ts";
import { receiptsToProto, uncheckedReceipts } from "../codec/receipt-codec.ts";
import { helloToProto, statusToProto } from "../codec/report-codec.ts";
import { readTestQuery } from "../codec/test-connection-codec.ts";
import { watchFromProto } from "../codec/watch-order-codec.ts";
import { dial } from "./client.ts";
import { type ConnectionEnd, EndpointChoice } from "./endpoint-choice.ts";
import { SilenceWatch } from "./silence-watch.ts";

export interface NodeClientOptions<K extends NodeKind> {
  /** Endpoints of the coordinators, "host:port" or "unix:PATH". */
  readonly endpoints: EndpointList;
  readonly codec: DesiredStateCodec<K>;
  /** Called whenever a stream begins. Returns the node's current description. */
  readonly hello: () => NodeHello;
  /** Absent: the node keeps no receipts. */
  readonly receipts?: ReceiptBook;
  /** Called with each new order to watch hosts or checks. */
  readonly onWatch?: (order: WatchOrder) => void;
  /** Returns for each key whether this host has the connection. */
  readonly ownersOf?: (keys: readonly FlowKey[]) => readonly Ownership[];
  /** Returns an outcome for each request. */
  readonly testPorts?: (query: TestQuery) => Promise<TestOutcome[]>;
  /** Called when a leader accepts the node, or refuses it because another host has its name. */
  readonly onAdmission?: (isAdmitted: boolean) => void;
  /** Called for events of the connection, for the log. */
  readonly onEvent: (event: NodeClientEvent) => void;
  /** Returns a number from 0 to below 1. */
  readonly random?: () => number;
}

export type NodeClientEvent =
  | { readonly kind: "connected"; readonly endpoint: string }
  | { readonly kind: "not-leader"; readonly endpoint: string; readonly leader: string | undefined }
  | { readonly kind: "lost"; readonly endpoint: string; readonly message: string }
  | { readonly kind: "unreadable-state"; readonly endpoint: string; readonly message: string };

class ConnectTimeout extends Error {}
class Silence extends Error {}

interface SessionEnd {
  readonly end: ConnectionEnd;
  /** What the coordinator has told; 0: nothing. */
  readonly reconnectWithinMs: number;
}

type Stream = ClientDuplexStream<NodeReport, NodeDirective>;

/** The leader evaluates all remaps of a node for each status. So a node with many links pauses between two, unless it has applied a state. */
const pauseMsPerLink = 1;
const pauseMinMs = 8;
const pauseMaxMs = 250;

export class NodeClient<K extends NodeKind> implements AsyncDisposable {
  readonly #options: NodeClientOptions<K>;
  readonly #choice: EndpointChoice;
  readonly #end = new AbortController();
  readonly #running: Promise<void>;
  #stream: Stream | undefined;
  #endpoint: string | undefined;
  /** The stream has no room. The newest status is sent when it has room again. */
  #congested = false;
  #flushing = false;
  #flushTimer: NodeJS.Timeout | undefined;
  #flushedMs = Number.NEGATIVE_INFINITY;
  /** Receipts that the coordinator has asked for, and for which the stream had no room yet. */
  #showing: Iterator<Receipts> | undefined;
  #status: NodeStatus | undefined;
  #unreadable: NodeFault | undefined;
  #waiting: DesiredStateOf<K> | undefined;
  #wake: (() => void) | undefined;

  /** Starts to connect immediately. */
  constructor(options: NodeClientOptions<K>) {
    this.#options = options;
    this.#choice = new EndpointChoice(options.endpoints, options.random ?? Math.random);
    this.#running = this.#run(this.#end.signal);
  }

  /** Endpoint of the coordinator that has accepted the node; undefined if none has. */
  get endpoint(): string | undefined {
    return this.#endpoint;
  }

  /**
   * Sets the node's complete status. It is sent at the end of this turn of the event loop, and again after every
   * reconnect.
   */
  report(status: NodeStatus): void {
    const hasApplied = status.applied?.generation !== this.#status?.applied?.generation;
    this.#status = status;
    this.#scheduleFlush(hasApplied);
  }

  /**
   * The states to apply, in order. While one is being applied, newer ones replace each other. Only one consumer is
   * allowed.
   */
  async *states(signal: AbortSignal): AsyncGenerator<DesiredStateOf<K>, void, undefined> {
    for (;;) {
      signal.throwIfAborted();
      const next = this.#waiting;
      if (next === undefined) {
        await this.#arrival(signal);
        continue;
      }
      this.#waiting = undefined;
      yield next;
    }
  }

  /** Ends the stream. The coordinator learns that the node has disconnected, and the node keeps its state. */
  async [Symbol.asyncDispose](): Promise<void> {
    this.#end.abort();
    await this.#running;
  }

  async #run(signal: AbortSignal): Promise<void> {
    let next = this.#choice.first();
    while (!signal.aborted) {
      try {
        await sleep(next.waitMs, signal);
      } catch {
        return;
      }
      const { end, reconnectWithinMs } = await this.#session(next.endpoint, signal);
      next = this.#choice.after(end, reconnectWithinMs);
    }
  }

  async #session(endpoint: string, signal: AbortSignal): Promise<SessionEnd> {
    const client = dial(NodeServiceClient, endpoint);
    try {
      const failure = await connected(client, this.#choice.connectTimeoutMs, signal);
      if (failure === undefined) return await this.#converse(client.connect(), endpoint, signal);
      const lost = this.#lost(endpoint, await explain(failure, endpoint), false);
      return { end: failure instanceof ConnectTimeout ? { kind: "timeout" } : lost, reconnectWithinMs: 0 };
    } finally {
      client.close();
    }
  }

  async #converse(stream: Stream, endpoint: string, signal: AbortSignal): Promise<SessionEnd> {
    const cancel = (): void => stream.cancel();
    signal.addEventListener("abort", cancel, { once: true });
    if (signal.aborted) cancel();
    const { promise: ended, resolve } = Promise.withResolvers<unknown>();
    let served = false;
    const changes = new GatewayChangeReader();
    using silence = new SilenceWatch((ms) => resolve(new Silence(`the coordinator was not heard for ${ms} ms`)));
    stream.on("data", ({ directive }) => {
      if (!served) this.#options.onAdmission?.(true);
      served = true;
      silence.heard();
      if (this.#stream !== stream || directive === undefined) return;
      if (directive.$case === "pace") silence.pace = directive.value;
      else if (directive.$case === "watch") this.#watch(watchFromProto(directive.value), endpoint);
      else if (directive.$case === "receipts") this.#options.receipts?.add(uncheckedReceipts(directive.value));
      else if (directive.$case === "showReceipts") this.#show(this.#options.receipts?.parts());
      else if (directive.$case === "ownerQuery") this.#answer(directive.value, stream);
      else if (directive.$case === "tryQuery") void this.#testPorts(directive.value, stream);
      else if (directive.$case === "state") this.#receive(directive.value, endpoint, changes);
      else if (!this.#change(directive.value, endpoint, changes)) {
        // Only a new stream brings the whole state again.
        served = false;
        resolve(new Error("a change of the state can't be applied"));
      }
    });
    stream.on("drain", () => {
      this.#congested = false;
      this.#flush();
      this.#show(this.#showing);
    });
    stream.once("error", resolve);
    stream.once("end", () => resolve(undefined));

    stream.once("metadata", () => {
      if (this.#stream !== stream) return;
      this.#endpoint = endpoint;
      this.#options.onEvent({ kind: "connected", endpoint });
    });

    this.#stream = stream;
    this.#congested = !stream.write({ report: { $case: "hello", value: helloToProto(this.#hello()) } });
    this.#flush();
    const error = await ended;
    this.#stream = undefined;
    this.#endpoint = undefined;
    this.#showing = undefined;
    signal.removeEventListener("abort", cancel);
    // An ended stream may still report an error; without a listener that would end the process.
    stream.on("error", () => undefined);
    stream.cancel();
    return { end: this.#whyEnded(error, endpoint, served), reconnectWithinMs: silence.pace.reconnectWithinMs };
  }

  #watch(order: Result<WatchOrder, string>, endpoint: string): void {
    if (order.ok) this.#options.onWatch?.(order.value);
    else this.#options.onEvent({ kind: "unreadable-state", endpoint, message: order.error });
  }

  #answer(request: LookupOwnersRequest, stream: Stream): void {
    const query = decode(() => readOwnerQuery(request));
    const answers = query.ok ? this.#options.ownersOf?.(query.value.keys) : undefined;
    this.#congested = !stream.write({ report: { $case: "owners", value: ownersToProto(answers ?? []) } });
  }

  async #testPorts(message: TryQuery, stream: Stream): Promise<void> {
    const query = decode(() => readTestQuery(message));
    const outcomes = (query.ok ? await this.#options.testPorts?.(query.value) : undefined) ?? [];
    if (this.#stream !== stream) return;
    this.#congested = !stream.write({ report: { $case: "tries", value: { id: message.id, outcomes } } });
  }

  #hello(): NodeHello {
    const receiptCover = this.#options.receipts?.watermark;
    const hello = { ...this.#options.hello(), features: nodeFeatures, ...(receiptCover && { receiptCover }) };
    return hello.kind === "gateway" ? { ...hello, takesChanges: true } : hello;
  }

  #show(parts: Iterator<Receipts> | undefined): void {
    this.#showing = parts;
    while (parts !== undefined && this.#stream !== undefined && !this.#congested) {
      const part = parts.next();
      if (part.done === true) return;
      this.#congested = !this.#stream.write({ report: { $case: "receipts", value: receiptsToProto(part.value) } });
    }
  }

  #whyEnded(error: unknown, endpoint: string, served: boolean): ConnectionEnd {
    if (error === undefined) return this.#lost(endpoint, "the coordinator ended the stream", served);
    if (error instanceof Silence) {
      this.#lost(endpoint, error.message, served);
      return { kind: "silent" };
    }
    const received = fromServiceError(error);
    if (received.cause === "name-in-use") this.#options.onAdmission?.(false);
    if (received.code !== "NOT_LEADER") return this.#lost(endpoint, received.message, served);
    const hint = received.details.leader;
    const leader = hint === undefined || parseEndpoint(hint) === undefined ? undefined : hint;
    this.#options.onEvent({ kind: "not-leader", endpoint, leader });
    return { kind: "not-leader", leader };
  }

  #lost(endpoint: string, message: string, served: boolean): ConnectionEnd {
    if (!this.#end.signal.aborted) this.#options.onEvent({ kind: "lost", endpoint, message });
    return { kind: "lost", served };
  }

  #receive(message: DesiredStateMessage, endpoint: string, changes: GatewayChangeReader): void {
    const decoded = this.#options.codec.read(message);
    if (decoded.ok) changes.reset(decoded.value);
    this.#take(decoded, message.fence, endpoint);
  }

  /** False if the change can't be applied to what came before. */
  #change(message: GatewayChangeMessage, endpoint: string, changes: GatewayChangeReader): boolean {
    const decoded = changes.read(message);
    // Coordinators send changes only to those that take them, which are gateways.
    if (!decoded.ok) this.#take(decoded, message.fence, endpoint);
    else if (decoded.value !== undefined)
      this.#take({ ok: true, value: decoded.value as DesiredStateOf<K> }, message.fence, endpoint);
    return decoded.ok;
  }

  #take(decoded: Result<DesiredStateOf<K>, string>, sentFence: FenceMessage | undefined, endpoint: string): void {
    if (decoded.ok) {
      this.#waiting = decoded.value;
      this.#wake?.();
      if (this.#unreadable === undefined) return;
      this.#unreadable = undefined;
    } else {
      const fence = sentFence === undefined ? undefined : fenceFromProto(sentFence);
      const text = `the state can't be read: ${decoded.error}`;
      this.#unreadable = { code: "INVALID_ARGUMENT", message: text, ...(fence?.ok === true && { fence: fence.value }) };
      this.#options.onEvent({ kind: "unreadable-state", endpoint, message: decoded.error });
    }
    this.#scheduleFlush();
  }

  #scheduleFlush(isUrgent = false): void {
    if (this.#flushing && !(isUrgent && this.#flushTimer !== undefined)) return;
    this.#flushing = true;
    clearTimeout(this.#flushTimer);
    this.#flushTimer = undefined;
    const flush = (): void => {
      this.#flushing = false;
      this.#flushTimer = undefined;
      this.#flushedMs = performance.now();
      this.#flush();
    };
    const waitMs = this.#flushedMs + (this.#status?.links.length ?? 0) * pauseMsPerLink - performance.now();
    if (isUrgent || waitMs < pauseMinMs) queueMicrotask(flush);
    else this.#flushTimer = setTimeout(flush, Math.min(waitMs, pauseMaxMs)).unref();
  }

  #flush(): void {
    if (this.#stream === undefined || this.#congested || this.#status === undefined) return;
    const { faults } = this.#status;
    const status =
      this.#unreadable === undefined ? this.#status : { ...this.#status, faults: [...faults, this.#unreadable] };
    this.#congested = !this.#stream.write({ report: { $case: "status", value: statusToProto(status) } });
  }

  async #arrival(signal: AbortSignal): Promise<void> {
    if (this.#wake !== undefined) throw new Error("a node's states can have only one consumer");
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#wake = resolve;
    const abort = (): void => resolve();
    signal.addEventListener("abort", abort, { once: true });
    await promise;
    signal.removeEventListener("abort", abort);
    this.#wake = undefined;
  }
}

/** The channel does not report that a host name can't be resolved. */
async function explain({ message }: Error, endpoint: string): Promise<string> {
  const parsed = parseEndpoint(endpoint);
  if (parsed?.kind !== "tcp" || isIP(parsed.host) !== 0) return message;
  return await lookup(parsed.host).then(
    () => message,
    () => `the host name ${parsed.host} can't be resolved`,
  );
}

/** Returns undefined once there is a connection, or the reason if there is none. */
async function connected(
  client: NodeServiceClient,
  timeoutMs: number,
  signal: AbortSignal,
): Promise<Error | undefined> {
  const channel = client.getChannel();
  const deadlineMs = Date.now() + timeoutMs;
  for (;;) {
    const state = channel.getConnectivityState(true);
    if (state === connectivityState.READY) return undefined;
    if (state === connectivityState.TRANSIENT_FAILURE) return new Error("can't connect");
    if (signal.aborted || !(await stateChanged(channel, state, deadlineMs, signal)))
      return new ConnectTimeout(`no connection within ${timeoutMs} ms`);
  }
}

function stateChanged(
  channel: ChannelInterface,
  from: connectivityState,
  deadlineMs: number,
  signal: AbortSignal,
): Promise<boolean> {
  const { promise, resolve } = Promise.withResolvers<boolean>();
  const abort = (): void => resolve(false);
  signal.addEventListener("abort", abort, { once: true });
  channel.watchConnectivityState(from, deadlineMs, (error) => resolve(error === undefined || error === null));
  return promise.finally(() => signal.removeEventListener("abort", abort));
}
