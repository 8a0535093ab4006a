/**
 * One node under one leader: the state that it was sent, the fence of that state, and what the node has acknowledged.
 *
 * Invariants:
 * - The generation increases exactly when the state's digest differs from the last one sent. It is higher than that of
 *   any other state that the node has reported, so a store that lost writes can't make it go back.
 * - A state is sent again only if its term or content is new to the node.
 * - While the node holds a state that the store can't explain, nothing is sent to it and its reports are ignored (SPEC
 *   F7). The same holds while it has receipts that are newer than the store, until the leader has read them (SPEC F12),
 *   and for all nodes during the roll call after a restore (SPEC Y4).
 */

import { isDeepStrictEqual } from "node:util";
import { agentStateBytes } from "../../cluster/rpc/codec/agent-state-bytes.ts";
import { digestOfState } from "../../cluster/rpc/codec/fields.ts";
import { digestOfGateway } from "../../cluster/rpc/codec/gateway-digest.ts";
import type { DesiredState } from "../../cluster/rpc/codec/node-codec.ts";
import type { NodePace, NodeStream } from "../../cluster/rpc/server/node-stream.ts";
import type { Cause } from "../../core/api/cause.ts";
import type { DetailedError } from "../../core/api/error.ts";
import type { Fence } from "../../core/node/fence.ts";
import type { DueReceipts, Receipts } from "../../core/node/receipts.ts";
import type { AgentState, GatewayState, WatchOrder } from "../../core/node/state.ts";
import { emptyStatus, type NodeHello, type NodeKind, type NodeStatus } from "../../core/node/status.ts";
import type { NodeFacts } from "../../core/remap/world.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { Audit } from "../dependencies.ts";
import type { FenceOrigin, OwnTerm, TermHistory } from "../election/term-history.ts";
import { digestWithPosition, includesState, isSameContent, type WritePosition } from "../election/write-position.ts";

/** The coordinator's end of a node's stream. */
export interface NodeSession {
  send(desired: DesiredState): void;
  pace?(pace: NodePace): void;
  watch?(order: WatchOrder): void;
  sendReceipts?(due: DueReceipts): void;
  askReceipts?(onPart: (part: Receipts) => void): void;
  askTests?: NodeStream["askTests"];
  askOwners?: NodeStream["askOwners"];
  end(error: DetailedError): void;
}

/** Gives nodes their receipts. */
export interface ReceiptSource {
  /** The newest write of this leader. */
  readonly position: WritePosition;
  /** Undefined if the node has no receipts of this cluster. */
  watermarkOf(hello: NodeHello): WritePosition | undefined;
  /** The gateways that the node knows of, and whose registrations the store has lost. */
  lostGateways(hello: NodeHello): readonly string[];
  /** Sends the node the receipts that it lacks. */
  supply(node: FencedNode): void;
}

export interface Leadership extends OwnTerm {
  readonly history: TermHistory;
  readonly receipts?: ReceiptSource;
  /** See ../adoption/roll-call.ts. */
  readonly rollCall?: { readonly reason: string | undefined; end(audit?: Audit): Promise<void> };
}

/**
 * Number of states that are remembered, from the acknowledged one on. While many remaps run, some states of a gateway are
 * replaced before they are sent.
 */
const rememberedStatesMax = 64;

const receiptsPending = {
  kind: "unexplained",
  reason: "its state is newer than the store, and the leader is adopting it: wait a few seconds",
  acceptable: true,
} as const;

const othersPending = { kind: "unexplained", reason: "the store was restored", acceptable: true } as const;

export type Content =
  { readonly kind: "agent"; readonly state: AgentState } | { readonly kind: "gateway"; readonly state: GatewayState };

export class FencedNode {
  readonly name: string;
  readonly kind: NodeKind;
  readonly #leadership: Leadership;
  readonly #sent = new Map<bigint, Content>();
  #session: NodeSession | undefined;
  /** As the node has sent it. */
  #greeting: NodeHello | undefined;
  /** With the devices of the newest status. */
  #hello: NodeHello | undefined;
  #held: Fence | undefined;
  #desired: { readonly fence: Fence; readonly content: Content } | undefined;
  #applied: Content | undefined;
  #status: NodeStatus = emptyStatus;
  #unexplained: Extract<FenceOrigin, { kind: "unexplained" }> | undefined;
  #lastSeenMs: number | undefined;
  #heardAtMs: number | undefined;
  /** How far the node's receipts went when it connected. */
  #watermark: WritePosition | undefined;
  /** What has become of these receipts. */
  #receiptRequest: "due" | "stored" | "unusable" = "due";

  constructor(name: string, kind: NodeKind, leadership: Leadership) {
    this.name = name;
    this.kind = kind;
    this.#leadership = leadership;
  }

  get connected(): boolean {
    return this.#session !== undefined;
  }

  get lastSeenMs(): number | undefined {
    return this.#lastSeenMs;
  }

  /** Like `lastSeenMs`, by the monotonic clock. */
  get heardAtMs(): number | undefined {
    return this.#heardAtMs;
  }

  #noteHeard(clock: Clock): void {
    this.#lastSeenMs = clock.nowMs();
    this.#heardAtMs = clock.monotonicMs();
  }

  get hello(): NodeHello | undefined {
    return this.#hello;
  }

  /** Why a connected node is held back: the store can't explain its state. Undefined if it is not held back. */
  get unexplained(): string | undefined {
    if (this.awaitsOthers) return this.#leadership.rollCall?.reason ?? othersPending.reason;
    return this.#session === undefined ? undefined : this.#unexplained?.reason;
  }

  /** Of {@link unexplained}. */
  get heldBackCause(): Cause {
    if (this.awaitsOthers) return "roll-call";
    if (this.awaitsReceipts) return "adoption";
    return this.acceptable ? "unknown-state" : "invalid-state";
  }

  get session(): NodeSession | undefined {
    return this.#session;
  }

  get watermark(): WritePosition | undefined {
    return this.#watermark;
  }

  /** The node is held back until the leader has compared its receipts with the store. */
  get awaitsReceipts(): boolean {
    return this.#session !== undefined && this.#unexplained === receiptsPending;
  }

  /** Only the roll call holds the node back. */
  get awaitsOthers(): boolean {
    return this.#session !== undefined && this.#unexplained === othersPending;
  }

  /** The node has connected to this leader, and has no receipts that the leader has yet to read. */
  get hasAnswered(): boolean {
    return this.#hello !== undefined && this.#unexplained !== receiptsPending;
  }

  /** Call {@link reconsider} afterwards. `stored`: the store has everything that the node's receipts say. */
  noteReceipts(result: "stored" | "unusable"): void {
    this.#receiptRequest = result;
  }

  /** Whether an operator can accept the node's state, so that the leader may replace it. */
  get acceptable(): boolean {
    return this.#unexplained?.acceptable === true;
  }

  /** The node has acknowledged the newest state meant for it. */
  get current(): boolean {
    return this.#desired !== undefined && this.#applied === this.#desired.content;
  }

  /** Replaces an older stream of the same node. Returns the node's fence if it shows that this leader is outdated. */
  connect(hello: NodeHello, session: NodeSession, clock: Clock): Fence | undefined {
    this.#session?.end({
      code: "INVALID_ARGUMENT",
      message: `${this.name} has opened a newer stream, which replaces this one`,
    });
    this.#session = session;
    this.#greeting = hello;
    this.#hello = hello;
    this.#held = hello.held;
    this.#watermark = this.#leadership.receipts?.watermarkOf(hello);
    this.#receiptRequest = "due";
    this.#status = emptyStatus;
    this.#applied = undefined;
    this.#noteHeard(clock);
    const origin = this.#judge();
    this.#resume();
    return origin.kind === "newer" ? hello.held : undefined;
  }

  /** False if a newer stream had already replaced this one. */
  disconnect(session: NodeSession, clock: Clock): boolean {
    if (this.#session !== session) return false;
    this.#session = undefined;
    this.#noteHeard(clock);
    return true;
  }

  /** Tells the node how to watch its connection. */
  pace(pace: NodePace): void {
    this.#session?.pace?.(pace);
  }

  end(error: DetailedError): void {
    this.#session?.end(error);
    this.#session = undefined;
  }

  /** Takes a status of the node. Returns the node's fence if it shows that this leader is outdated. */
  report(session: NodeSession, status: NodeStatus, clock: Clock): Fence | undefined {
    if (this.#session !== session) return undefined;
    if (this.#greeting !== undefined && !isDeepStrictEqual(status.devices, this.#status.devices))
      this.#hello = { ...this.#greeting, devices: status.devices ?? this.#greeting.devices };
    this.#status = status;
    this.#noteHeard(clock);
    const { applied } = status;
    if (applied === undefined) return undefined;
    this.#held = applied;
    const wasUnexplained = this.#unexplained !== undefined;
    const origin = this.#judge();
    if (origin.kind === "newer") return applied;
    if (origin.kind === "unexplained") return undefined;
    if (applied.term === this.#leadership.term) this.#acknowledge(applied);
    if (wasUnexplained) this.#resume();
    else this.#raise(applied);
    return undefined;
  }

  /**
   * Checks again whether the store can explain the node's state. Returns true, and sends the desired state, if it now
   * can.
   */
  reconsider(): boolean {
    if (this.unexplained === undefined || this.#judge().kind !== "known") return false;
    this.#resume();
    return true;
  }

  /** Sets the desired state, and sends it if it has changed. Returns false if it has not. */
  want(content: Content): boolean {
    if (this.#desired?.content === content) return false;
    const plain = digestOf(content);
    if (this.#desired !== undefined && isSameContent(this.#desired.fence.digest, plain)) return false;
    const held = this.#held;
    const last = this.#desired?.fence.generation ?? 0n;
    const base = held === undefined || held.generation < last ? last : held.generation;
    const same = held !== undefined && isSameContent(held.digest, plain) && held.generation > last;
    const generation = same ? held.generation : base + 1n;
    const { term, name: leader, lease, receipts } = this.#leadership;
    const digest = same ? held.digest : receipts === undefined ? plain : digestWithPosition(plain, receipts.position);
    this.#desired = { fence: { term, leader, lease, generation, digest }, content };
    this.#remember(generation, content);
    this.#resume();
    return true;
  }

  facts(): NodeFacts<AgentState> | NodeFacts<GatewayState> {
    const status = this.#unexplained === undefined ? this.#status : emptyStatus;
    const common = {
      name: this.name,
      connected: this.connected,
      ...(this.#hello !== undefined && { hello: this.#hello }),
      status,
      faults: status.faults.filter(({ fence }) => fence === undefined || this.#isDesired(fence)),
    };
    const facts = this.#applied === undefined ? common : { ...common, applied: this.#applied.state };
    return facts as NodeFacts<AgentState> | NodeFacts<GatewayState>;
  }

  #isDesired(fence: Fence): boolean {
    const wanted = this.#desired?.fence;
    return wanted !== undefined && fence.generation === wanted.generation && fence.digest === wanted.digest;
  }

  #judge(): FenceOrigin {
    const { history, rollCall } = this.#leadership;
    const own = this.#withReceipts(
      this.#held === undefined ? { kind: "known" } : history.originOf(this.#held, this.#leadership),
    );
    const origin = own.kind === "known" && rollCall?.reason !== undefined ? othersPending : own;
    this.#unexplained = origin.kind === "unexplained" ? origin : undefined;
    return origin;
  }

  /** Receipts may explain a state that the store does not, and may be newer than a state that it does. */
  #withReceipts(origin: FenceOrigin): FenceOrigin {
    const { history, lease } = this.#leadership;
    const watermark = this.#watermark;
    const held = this.#held;
    if (watermark === undefined || origin.kind === "newer") return origin;
    if (origin.kind === "known")
      return this.#receiptRequest !== "due" || watermark.lease === lease || history.explains(watermark)
        ? origin
        : receiptsPending;
    if (!origin.acceptable) return origin;
    if (this.#receiptRequest === "due") return receiptsPending;
    return this.#receiptRequest === "stored" && held !== undefined && includesState(watermark, held)
      ? { kind: "known" }
      : origin;
  }

  #isNewer(fence: Fence): boolean {
    return this.#leadership.history.originOf(fence, this.#leadership).kind === "newer";
  }

  /** Sends the desired state, unless the node has reported exactly this state with this leader's term. */
  #resume(): void {
    const desired = this.#desired;
    if (this.#session === undefined || this.#unexplained !== undefined) return;
    const held = this.#held;
    if (held !== undefined && this.#isNewer(held)) return;
    this.#leadership.receipts?.supply(this);
    if (desired === undefined) return;
    if (held !== undefined && this.#isDesired(held) && held.term === desired.fence.term) {
      this.#applied = desired.content;
      return;
    }
    if (held !== undefined && this.#raise(held)) return;
    this.#session.send({ ...desired.content, fence: desired.fence } as DesiredState);
  }

  /** Raises the generation if the node holds a newer state. Returns true if the desired state was sent again. */
  #raise(held: Fence): boolean {
    const desired = this.#desired;
    if (desired === undefined || held.generation < desired.fence.generation) return false;
    if (held.generation === desired.fence.generation && held.digest === desired.fence.digest) return false;
    const same = isSameContent(held.digest, desired.fence.digest);
    const generation = same ? held.generation : held.generation + 1n;
    const fence = { ...desired.fence, generation, ...(same && { digest: held.digest }) };
    this.#desired = { ...desired, fence };
    this.#remember(generation, desired.content);
    this.#session?.send({ ...desired.content, fence } as DesiredState);
    return true;
  }

  /** Forgets older states: a node returns to one only by a reboot, and then gets the desired state again. */
  #acknowledge({ generation, digest }: Fence): void {
    const content = this.#sent.get(generation);
    this.#applied = content !== undefined && isSameContent(digestOf(content), digest) ? content : undefined;
    if (this.#applied === undefined) return;
    for (const older of this.#sent.keys()) if (older < generation) this.#sent.delete(older);
  }

  #remember(generation: bigint, content: Content): void {
    this.#sent.set(generation, content);
    for (const old of this.#sent.keys()) {
      if (this.#sent.size <= rememberedStatesMax) return;
      this.#sent.delete(old);
    }
  }
}

const digests = new WeakMap<Content, string>();

function digestOf(content: Content): string {
  const known = digests.get(content);
  if (known !== undefined) return known;
  const digest =
    content.kind === "agent" ? digestOfState(agentStateBytes(content.state)) : digestOfGateway(content.state);
  digests.set(content, digest);
  return digest;
}
