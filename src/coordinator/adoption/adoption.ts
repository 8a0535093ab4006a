/**
 * Takes into the store what nodes prove to be newer, after a power cut or the restore of a backup (SPEC F12).
 *
 * Nodes that are ahead of the store are held back and asked for their receipts. When the gateways and the instances
 * concerned are heard, or have had their time, the leader stores what is newer and resigns. The next leader goes on from the
 * store as after any takeover, finds nothing new in the receipts, and lets the nodes go. Every step can be repeated.
 */
import type { IpAddress } from "../../core/flow/address.ts";
import type { Receipts } from "../../core/node/receipts.ts";
import { takeUp } from "../../core/remap/record.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { Logger } from "../../runtime/log.ts";
import type { Term } from "../election/election.ts";
import type { TermHistory } from "../election/term-history.ts";
import { type Mark, newestMarks } from "../election/write-position.ts";
import type { FencedNode, NodeSession } from "../nodes/fenced-node.ts";
import { arrivalMs } from "../nodes/node-pace.ts";
import type { Reconciler } from "../reconciler.ts";
import type { ClusterState } from "../state/cluster-state.ts";
import type { LeaderStore } from "../store/store.ts";
import type { History } from "../store/stored.ts";
import { type Finding, findingOf, type NamedNode, nodesOf, storeFindings, summaryOf } from "./findings.ts";
import { newerRecords } from "./merge.ts";
import { type OpenedReceipt, openCover, openReceipt, recordsOf } from "./receipt.ts";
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

interface Hearing {
  readonly session: NodeSession;
  readonly askedMs: number;
  /** The receipts that have something which the store has not. */
  readonly news: Map<IpAddress, OpenedReceipt>;
  isComplete: boolean;
  isUsable: boolean;
}

/** A node that has sent all its receipts waits this long at most for those that are still sending. */
const hearingMs = 30_000;

export class Adoption {
  readonly #options: AdoptionOptions;
  readonly #hearings = new Map<FencedNode, Hearing>();
  #stored: History;

  constructor(options: AdoptionOptions) {
    this.#options = options;
    this.#stored = options.stored;
  }

  /** Call it at intervals. Throws StoreFault. */
  async advance(): Promise<void> {
    const { cluster, reconciler, seal, clock } = this.#options;
    if (reconciler.stopped) return;
    for (const [node, { session }] of this.#hearings)
      if (node.session !== session || !node.awaitsHearing) this.#hearings.delete(node);
    for (const node of cluster.unexplained()) if (node.awaitsHearing && !this.#hearings.has(node)) this.#ask(node);
    const heard = new Map([...this.#hearings].filter(([, { isComplete }]) => isComplete));
    const [first] = heard.values();
    if (first === undefined || this.#awaits(cluster.world.gateways.keys())) return;
    if (heard.size < this.#hearings.size && clock.monotonicMs() - first.askedMs < hearingMs) return;
    const findings = this.#findings(heard);
    const covers = [...heard.keys()].flatMap(({ hello }) => (hello && openCover(hello, seal)) ?? []);
    const nodes = nodesOf(findings, covers);
    if (this.#awaits(nodes.map(({ name }) => name))) return;
    if (findings.some(({ changesOrders }) => changesOrders)) await this.#adopt(findings, nodes, heard);
    else await this.#release(findings, heard);
  }

  #ask(node: FencedNode): void {
    const { session } = node;
    if (session === undefined) return;
    const { clock, log } = this.#options;
    const askedMs = clock.monotonicMs();
    const hearing: Hearing = { session, askedMs, news: new Map(), isComplete: false, isUsable: true };
    this.#hearings.set(node, hearing);
    log.warn({ node: node.name }, "a node knows of writes that the store lacks; asking for its receipts");
    session.askReceipts?.((part) => this.#take(hearing, part));
  }

  #take(hearing: Hearing, { receipts, more }: Receipts): void {
    const { cluster, seal } = this.#options;
    if (hearing.isComplete) return;
    for (const receipt of receipts) {
      const [address, opened] = [receipt.address as IpAddress, openReceipt(receipt, seal)];
      const newer = opened && newerRecords(recordsOf(cluster, address), [opened], 0);
      if (opened === undefined) hearing.isUsable = false;
      else if (newer?.entry !== undefined || newer?.remaps.length) hearing.news.set(address, opened);
    }
    hearing.isComplete = !more;
  }

  /** One of these nodes has not connected to this leader, and still has time to. */
  #awaits(names: Iterable<string>): boolean {
    const { cluster, reconciler } = this.#options;
    if (reconciler.ledMs >= arrivalMs(cluster.nodes.size)) return false;
    return [...names].some((name) => cluster.nodes.get(name)?.hello === undefined);
  }

  #findings(heard: ReadonlyMap<FencedNode, Hearing>): readonly Finding[] {
    const { cluster, clock } = this.#options;
    const byAddress = new Map<IpAddress, OpenedReceipt[]>();
    for (const { news } of heard.values())
      for (const [address, receipt] of news) byAddress.set(address, [...(byAddress.get(address) ?? []), receipt]);
    const nowMs = clock.nowMs();
    return Array.from(byAddress, ([address, receipts]) =>
      findingOf(address, recordsOf(cluster, address), receipts, nowMs),
    );
  }

  async #adopt(
    findings: readonly Finding[],
    nodes: readonly NamedNode[],
    heard: ReadonlyMap<FencedNode, Hearing>,
  ): Promise<void> {
    const { cluster, reconciler, store, term, clock, log } = this.#options;
    const changed = findings.filter(({ changesOrders }) => changesOrders);
    const entry = { addresses: changed.length, nodes: heard.size, changes: summaryOf(changed) };
    const history = this.#withMarks(coversOfGateways(heard));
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
  async #release(findings: readonly Finding[], heard: ReadonlyMap<FencedNode, Hearing>): Promise<void> {
    const { cluster, reconciler, store, term, history, log } = this.#options;
    const ended = findings.flatMap(({ newer }) => newer.remaps);
    const covers = coversOfGateways(heard).filter((cover) => !history.explains(cover));
    const next = this.#withMarks(covers);
    const written = await reconciler.write(async () => {
      for (const record of ended) await store.putRemap(record);
      if (covers.length > 0) await store.putHistory(term.term, next);
    });
    if (!written.ok || !term.held()) return;
    this.#stored = next;
    for (const record of ended) cluster.putRemap(takeUp(record, true));
    for (const cover of covers) history.add(cover);
    for (const [node, { session, isUsable }] of heard)
      if (node.session === session) node.noteHeard(isUsable ? "stored" : "unusable");
    const released = cluster.reconsider();
    log.info({ nodes: released.length }, "the store has everything that these nodes know; they get orders again");
    for (const { name, unexplained, awaitsHearing } of heard.keys())
      if (unexplained !== undefined && !awaitsHearing)
        log.error({ node: name }, `a node is held back and gets no new state: ${unexplained}`);
    reconciler.observeAll();
  }

  #withMarks(covers: readonly Mark[]): History {
    return { ...this.#stored, marks: newestMarks([...this.#stored.marks, ...covers]) };
  }
}

/** A gateway has the receipts of all addresses. So its cover also explains the states of nodes that keep none. */
function coversOfGateways(heard: ReadonlyMap<FencedNode, Hearing>): readonly Mark[] {
  return [...heard].flatMap(([{ kind, cover }, { isUsable }]) => (kind === "gateway" && isUsable && cover) || []);
}
