/** The tables of a watch that come from the leader's memory. They have the same views as the lists. */
import { isDeepStrictEqual } from "node:util";
import {
  applyRows,
  type TableChange,
  type TableChanges,
  wholeTable,
  withoutReportTime,
} from "../../core/api/cluster-change.ts";
import { type Evacuation, isOpen } from "../../core/api/evacuation.ts";
import { hasEnded } from "../../core/api/goal.ts";
import type { Remap } from "../../core/api/remap.ts";
import type { FloatingAddressView, InstanceView } from "../../core/api/views.ts";
import type { IpAddress } from "../../core/flow/address.ts";
import { remapOf } from "../../core/remap/view.ts";
import type { Leader } from "../leader.ts";
import { type AwaitedNodes, nodesOfList, nodesWithPendingReceipts, reasonToWait } from "../nodes/arrivals.ts";
import { StaleRows } from "./stale-rows.ts";

type Steps<Row> = Generator<void, TableChange<Row>>;

/** So many instances are read in each round without a reason, in case their views depend on more than StaleRows knows. */
const rereadDefault = 5;

export class LeaderTables implements Disposable {
  readonly #leader: Leader;
  readonly #stale: StaleRows;
  readonly #reread: number;
  readonly #listening = new DisposableStack();
  readonly #staleEvacuations: Set<string>;
  readonly #remaps = new Map<string, Remap>();
  readonly #evacuations = new Map<string, Evacuation>();
  #floating = new Map<IpAddress, FloatingAddressView>();
  #toReread: string[] = [];

  constructor(leader: Leader, reread = rereadDefault) {
    this.#leader = leader;
    this.#reread = reread;
    this.#stale = this.#listening.use(new StaleRows(leader.cluster));
    for (const { record } of leader.cluster.openRemaps()) this.#stale.remaps.add(record.id);
    this.#staleEvacuations = new Set(leader.evacuations.list(true).map(({ id }) => id));
    this.#listening.use(leader.evacuations.onChange((id) => this.#staleEvacuations.add(id)));
  }

  [Symbol.dispose](): void {
    this.#listening.dispose();
  }

  /** In short steps: all rows of a table at first, and then those that may have changed. */
  *changes(): Generator<void, TableChanges> {
    const { inventory } = this.#leader;
    const areHere = (nodes: AwaitedNodes): boolean => reasonToWait(nodes, this.#leader) === undefined;
    const hasAgents = areHere(nodesOfList("agents"));
    this.#stale.look();
    // Remaps go before addresses, so that no reader sees the end of a remap before the new holder.
    return {
      evacuations: yield* this.#readEvacuations(),
      remaps: yield* this.#readRemaps(),
      ...(hasAgents && { floating: yield* this.#readFloating(), instances: yield* this.#readInstances() }),
      ...(areHere(nodesWithPendingReceipts) && {
        addresses: yield* read(this.#stale.addresses, (address) => inventory.address(address)),
      }),
      ...(areHere(nodesOfList("gateways")) && { gateways: wholeTable(inventory.gateways().map(withoutReportTime)) }),
    };
  }

  #readFloating(): Steps<FloatingAddressView> {
    if (this.#stale.floating.size > 0)
      this.#floating = new Map(this.#leader.cluster.floating.views("").map((view) => [view.address, view]));
    return read(this.#stale.floating, (address) => this.#floating.get(address));
  }

  #readInstances(): Steps<InstanceView> {
    const { cluster, inventory } = this.#leader;
    const { instances, addresses } = this.#stale;
    // A floating address that is also mapped is a trouble of its hosts.
    for (const address of addresses)
      for (const { instance } of this.#floating.get(address)?.hosts ?? []) instances.add(instance);
    if (this.#toReread.length === 0) this.#toReread = [...cluster.world.agents.keys()];
    for (const name of this.#toReread.splice(0, this.#reread)) instances.add(name);
    return read(instances, (name) => {
      const view = inventory.instance(name);
      return view && withoutReportTime(view);
    });
  }

  *#readRemaps(): Steps<Remap> {
    const change = yield* read(this.#stale.remaps, (id) => {
      const state = this.#leader.cluster.remaps.get(id);
      return state && { ...remapOf(state), samples: [] };
    });
    return keepOpen<Remap>(this.#remaps, change, hasEnded);
  }

  *#readEvacuations(): Steps<Evacuation> {
    for (const id of this.#evacuations.keys()) this.#staleEvacuations.add(id);
    const change = yield* read(this.#staleEvacuations, (id) => {
      const found = this.#leader.evacuations.get(id);
      return found.ok ? found.value : undefined;
    });
    return keepOpen(this.#evacuations, change, (evacuation) => !isOpen(evacuation));
  }
}

/** Empties `stale`. A key that is added between the steps stays for the next round. */
function* read<Key extends string, Row>(stale: Set<Key>, viewOf: (key: Key) => Row | undefined): Steps<Row> {
  const keys = [...stale];
  stale.clear();
  const [rows, removed]: [Row[], Key[]] = [[], []];
  for (const key of keys) {
    const row = viewOf(key);
    if (row === undefined) removed.push(key);
    else rows.push(row);
    yield;
  }
  return { isWhole: false, rows, removed };
}

/** Removes the rows that have ended. Leaves out those that `open` has already, because they are costly to encode. */
function keepOpen<Row extends { readonly id: string }>(
  open: Map<string, Row>,
  { rows, removed }: TableChange<Row>,
  isEnded: (row: Row) => boolean,
): TableChange<Row> {
  const change = {
    isWhole: false,
    rows: rows.filter((row) => !isDeepStrictEqual(row, open.get(row.id))),
    removed: [...removed, ...rows.filter(isEnded).map(({ id }) => id)],
  };
  applyRows(open, change, ({ id }) => id);
  return change;
}
