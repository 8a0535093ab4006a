/**
 * The nodes' streams under one leader: connections, reports and refusals.
 *
 * What a node reports takes effect at once. New nodes, and changed versions, private addresses or hosts, are also
 * stored in the inventory.
 */
import { hostOf } from "../../core/inventory/host.ts";
import type { InventoryEntry, NodeRecord } from "../../core/inventory/inventory.ts";
import type { NodeHello, NodeStatus } from "../../core/node/status.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { Logger } from "../../runtime/log.ts";
import { type Leadership, noLongerLeader } from "../election/leadership.ts";
import type { ClusterState } from "../state/cluster-state.ts";
import type { FencedNode, NodeSession } from "./fenced-node.ts";
import type { NameDisputes } from "./name-disputes.ts";
import { paceOf } from "./node-pace.ts";

export interface NodeStreamsOptions {
  readonly cluster: ClusterState;
  readonly leadership: Leadership;
  readonly disputes: Pick<NameDisputes, "refusalOf">;
  readonly clock: Clock;
  readonly log: Logger;
  /** Stores an inventory entry and applies it. */
  readonly record: (entry: InventoryEntry) => void;
}

export class NodeStreams {
  readonly #options: NodeStreamsOptions;
  /** When each node last disconnected, in time since the leadership began. */
  readonly #leftAtMs = new WeakMap<FencedNode, number>();

  constructor(options: NodeStreamsOptions) {
    this.#options = options;
    options.leadership.onStop(() => this.#endAll());
  }

  /** True if the node was accepted. */
  connect(hello: NodeHello, session: NodeSession): boolean {
    const { cluster, leadership, clock, log } = this.#options;
    // If the stream stayed open, the node would wait here without a leader for as long as this process lives.
    if (leadership.isOver()) return refuse(session, noLongerLeader);
    const node = cluster.node(hello.name, hello.kind);
    if (node.kind !== hello.kind) {
      const message = `${hello.name} is already the name of a node of kind ${node.kind}: choose another name`;
      return refuse(session, { code: "INVALID_ARGUMENT", message });
    }
    const refusal = this.#options.disputes.refusalOf(node, hello);
    if (refusal !== undefined) return refuse(session, refusal);
    // Before the node gets a new watermark, which would lack these gateways.
    for (const name of cluster.addLostGateways(hello))
      this.#register({ name, kind: "gateway", privateAddresses: [], version: "unknown" });
    const newer = node.connect(hello, session, clock);
    if (newer !== undefined) {
      leadership.lose(`${hello.name} holds a state from ${newer.leader} in term ${newer.term}`, newer.term);
      return false;
    }
    cluster.noteFacts(node);
    this.#noteHeldBack(node, undefined);
    this.#register(recordOf(hello));
    cluster.projectNode(hello.name);
    cluster.projectChannelsOf(hello.name);
    node.pace(paceOf(cluster.nodes.size));
    log.info({ node: hello.name, kind: hello.kind, version: hello.version }, "node connected");
    return true;
  }

  /** Returns the node if its report was accepted. */
  report(name: string, session: NodeSession, status: NodeStatus): FencedNode | undefined {
    const { cluster, leadership, clock } = this.#options;
    const node = cluster.nodes.get(name);
    if (leadership.isOver() || node === undefined) return undefined;
    const { unexplained: before, hello } = node;
    const newer = node.report(session, status, clock);
    if (newer !== undefined) {
      leadership.lose(`${name} holds a state from ${newer.leader} in term ${newer.term}`, newer.term);
      return undefined;
    }
    this.#noteHeldBack(node, before);
    cluster.noteFacts(node);
    if (node.hello === undefined || node.hello === hello) return node;
    this.#register(recordOf(node.hello));
    cluster.projectChannelsOf(name);
    return node;
  }

  /** Returns the node that disconnected; undefined if a newer stream had already replaced this one. */
  disconnect(name: string, session: NodeSession): FencedNode | undefined {
    const { cluster, leadership, clock, log } = this.#options;
    const node = cluster.nodes.get(name);
    if (leadership.stopped || node === undefined || !node.disconnect(session, clock)) return undefined;
    this.#leftAtMs.set(node, leadership.ledMs);
    cluster.noteFacts(node);
    log.warn({ node: name }, "node disconnected");
    return node;
  }

  /** Time since the node has disconnected from this leader. Undefined if it is connected, or never was. */
  absentMs(name: string): number | undefined {
    const { cluster, leadership } = this.#options;
    const node = cluster.nodes.get(name);
    const leftAtMs = node?.connected === false ? this.#leftAtMs.get(node) : undefined;
    return leftAtMs === undefined ? undefined : leadership.ledMs - leftAtMs;
  }

  /**
   * Ends the stream of a removed node that connected while its removal was being stored. When it reconnects, it is
   * registered again.
   */
  endRemoved(name: string): void {
    const message = `${name} was removed while it connected: connect again`;
    this.#options.cluster.nodes.get(name)?.end({ code: "INVALID_ARGUMENT", message });
  }

  #endAll(): void {
    for (const node of this.#options.cluster.nodes.values())
      node.end({ code: "NOT_LEADER", message: "this coordinator no longer leads: connect again" });
  }

  #noteHeldBack({ name, unexplained, awaitsReceipts, awaitsOthers }: FencedNode, before: string | undefined): void {
    if (unexplained !== undefined && unexplained !== before && !awaitsReceipts && !awaitsOthers)
      this.#options.log.error({ node: name }, `a node is held back and gets no new state: ${unexplained}`);
  }

  #register(node: Registration): void {
    const { cluster, clock, record } = this.#options;
    const known = cluster.inventory.nodes.get(node.name);
    if (known !== undefined && essenceOf(known) === essenceOf(node)) return;
    record({ kind: "node-set", record: { ...node, firstSeenMs: known?.firstSeenMs ?? clock.nowMs() } });
  }
}

type Registration = Omit<NodeRecord, "firstSeenMs">;

function recordOf(hello: NodeHello): Registration {
  const { name, kind, privateAddresses, version } = hello;
  return { name, kind, privateAddresses, version, ...(kind === "agent" && { host: hostOf(hello) }) };
}

/** A host's other devices come and go, which is not worth a write. */
function essenceOf({ version, privateAddresses, host }: Registration): string {
  return JSON.stringify([version, privateAddresses, host?.addresses, host?.linkAddresses]);
}

function refuse(session: NodeSession, error: Parameters<NodeSession["end"]>[0]): false {
  session.end(error);
  return false;
}
