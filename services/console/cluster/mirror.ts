/**
 * Keeps the board equal to the cluster. One watch of the leader brings the state and its changes. While the leader's version
 * lacks that call, polls replace it, and messages on NATS say when a list is worth reading again.
 */

import { isUnknownCall } from "../../../src/cluster/rpc/client/leader-calls.ts";
import { askStatus } from "../../../src/cluster/rpc/client/status-client.ts";
import type { Board } from "../board.ts";
import type { RemapRow } from "../model/tables.ts";
import { type Connection, linkTimeoutMs } from "./connection.ts";
import { EventFeed } from "./event-feed.ts";
import { KnownCluster } from "./known-cluster.ts";
import { KnownRemaps } from "./known-remaps.ts";
import { Poll } from "./poll.ts";
import { type PollName, pollsOf } from "./polls.ts";

const retryMs = 1_000;
/** How often a console that polls tries the watch, because the leader may have been upgraded. */
const upgradePauseMs = 10_000;
const leaderlessStatusPace = { pauseMs: 5_000, rowMs: 1_000 } as const;

export class Mirror {
  readonly remaps: KnownRemaps;
  readonly events: EventFeed;
  readonly #connection: Connection;
  readonly #known: KnownCluster;
  readonly #leaderlessStatus: Poll;
  #polling: { readonly polls: ReadonlyMap<PollName, Poll>; readonly end: AbortController } | undefined;

  constructor(connection: Connection, board: Board) {
    this.#connection = connection;
    this.remaps = new KnownRemaps(board, connection.clock, () => this.#hurry("evacuations"));
    this.#known = new KnownCluster(connection, board, this.remaps);
    this.events = new EventFeed(connection, board, {
      onRemap: (remap) => this.#takeMessage(remap),
      onAction: () => this.changed(),
      onGap: () => this.#hurry("remaps"),
      onMembers: () => this.#hurry("link", "instances", "status"),
    });
    const read = (signal: AbortSignal): Promise<number> => this.#readLeaderlessStatus(signal);
    this.#leaderlessStatus = new Poll({ pace: () => leaderlessStatusPace, read }, connection.clock);
  }

  /** Says that somebody has changed the inventory. */
  changed(): void {
    this.#hurry("instances", "addresses", "evacuations");
  }

  /** Returns when the signal aborts. */
  async run(signal: AbortSignal): Promise<void> {
    await Promise.all([this.events.run(signal), this.#follow(signal), this.#leaderlessStatus.run(signal)]);
  }

  async #follow(signal: AbortSignal): Promise<void> {
    const { clock, faultOf } = this.#connection;
    while (!signal.aborted) {
      try {
        await this.#watch(signal);
      } catch (error) {
        if (signal.aborted) break;
        if (isUnknownCall(error)) this.#startPolls();
        else if (this.#polling === undefined) this.#lose(faultOf(error).message);
      }
      await clock.sleep(this.#polling ? upgradePauseMs : retryMs, signal).catch(() => undefined);
    }
    this.#endPolls();
  }

  async #watch(signal: AbortSignal): Promise<void> {
    const { client, clock } = this.#connection;
    const expectAnswer = (): Disposable =>
      clock.after(linkTimeoutMs, () => {
        if (this.#polling === undefined && !this.#known.isLost)
          this.#lose(`no leading coordinator has answered for ${linkTimeoutMs / 1_000} s`);
      });
    let silence = expectAnswer();
    try {
      for await (const change of client.watchCluster({ signal })) {
        this.#endPolls();
        this.#known.take(change);
        this.#known.confirm();
        silence[Symbol.dispose]();
        silence = expectAnswer();
      }
    } finally {
      silence[Symbol.dispose]();
    }
  }

  /** NATS brings a new phase sooner than the watch. Its figures may be older, and the watch would not correct them. */
  #takeMessage(remap: RemapRow): void {
    if (this.#polling !== undefined || this.remaps.phaseOf(remap.id) !== remap.phase) this.remaps.take(remap);
  }

  #lose(fault: string): void {
    if (!this.#known.isLost) this.#leaderlessStatus.hurry();
    this.#known.lose(fault);
  }

  /** Any coordinator can say why there is no leader. */
  async #readLeaderlessStatus(signal: AbortSignal): Promise<number> {
    const status = this.#known.isLost ? await askStatus(this.#connection.endpoints(), signal) : undefined;
    if (status !== undefined) this.#known.explainLoss(status);
    return status?.services.length ?? 0;
  }

  #startPolls(): void {
    if (this.#polling !== undefined) return;
    const polls = pollsOf(this.#connection, {
      take: (change) => this.#known.take(change),
      confirm: () => {
        if (this.#known.isLost) this.#hurry(...polls.keys());
        this.#known.confirm();
      },
      lose: (error) => this.#lose(this.#connection.faultOf(error).message),
      hasEvents: () => this.events.isLive,
    });
    this.#polling = { polls, end: new AbortController() };
    for (const poll of polls.values()) void poll.run(this.#polling.end.signal);
  }

  #endPolls(): void {
    this.#polling?.end.abort();
    this.#polling = undefined;
  }

  #hurry(...names: readonly PollName[]): void {
    for (const name of names) this.#polling?.polls.get(name)?.hurry();
  }
}
