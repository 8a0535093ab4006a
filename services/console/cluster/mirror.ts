/**
 * Keeps the board equal to the cluster. Lists come from the leader, each at its own pace. Messages on NATS, which cost the
 * leader nothing, bring the changes of remaps at once and say when a list is worth reading again.
 */

import { natsUpgradeAdvice } from "../../../src/cluster/bus/nats-program.ts";
import { CallFailed } from "../../../src/cluster/rpc/client/failover.ts";
import { askStatus } from "../../../src/cluster/rpc/client/status-client.ts";
import type { ControlStatus } from "../../../src/core/api/status.ts";
import type { GatewayView, InstanceView } from "../../../src/core/api/views.ts";
import type { AccessFacts } from "../../../src/core/status/facts.ts";
import { judge } from "../../../src/core/status/judge.ts";
import { type Link, plain } from "../model/tables.ts";
import type { Board } from "./board.ts";
import { type Connection, countOwners, readCredentials, readTimeoutMs } from "./connection.ts";
import { EventFeed } from "./event-feed.ts";
import { KnownRemaps } from "./known-remaps.ts";
import { Poll, type PollPlan } from "./poll.ts";

/** A leader that does not answer within this time counts as lost. */
const linkTimeoutMs = 3_000;
/** Without NATS, only the list of open remaps shows that one has begun. */
const remapsPauseMs = { withEvents: 3_000, alone: 200 } as const;

type PollName = "link" | "instances" | "addresses" | "connections" | "remaps" | "evacuations" | "status" | "access";
const neededFirst: readonly PollName[] = ["instances", "addresses", "remaps"];

export class Mirror {
  readonly remaps: KnownRemaps;
  readonly events: EventFeed;
  readonly #connection: Connection;
  readonly #board: Board;
  readonly #polls: ReadonlyMap<PollName, Poll>;
  readonly #unread = new Set(neededFirst);
  #link: Link = {};
  #instances: readonly InstanceView[] = [];
  #gateways: readonly GatewayView[] = [];
  #control: ControlStatus | undefined;
  #access: AccessFacts | undefined;

  constructor(connection: Connection, board: Board) {
    this.#connection = connection;
    this.#board = board;
    this.remaps = new KnownRemaps(board, connection.clock, () => this.#hurry("evacuations"));
    this.events = new EventFeed(connection, board, {
      onRemap: (remap) => this.remaps.take(remap),
      onAction: () => this.changed(),
      onGap: () => this.#hurry("remaps"),
      onMembers: () => this.#hurry("link", "instances", "status"),
    });
    const plans = Object.entries(this.#plans()) as [PollName, PollPlan][];
    this.#polls = new Map(plans.map(([name, plan]) => [name, new Poll(plan, connection.clock)]));
  }

  /** Says that somebody has changed the inventory. */
  changed(): void {
    this.#hurry("instances", "addresses", "evacuations");
  }

  /** Returns when the signal aborts. */
  async run(signal: AbortSignal): Promise<void> {
    await Promise.all([this.events.run(signal), ...[...this.#polls.values()].map((poll) => poll.run(signal))]);
  }

  #plans(): Record<PollName, PollPlan> {
    const [board, events] = [this.#board, this.events];
    return {
      link: { pauseMs: 2_000, rowMs: 0, read: (signal) => this.#readLink(signal), onFailure: (e) => this.#lose(e) },
      instances: { pauseMs: 2_000, rowMs: 60, read: (signal) => this.#readInstances(signal) },
      addresses: { pauseMs: 5_000, rowMs: 12, read: (signal) => this.#readAddresses(signal) },
      connections: {
        pauseMs: 2_000,
        rowMs: 6,
        read: (signal) => this.#readConnections(signal),
        onFailure: () => board.note("counting", "failed"),
      },
      remaps: {
        get pauseMs() {
          return events.isLive ? remapsPauseMs.withEvents : remapsPauseMs.alone;
        },
        get rowMs() {
          return events.isLive ? 200 : 50;
        },
        read: (signal) => this.#readRemaps(signal),
      },
      evacuations: { pauseMs: 5_000, rowMs: 20, read: (signal) => this.#readEvacuations(signal) },
      status: { pauseMs: 20_000, rowMs: 1_000, read: (signal) => this.#readStatus(signal) },
      access: { pauseMs: 60_000, rowMs: 100, read: (signal) => this.#readAccess(signal) },
    };
  }

  #hurry(...names: readonly PollName[]): void {
    for (const name of names) this.#polls.get(name)?.hurry();
  }

  /** The list of gateways is the cheapest call that only a leader answers. */
  async #readLink(signal: AbortSignal): Promise<number> {
    const { client, clock } = this.#connection;
    this.#gateways = await client.listGateways({ signal, timeoutMs: linkTimeoutMs });
    this.#board.replace("gateways", new Map(plain(this.#gateways).map((row) => [row.name, row])));
    if (this.#link.fault !== undefined) this.#hurry(...this.#polls.keys());
    this.#setLink({ confirmedAtMs: clock.nowMs() });
    return 0;
  }

  #lose(error: unknown): void {
    if (this.#link.fault === undefined) this.#hurry("status");
    this.#setLink({ ...this.#link, fault: this.#connection.faultOf(error).message });
  }

  #setLink(link: Link): void {
    this.#link = link;
    this.#board.note("link", link);
    this.#judge();
  }

  async #readInstances(signal: AbortSignal): Promise<number> {
    const { client } = this.#connection;
    const terms = { signal, timeoutMs: readTimeoutMs };
    const [instances, floating] = await Promise.all([
      client.listInstances(terms),
      client.listFloatingAddresses({}, terms),
    ]);
    this.#instances = instances;
    const rows = instances.map(({ addresses: _, privateAddresses, lastSeenMs, ...view }) => ({
      ...view,
      privateAddresses: privateAddresses.length,
      // The time of a connected instance changes with every report.
      ...(!view.connected && lastSeenMs !== undefined && { lastSeenMs }),
    }));
    this.#board.replace("instances", new Map(plain(rows).map((row) => [row.name, row])));
    this.#board.replace("floating", new Map(plain(floating).map((row) => [row.address, row])));
    this.#hasRead("instances");
    return instances.length + floating.length;
  }

  async #readAddresses(signal: AbortSignal): Promise<number> {
    const rows = plain(await this.#connection.client.listAddresses({}, { signal, timeoutMs: readTimeoutMs }));
    this.#board.replace("addresses", new Map(rows.map((row) => [row.address, row])));
    this.#hasRead("addresses");
    return rows.length;
  }

  async #readConnections(signal: AbortSignal): Promise<number> {
    const { byAddress, complete } = await countOwners(this.#connection.client, undefined, signal);
    this.#board.replace("connections", byAddress);
    this.#board.note("counting", complete ? "complete" : "incomplete");
    return byAddress.size;
  }

  async #readRemaps(signal: AbortSignal): Promise<number> {
    const { client } = this.#connection;
    const terms = { signal, timeoutMs: readTimeoutMs };
    const missing = new Set(this.remaps.open().map(({ id }) => id));
    const open = plain(await client.listRemaps({ openOnly: true }, terms));
    for (const remap of open) {
      missing.delete(remap.id);
      this.remaps.take(remap, true);
    }
    for (const id of missing)
      try {
        this.remaps.take(plain(await client.getRemap(id, terms)), true);
      } catch (error) {
        if (!(error instanceof CallFailed && error.code === "UNKNOWN_REMAP")) throw error;
        this.remaps.forget(id);
      }
    this.#hasRead("remaps");
    return open.length;
  }

  async #readEvacuations(signal: AbortSignal): Promise<number> {
    const terms = { signal, timeoutMs: readTimeoutMs };
    const rows = plain(await this.#connection.client.listEvacuations({ openOnly: true }, terms));
    this.#board.replace("evacuations", new Map(rows.map((row) => [row.id, row])));
    return rows.reduce((sum, { moves }) => sum + moves.length, 0);
  }

  async #readStatus(signal: AbortSignal): Promise<number> {
    this.#control = await askStatus(this.#connection.endpoints(), signal);
    this.#judge();
    return this.#control?.services.length ?? 0;
  }

  async #readAccess(signal: AbortSignal): Promise<number> {
    this.#access = await readCredentials(this.#connection, signal);
    return this.#access.credentials.length;
  }

  #hasRead(name: PollName): void {
    this.#unread.delete(name);
    this.#board.note("isLoaded", this.#unread.size === 0);
    this.#judge();
  }

  /** The judgement of `baton status`, from the lists that are there already. */
  #judge(): void {
    const [control, isLost] = [this.#control, this.#link.fault !== undefined];
    if (control === undefined || (this.#unread.size > 0 && !isLost)) return;
    const nodes = { instances: this.#instances, gateways: this.#gateways, openRemaps: this.remaps.open() };
    const known = { control, nodes: isLost ? undefined : nodes, access: this.#access };
    const nowMs = this.#connection.clock.nowMs();
    this.#board.note("status", judge({ ...known, nowMs, isPartial: false, natsUpgradeAdvice }));
  }
}
