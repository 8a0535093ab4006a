/**
 * Recovers lost writes from the nodes' receipts, after a power cut or the restore of a backup (SPEC F12).
 *
 * Nodes that are ahead of the store are held back and asked for their receipts. When the gateways and the instances
 * concerned have answered or timed out, the leader stores what is newer and resigns. The next leader continues from the
 * store as after any takeover, finds nothing new in the receipts, and sends the nodes orders. Every step can be repeated.
 */
import type { IpAddress } from "../../core/flow/address.ts";
import type { Receipts } from "../../core/node/receipts.ts";
import { takeUp } from "../../core/remap/record.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { Logger } from "../../runtime/log.ts";
import type { Term } from "../election/election.ts";
import type { TermHistory } from "../election/term-history.ts";
import { newestPositions, type WritePosition } from "../election/write-position.ts";
import type { FencedNode, NodeSession } from "../nodes/fenced-node.ts";
import { arrivalMs } from "../nodes/node-pace.ts";
import type { Reconciler } from "../reconciler.ts";
import type { ClusterState } from "../state/cluster-state.ts";
import type { LeaderStore } from "../store/store.ts";
import type { History } from "../store/stored.ts";
import { type Finding, findingOf, type NamedNode, nodesOf, storeFindings, summaryOf } from "./findings.ts";
import { newerRecords } from "./merge.ts";
import { type OpenedReceipt, openReceipt, openWatermark, recordsOf } from "./receipt.ts";
import type { Seal } from "./seal.ts";

export interface AdoptionOptions {
  readonly cluster: ClusterState;
  readonly reconciler: Reconciler;
  readonly store: LeaderStore;
  readonly term: Term;
  readonly history: TermHistory;
  /** The history that this leader has stored. */
  readonly stored: History;
  readonly seal: Seal;
  readonly clock: Clock;
  readonly log: Logger;
}

interface ReceiptRequest {
  readonly session: NodeSession;
  readonly askedMs: number;
  /** The receipts with records that the store lacks. */
  readonly news: Map<IpAddress, OpenedReceipt>;
  isComplete: boolean;
  isUsable: boolean;
}

/** A node that has sent all its receipts waits this long at most for those that are still sending. */
const receiptWaitMs = 30_000;

export class Adoption {
  readonly #options: AdoptionOptions;
  readonly #requests = new Map<FencedNode, ReceiptRequest>();
  #stored: History;

  constructor(options: AdoptionOptions) {
    this.#options = options;
    this.#stored = options.stored;
  }

  /** Call it at intervals. Throws StoreFault. */
  async advance(): Promise<void> {
    const { cluster, reconciler, seal, clock } = this.#options;
    if (reconciler.stopped) return;
    for (const [node, { session }] of this.#requests)
      if (node.session !== session || !node.awaitsReceipts) this.#requests.delete(node);
    for (const node of cluster.unexplained()) if (node.awaitsReceipts && !this.#requests.has(node)) this.#ask(node);
    const answered = new Map([...this.#requests].filter(([, { isComplete }]) => isComplete));
    const [first] = answered.values();
    if (first === undefined || this.#awaits(cluster.world.gateways.keys())) return;
    if (answered.size < this.#requests.size && clock.monotonicMs() - first.askedMs < receiptWaitMs) return;
    const findings = this.#findings(answered);
    const watermarks = [...answered.keys()].flatMap(({ hello }) => (hello && openWatermark(hello, seal)) ?? []);
    const nodes = nodesOf(findings, watermarks);
    if (this.#awaits(nodes.map(({ name }) => name))) return;
    if (findings.some(({ changesOrders }) => changesOrders)) await this.#adopt(findings, nodes, answered);
    else await this.#release(findings, answered);
  }

  #ask(node: FencedNode): void {
    const { session } = node;
    if (session === undefined) return;
    const { clock, log } = this.#options;
    const askedMs = clock.monotonicMs();
    const request: ReceiptRequest = { session, askedMs, news: new Map(), isComplete: false, isUsable: true };
    this.#requests.set(node, request);
    log.warn({ node: node.name }, "a node knows of writes that the store lacks; asking for its receipts");
    session.askReceipts?.((part) => this.#take(request, part));
  }

  #take(request: ReceiptRequest, { receipts, more }: Receipts): void {
    const { cluster, seal } = this.#options;
    if (request.isComplete) return;
    for (const receipt of receipts) {
      const address = receipt.address as IpAddress;
      const opened = openReceipt(receipt, seal);
      const newer = opened && newerRecords(recordsOf(cluster, address), [opened], 0);
      if (opened === undefined) request.isUsable = false;
      else if (newer?.entry || newer?.settings || newer?.remaps.length) request.news.set(address, opened);
    }
    request.isComplete = !more;
  }

  /** One of these nodes has not connected to this leader, and still has time to. */
  #awaits(names: Iterable<string>): boolean {
    const { cluster, reconciler } = this.#options;
    if (reconciler.ledMs >= arrivalMs(cluster.nodes.size)) return false;
    return [...names].some((name) => cluster.nodes.get(name)?.hello === undefined);
  }

  #findings(answered: ReadonlyMap<FencedNode, ReceiptRequest>): readonly Finding[] {
    const { cluster, clock } = this.#options;
    const byAddress = new Map<IpAddress, OpenedReceipt[]>();
    for (const { news } of answered.values())
      for (const [address, receipt] of news) byAddress.set(address, [...(byAddress.get(address) ?? []), receipt]);
    const nowMs = clock.nowMs();
    return Array.from(byAddress, ([address, receipts]) =>
      findingOf(address, recordsOf(cluster, address), receipts, nowMs),
    );
  }

  async #adopt(
    findings: readonly Finding[],
    nodes: readonly NamedNode[],
    answered: ReadonlyMap<FencedNode, ReceiptRequest>,
  ): Promise<void> {
    const { cluster, reconciler, store, term, clock, log } = this.#options;
    const changed = findings.filter(({ changesOrders }) => changesOrders);
    const entry = { addresses: changed.length, nodes: answered.size, changes: summaryOf(changed) };
    const history = this.#withPositions(watermarksOfGateways(answered));
    // No order may follow from the old records any more.
    reconciler.stop();
    log.warn(entry, "the store has lost writes; adopting what the nodes prove to be newer");
    await storeFindings(findings, nodes, cluster.inventory, store, clock.nowMs());
    const adopted = { atMs: clock.nowMs(), addresses: changed.length };
    await store.putHistory(
      term.term,
      { ...history, adopted },
      { action: "adopted", entry: { by: "leader", ...entry } },
    );
    term.resign("records were adopted from the nodes; reading the store again");
  }

  /** The receipts change no orders. They may have the ends of remaps that the store never knew. */
  async #release(findings: readonly Finding[], answered: ReadonlyMap<FencedNode, ReceiptRequest>): Promise<void> {
    const { cluster, reconciler, store, term, history, log } = this.#options;
    const ended = findings.flatMap(({ newer }) => newer.remaps);
    const watermarks = watermarksOfGateways(answered).filter((watermark) => !history.explains(watermark));
    const next = this.#withPositions(watermarks);
    const written = await reconciler.write(async () => {
      for (const record of ended) await store.putRemap(record);
      if (watermarks.length > 0) await store.putHistory(term.term, next);
    });
    if (!written.ok || !term.held()) return;
    this.#stored = next;
    for (const record of ended) cluster.putRemap(takeUp(record, true));
    for (const watermark of watermarks) history.add(watermark);
    for (const [node, { session, isUsable }] of answered)
      if (node.session === session) node.noteReceipts(isUsable ? "stored" : "unusable");
    const released = cluster.reconsider();
    if (released.length > 0)
      log.info(
        { nodes: released.length },
        "the store has everything that these nodes know; they get their configuration again",
      );
    for (const { name, unexplained, awaitsReceipts, awaitsOthers } of answered.keys())
      if (unexplained !== undefined && !awaitsReceipts && !awaitsOthers)
        log.error({ node: name }, `a node is held back and gets no new state: ${unexplained}`);
    reconciler.observeAll();
  }

  #withPositions(watermarks: readonly WritePosition[]): History {
    return { ...this.#stored, marks: newestPositions([...this.#stored.marks, ...watermarks]) };
  }
}

/** A gateway has the receipts of all addresses. So its watermark also explains the states of nodes that keep none. */
function watermarksOfGateways(answered: ReadonlyMap<FencedNode, ReceiptRequest>): readonly WritePosition[] {
  return [...answered].flatMap(
    ([{ kind, watermark }, { isUsable }]) => (kind === "gateway" && isUsable && watermark) || [],
  );
}
