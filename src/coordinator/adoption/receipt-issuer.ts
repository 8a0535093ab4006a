/**
 * Keeps the nodes' receipts current: gateways get those of all addresses, and instances those in which they have a part
 * or for which they are standbys.
 *
 * Invariant: a node has the receipts behind a state before it has the state. A node that connects gets only those that
 * have changed since its watermark.
 */
import type { IpAddress } from "../../core/flow/address.ts";
import type { NodeHello } from "../../core/node/status.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { Term } from "../election/election.ts";
import type { TermHistory } from "../election/term-history.ts";
import { isBefore, type WritePosition } from "../election/write-position.ts";
import type { FencedNode, NodeSession, ReceiptSource } from "../nodes/fenced-node.ts";
import type { ClusterState } from "../state/cluster-state.ts";
import type { Written } from "../store/stored-positions.ts";
import { openWatermark, sealReceipt, sealWatermark } from "./receipt.ts";
import type { Seal } from "./seal.ts";

export interface ReceiptIssuerOptions {
  readonly cluster: () => ClusterState;
  readonly term: Pick<Term, "term" | "lease" | "held">;
  readonly store: { readonly writes: number };
  readonly history: TermHistory;
  /** The newest write about each address. The issuer keeps it current. */
  readonly changed: Map<string, Written>;
  /** The newest write of each earlier lease whose effect the store has. */
  readonly marks: readonly WritePosition[];
  /** It changes with the store. */
  readonly removedNodes: ReadonlySet<string>;
  readonly seal: Seal;
  readonly clock: Clock;
}

export class ReceiptIssuer implements ReceiptSource {
  readonly #options: ReceiptIssuerOptions;
  /** Addresses whose receipts are due, for each stream that has received its initial receipts. */
  readonly #due = new WeakMap<NodeSession, Set<string>>();
  readonly #behind = new Set<FencedNode>();

  constructor(options: ReceiptIssuerOptions) {
    this.#options = options;
  }

  get position(): WritePosition {
    const { term, store } = this.#options;
    return { term: term.term, lease: term.lease, writes: store.writes };
  }

  watermarkOf(hello: NodeHello): WritePosition | undefined {
    return openWatermark(hello, this.#options.seal)?.position;
  }

  lostGateways(hello: NodeHello): readonly string[] {
    const { seal, cluster, term, marks, removedNodes } = this.#options;
    const watermark = openWatermark(hello, seal);
    if (watermark === undefined || watermark.position.lease === term.lease) return [];
    const unknown = watermark.gateways.filter((name) => !cluster().nodes.has(name) && !removedNodes.has(name));
    // An outdated watermark may name a gateway whose removal the store has lost too.
    return unknown.length > 0 && marks.some((mark) => isBefore(watermark.position, mark)) ? [] : unknown;
  }

  /** A node gets the receipt even if its state is unchanged, so that the gateways don't hold the only record of a flip. */
  noteChange(address: IpAddress, instances: readonly string[]): void {
    const { nodes, world, inventory } = this.#options.cluster();
    const standbys = inventory.settings.get(address)?.standbys ?? [];
    this.#options.changed.set(address, this.position);
    for (const name of [...instances, ...standbys, ...world.gateways.keys()]) {
      const node = nodes.get(name);
      if (node?.session !== undefined && this.#due.get(node.session)?.add(address)) this.#supplySoon(node);
    }
  }

  /** Every node gets a new watermark, because watermarks name the gateways. */
  noteGateways(): void {
    for (const node of this.#options.cluster().nodes.values()) if (node.connected) this.#supplySoon(node);
  }

  supply(node: FencedNode): void {
    const { session, hello, watermark, kind } = node;
    const { seal, cluster } = this.#options;
    this.#behind.delete(node);
    if (session === undefined || hello?.receiptCover === undefined || node.unexplained !== undefined) return;
    const due = this.#due.get(session);
    this.#due.set(session, new Set());
    session.sendReceipts?.({
      addresses: due ?? this.#lacking(node),
      read: (address) => sealReceipt(cluster(), address as IpAddress, kind, seal),
      watermark: sealWatermark(
        { position: this.position, gateways: [...cluster().world.gateways.keys()] },
        hello,
        seal,
      ),
      reset: due === undefined && watermark === undefined,
    });
  }

  #supplySoon(node: FencedNode): void {
    if (this.#behind.size === 0) this.#options.clock.defer(() => this.#supplyAll());
    this.#behind.add(node);
  }

  #supplyAll(): void {
    if (this.#options.term.held()) for (const node of this.#behind) this.supply(node);
  }

  #lacking({ name, kind, watermark }: FencedNode): readonly string[] {
    const { changed, history, cluster } = this.#options;
    const all = kind === "gateway" ? [...changed.keys()] : addressesOf(name, cluster());
    // The positions of a lease that the store has lost can't be compared with the store's.
    if (watermark === undefined || !history.hasLease(watermark)) return all;
    return all.filter((address) => !isBefore(changed.get(address) ?? watermark, watermark));
  }
}

function addressesOf(instance: string, cluster: ClusterState): readonly IpAddress[] {
  const addresses = new Set(cluster.addressesAt(instance));
  for (const [address, { standbys }] of cluster.inventory.settings)
    if (standbys?.includes(instance)) addresses.add(address);
  return [...addresses];
}
