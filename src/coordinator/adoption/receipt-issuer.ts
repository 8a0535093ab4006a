/**
 * Keeps the nodes' receipts current: gateways get those of all addresses, and instances those in which they have a part.
 *
 * Invariant: a node has the receipts behind a state before it has the state. A node that connects gets only those that
 * have changed since its cover.
 */
import type { IpAddress } from "../../core/flow/address.ts";
import type { NodeHello } from "../../core/node/status.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { Term } from "../election/election.ts";
import type { TermHistory } from "../election/term-history.ts";
import { isBefore, type Mark } from "../election/write-position.ts";
import type { FencedNode, NodeSession, ReceiptSource } from "../nodes/fenced-node.ts";
import type { ClusterState } from "../state/cluster-state.ts";
import type { Written } from "../store/stored-marks.ts";
import { openCover, sealCover, sealReceipt } from "./receipt.ts";
import type { Seal } from "./seal.ts";

export interface ReceiptIssuerOptions {
  readonly cluster: () => ClusterState;
  readonly term: Pick<Term, "term" | "lease" | "held">;
  readonly store: { readonly writes: number };
  readonly history: TermHistory;
  /** The newest write about each address. The issuer keeps it current. */
  readonly changed: Map<string, Written>;
  readonly seal: Seal;
  readonly clock: Clock;
}

export class ReceiptIssuer implements ReceiptSource {
  readonly #options: ReceiptIssuerOptions;
  /** Addresses whose receipts are due, for each stream that has had its first ones. */
  readonly #due = new WeakMap<NodeSession, Set<string>>();
  readonly #behind = new Set<FencedNode>();

  constructor(options: ReceiptIssuerOptions) {
    this.#options = options;
  }

  get mark(): Mark {
    const { term, store } = this.#options;
    return { term: term.term, lease: term.lease, writes: store.writes };
  }

  coverOf(hello: NodeHello): Mark | undefined {
    return openCover(hello, this.#options.seal)?.mark;
  }

  /** Also nodes whose states stay the same get the receipt, so that more than the gateways know of a flip. */
  noteChange(address: IpAddress, instances: readonly string[]): void {
    const { nodes, world } = this.#options.cluster();
    this.#options.changed.set(address, this.mark);
    for (const name of [...instances, ...world.gateways.keys()]) {
      const node = nodes.get(name);
      if (node?.session !== undefined && this.#due.get(node.session)?.add(address)) this.#supplySoon(node);
    }
  }

  /** Every node gets a new cover, because covers name the gateways. */
  noteGateways(): void {
    for (const node of this.#options.cluster().nodes.values()) if (node.connected) this.#supplySoon(node);
  }

  supply(node: FencedNode): void {
    const { session, hello, cover, kind } = node;
    const { seal, cluster } = this.#options;
    this.#behind.delete(node);
    if (session === undefined || hello?.receiptCover === undefined || node.unexplained !== undefined) return;
    const due = this.#due.get(session);
    this.#due.set(session, new Set());
    session.sendReceipts?.({
      addresses: due ?? this.#lacking(node),
      read: (address) => sealReceipt(cluster(), address as IpAddress, kind, seal),
      cover: sealCover({ mark: this.mark, gateways: [...cluster().world.gateways.keys()] }, hello, seal),
      reset: due === undefined && cover === undefined,
    });
  }

  #supplySoon(node: FencedNode): void {
    if (this.#behind.size === 0) this.#options.clock.defer(() => this.#supplyAll());
    this.#behind.add(node);
  }

  #supplyAll(): void {
    if (this.#options.term.held()) for (const node of this.#behind) this.supply(node);
  }

  #lacking({ name, kind, cover }: FencedNode): readonly string[] {
    const { changed, history, cluster } = this.#options;
    const all = kind === "gateway" ? [...changed.keys()] : cluster().addressesAt(name);
    // The marks of a lease that the store has lost can't be compared with the store's.
    if (cover === undefined || !history.hasLease(cover)) return all;
    return all.filter((address) => !isBefore(changed.get(address) ?? cover, cover));
  }
}
