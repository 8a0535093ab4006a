/**
 * A node's part in failovers: it sends echo requests to the hosts of its {@link WatchOrder}, and says when a report is due.
 * It counts unanswered requests and not time, so a pause of this process makes no host look dead. A node that loses packets
 * itself waits for more of them (SPEC W15).
 */
import type { Silences } from "../../core/failover/former-holders.ts";
import { SilenceMemory } from "../../core/failover/silence-memory.ts";
import type { IpAddress } from "../../core/flow/address.ts";
import { heartbeatMs, type WatchOrder } from "../../core/node/state.ts";
import type { HostReport } from "../../core/node/status.ts";

export interface Echoes {
  send(to: IpAddress, tag: number): boolean;
  receive(): readonly number[];
}

const intervalMs = 190;
/** A host counts as silent after about a second. */
const unansweredMax = 5;
const tags = 2 ** 16;

interface Watched {
  readonly tag: number;
  readonly silences: SilenceMemory;
  unanswered: number;
  /** When the first of them was sent. */
  askedMs: number;
  /** Absent until the host has answered once. */
  answers?: boolean;
}

export class HostWatch {
  readonly #echoes: Echoes;
  readonly #linkPatience: () => number;
  #hosts: ReadonlyMap<IpAddress, Watched> = new Map();
  #lastTag = 0;
  #beats = false;
  #sentMs = Number.NEGATIVE_INFINITY;
  #reportedMs = Number.NEGATIVE_INFINITY;

  /** @param linkPatience the unanswered requests that prove nothing, because of losses on this node's LANs */
  constructor(echoes: Echoes, linkPatience = (): number => 0) {
    this.#echoes = echoes;
    this.#linkPatience = linkPatience;
  }

  /** A host has missed a request, and does not count as silent yet. The last request may still be under way. */
  get missesReply(): boolean {
    return [...this.#hosts.values()].some(({ answers, unanswered }) => answers === true && unanswered > 1);
  }

  watch({ hosts, heartbeat }: WatchOrder): void {
    const used = new Set(hosts.map((host) => this.#hosts.get(host)?.tag));
    const fresh = (): Watched => {
      do this.#lastTag = (this.#lastTag + 1) % tags;
      while (used.has(this.#lastTag));
      return { tag: this.#lastTag, silences: new SilenceMemory(), unanswered: 0, askedMs: 0 };
    };
    this.#hosts = new Map(hosts.slice(0, tags / 2).map((host) => [host, this.#hosts.get(host) ?? fresh()]));
    this.#beats = heartbeat;
  }

  /** Call it several times a second. Returns whether the node must report. */
  tick(nowMs: number): boolean {
    if (!this.#beats && this.#hosts.size === 0) return false;
    const answered = new Set(this.#echoes.receive());
    const sends = nowMs - this.#sentMs >= intervalMs;
    if (sends) this.#sentMs = nowMs;
    let isDue = nowMs - this.#reportedMs >= heartbeatMs - intervalMs / 2;
    const silenceMin = this.#silenceMin();
    for (const [host, watched] of this.#hosts) {
      const before = watched.answers;
      if (sends) watched.silences.round(!answered.has(watched.tag) && watched.unanswered > 0);
      if (answered.has(watched.tag) && before !== undefined) watched.silences.note(watched.unanswered - 1);
      if (answered.has(watched.tag)) Object.assign(watched, { unanswered: 0, answers: true });
      else if (before !== undefined && watched.unanswered >= silenceMin) watched.answers = false;
      if (watched.unanswered === 0) watched.askedMs = nowMs;
      if (sends && this.#echoes.send(host, watched.tag)) watched.unanswered++;
      isDue ||= watched.answers !== before;
    }
    if (isDue) this.#reportedMs = nowMs;
    return isDue;
  }

  silences(): Silences {
    const known = [...this.#hosts].filter(([, { answers }]) => answers !== undefined);
    return new Map(
      known.map(([host, { unanswered, askedMs }]) => [host, { unanswered, forMs: this.#sentMs - askedMs }]),
    );
  }

  reports(): HostReport[] {
    return [...this.#hosts].flatMap(([host, { answers }]) => (answers === undefined ? [] : [{ host, answers }]));
  }

  /** One host that answers without losses shows that this node's own link works. */
  #silenceMin(): number {
    const answering = [...this.#hosts.values()].filter(({ answers }) => answers === true);
    const least = answering.reduce((min, { silences }) => Math.min(min, silences.patience), Number.POSITIVE_INFINITY);
    return Math.max(unansweredMax, least, this.#linkPatience());
  }
}
