/** This host's part in judging the clients of one floating address, through a planned drain and the return. Pure. */
import { AttemptCounter } from "../../core/clients/attempt-counter.ts";
import type { AttemptNotes } from "../../core/clients/attempts.ts";
import { BaselineWatch, type PastConnections } from "../../core/clients/baseline.ts";
import { type Judgement, judgeClients } from "../../core/clients/judgement.ts";
import type { IpAddress } from "../../core/flow/address.ts";
import type { Port } from "../../core/flow/port.ts";
import type { AddressNews, Message } from "./messages.ts";

export interface Look {
  /** Clients should send to this host. */
  readonly isHolder: boolean;
  notes(): AttemptNotes;
  readonly listening: readonly Port[];
  past(): readonly PastConnections[];
  /** See {@link BaselineWatch.report}. */
  arrivals(): ReadonlyMap<Port, number>;
  /** The last message of each peer that sends any. */
  readonly messages: ReadonlyMap<IpAddress, Message>;
  readonly nowMs: number;
}

export interface Conclusion {
  /** For the peers. */
  readonly news?: AddressNews;
  /** Undefined if the address has not moved to or from this host. */
  readonly judgement: Judgement | undefined;
  /** The peer that has reported as the new holder. */
  readonly holder?: IpAddress | undefined;
  /** This host holds the address, and a move should wait until it has counted more clients. */
  readonly lacksBaseline?: boolean;
}

/** A peer's agent notices a move within this time. */
const noticeMs = 2_000;
/** The first clients may come before this agent has noticed that its host holds the address. So it counts from this much earlier. */
const earlierMs = 500;

export class AddressClients {
  readonly #address: IpAddress;
  /** Of this host's last time as the holder. While that lasts, its counts are also those of the move to this host. */
  #watch: BaselineWatch | undefined;
  #movedMs: number | undefined;
  /** The last two readings from while this host was not the holder, the older one first. */
  #readings: readonly { readonly notes: AttemptNotes; readonly atMs: number }[] = [];

  constructor(address: IpAddress, isHolder: boolean, nowMs: number) {
    this.#address = address;
    if (isHolder) this.#watch = new BaselineWatch(new AttemptCounter(nowMs));
  }

  /** Call it when the rules return after a pause. A holder's counts from before would be no baseline. */
  restartCounts(nowMs: number): void {
    if (this.#watch?.hasMoved === false) this.#watch = new BaselineWatch(new AttemptCounter(nowMs));
  }

  conclude(look: Look): Conclusion {
    const { isHolder, messages, nowMs } = look;
    if (isHolder !== (this.#watch?.hasMoved === false)) this.#noteMove(look);
    if (!isHolder && nowMs - (this.#readings.at(-1)?.atMs ?? -Infinity) >= earlierMs)
      this.#readings = [...this.#readings.slice(-1), { notes: look.notes(), atMs: nowMs }];
    const watch = this.#watch;
    if (watch === undefined) return { judgement: undefined };
    const heard = Array.from(messages, ([peer, message]) => ({ peer, ...message[this.#address] }));
    if (isHolder) {
      watch.counter.note(look.notes(), look.listening, nowMs);
      return {
        news: { counts: watch.counter.counts },
        judgement: heard.find(({ judgement }) => judgement)?.judgement ?? this.#withoutPeer(look),
        lacksBaseline: watch.report(new Map(), nowMs).isShort,
      };
    }
    const baseline = watch.report(look.arrivals(), nowMs);
    const holder = heard.find(({ counts }) => counts);
    if (holder === undefined) return { judgement: this.#withoutPeer(look) };
    const judgement = judgeClients(holder.counts, baseline);
    return { news: { judgement }, judgement, holder: holder.peer };
  }

  #noteMove({ isHolder, past, listening, nowMs }: Look): void {
    const [earlier] = this.#readings;
    this.#readings = [];
    this.#movedMs = nowMs;
    if (isHolder) {
      this.#watch = new BaselineWatch(new AttemptCounter(nowMs));
      if (earlier !== undefined) this.#watch.counter.note(earlier.notes, listening, earlier.atMs);
    } else this.#watch?.noteMove(past(), nowMs);
  }

  #withoutPeer({ messages, nowMs }: Look): Judgement | undefined {
    if (this.#movedMs === undefined) return undefined;
    const willSpeak = nowMs - this.#movedMs < noticeMs && messages.size > 0;
    return { findings: [], otherwise: willSpeak ? "pending" : "unknown" };
  }
}
