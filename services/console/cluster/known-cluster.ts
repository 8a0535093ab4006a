/** Puts the changes of a cluster on the board, with the state of the link and the judgement of `baton status`. */
import { natsUpgradeAdvice } from "../../../src/cluster/bus/nats-program.ts";
import { CallFailed } from "../../../src/cluster/rpc/client/failover.ts";
import {
  applyRows,
  type ClusterAccess,
  type ClusterChange,
  type ClusterRows,
  type ClusterTable,
  rowKeys,
  type TableChange,
  type TableChanges,
  withoutReportTime,
} from "../../../src/core/api/cluster-change.ts";
import type { Remap } from "../../../src/core/api/remap.ts";
import type { ControlStatus } from "../../../src/core/api/status.ts";
import type { FloatingAddressView, GatewayView, InstanceView, MemberView } from "../../../src/core/api/views.ts";
import { dutiesIn } from "../../../src/core/status/duties.ts";
import { judge } from "../../../src/core/status/judge.ts";
import type { Board } from "../board.ts";
import { type Link, plain, type Rows } from "../model/tables.ts";
import { type Connection, ownersOf, readTimeoutMs } from "./connection.ts";
import type { KnownRemaps } from "./known-remaps.ts";

type Copied = Exclude<ClusterTable, "remaps">;

const boardRows: { readonly [Name in Copied]: (row: ClusterRows[Name]) => Rows[Name] } = {
  instances(view) {
    const { addresses: _, ...row } = withoutReportTime(view);
    return plain(row);
  },
  gateways: plain,
  addresses: plain,
  floating: plain,
  connections: ownersOf,
  evacuations: plain,
};

const judged: readonly (keyof ClusterChange)[] = [
  "isFirst",
  "instances",
  "gateways",
  "addresses",
  "floating",
  "remaps",
  "status",
  "access",
];
/** The link's time and the judgement are renewed this often without a change. */
const renewMs = 1_000;
/** The members are read this often while an instance is cordoned and has no address. */
const membersPeriodMs = 5_000;

export class KnownCluster {
  readonly #connection: Connection;
  readonly #board: Board;
  readonly #remaps: KnownRemaps;
  readonly #unread = new Set<ClusterTable>(["instances", "addresses", "remaps"]);
  readonly #instances = new Map<string, InstanceView>();
  readonly #gateways = new Map<string, GatewayView>();
  readonly #floating = new Map<string, FloatingAddressView>();
  /** Remaps that the leader no longer lists as open, and whose end the console has not seen. */
  readonly #missing = new Set<string>();
  /** What a new leader has not sent yet. It holds the instances back while one of them is missing. */
  #outdated: readonly (keyof ClusterChange)[] = [];
  #isAsking = false;
  #members: readonly MemberView[] | undefined;
  #membersDueMs = 0;
  #link: Link = {};
  #control: ControlStatus | undefined;
  #controlWhileLost: ControlStatus | undefined;
  #access: ClusterAccess | undefined;

  constructor(connection: Connection, board: Board, remaps: KnownRemaps) {
    this.#connection = connection;
    this.#board = board;
    this.#remaps = remaps;
  }

  get isLost(): boolean {
    return this.#link.fault !== undefined;
  }

  take(change: ClusterChange): void {
    const { instances, gateways, floating, remaps, counting } = change;
    for (const name of Object.keys(boardRows) as Copied[]) this.#copy(name, change);
    if (instances) applyRows(this.#instances, instances, rowKeys.instances);
    if (gateways) applyRows(this.#gateways, gateways, rowKeys.gateways);
    if (floating) applyRows(this.#floating, floating, rowKeys.floating);
    if (remaps) this.#takeRemaps(remaps);
    if (counting) this.#board.note("counting", counting);
    this.#control = change.status ?? this.#control;
    this.#access = change.access ?? this.#access;
    if (change.isFirst) this.#outdated = ["instances", "gateways", "status"];
    this.#outdated = this.#outdated.filter((name) => !(name in change));
    for (const name of this.#unread) if (name in change) this.#unread.delete(name);
    this.#board.note("isLoaded", this.#unread.size === 0);
    if (judged.some((name) => name in change)) this.#judge();
    if (!this.#isAsking) void this.#askForMissing();
  }

  /** The leader has answered. */
  confirm(): void {
    const nowMs = this.#connection.clock.nowMs();
    this.#controlWhileLost = undefined;
    if (this.isLost || Math.abs(nowMs - (this.#link.confirmedAtMs ?? 0)) >= renewMs)
      this.#setLink({ confirmedAtMs: nowMs });
  }

  lose(fault: string): void {
    this.#setLink({ ...this.#link, fault });
  }

  /** Takes the status of any coordinator, until the leader answers again. */
  explainLoss(status: ControlStatus): void {
    if (this.isLost) this.#controlWhileLost = status;
    this.#judge();
  }

  #setLink(link: Link): void {
    this.#link = link;
    this.#board.note("link", link);
    this.#judge();
  }

  #copy<Name extends Copied>(name: Name, change: TableChanges): void {
    const table = change[name];
    if (table === undefined) return;
    const rows = new Map(table.rows.map((row) => [rowKeys[name](row), boardRows[name](row)]));
    if (table.isWhole) this.#board.replace(name, rows);
    else for (const [key, row] of rows) this.#board.set(name, key, row);
    for (const key of table.removed) this.#board.set(name, key, null);
  }

  #takeRemaps({ isWhole, rows, removed }: TableChange<Remap>): void {
    for (const id of isWhole ? this.#remaps.open().map((open) => open.id) : removed) this.#missing.add(id);
    for (const remap of rows) {
      this.#missing.delete(remap.id);
      this.#remaps.take(plain(remap), true);
    }
  }

  /** After a failure, the next change of the cluster starts it again. */
  async #askForMissing(): Promise<void> {
    this.#isAsking = true;
    for (const id of this.#missing) {
      try {
        const remap = await this.#connection.client.getRemap(id, { timeoutMs: readTimeoutMs });
        if (this.#missing.delete(id)) this.#remaps.take(plain(remap), true);
      } catch (error) {
        if (!(error instanceof CallFailed && error.code === "UNKNOWN_REMAP")) break;
        if (this.#missing.delete(id)) this.#remaps.forget(id);
      }
    }
    this.#isAsking = false;
  }

  /** Only the members say who accepts the shards of a drained instance. The next judgement uses them. */
  async #askForMembers(): Promise<void> {
    const { client, clock } = this.#connection;
    if (clock.monotonicMs() < this.#membersDueMs) return;
    this.#membersDueMs = clock.monotonicMs() + membersPeriodMs;
    this.#members = await client.listMembers({ timeoutMs: membersPeriodMs }).catch(() => undefined);
  }

  #judge(): void {
    const control = this.#controlWhileLost ?? this.#control;
    if (control === undefined || (this.#unread.size > 0 && !this.isLost)) return;
    const nodes = {
      instances: byKey(this.#instances),
      gateways: byKey(this.#gateways),
      floating: byKey(this.#floating),
      openRemaps: this.#remaps.open(),
    };
    const known = { control, nodes: this.isLost ? undefined : nodes, access: this.#access };
    const nowMs = this.#connection.clock.nowMs();
    const judgement = judge({ ...known, nowMs, isPartial: false, natsUpgradeAdvice });
    const dutiesOf = dutiesIn({ control, instances: nodes.instances, members: this.#members });
    const empty = nodes.instances.filter(({ addresses }) => addresses.length === 0);
    if (empty.some(({ cordoned }) => cordoned) && !this.isLost) void this.#askForMembers();
    this.#board.note("duties", Object.fromEntries(empty.map((one) => [one.name, dutiesOf(one)])));
    this.#board.note("status", judgement.health === "healthy" && this.#outdated.length > 0 ? null : judgement);
  }
}

function byKey<Row>(rows: ReadonlyMap<string, Row>): Row[] {
  return [...rows].sort(([left], [right]) => (left < right ? -1 : 1)).map(([, row]) => row);
}
