/** This host's part in judging the clients of one floating address, through a planned drain and the return. Pure. */
import { type Judgement, judgeClients } from "../../core/clients/judgement.ts";
import { SourceVisits } from "../../core/clients/source-visits.ts";
import { TargetVisits } from "../../core/clients/target-visits.ts";
import type { NotedVisit, ServedVisit } from "../../core/clients/visits.ts";
import type { IpAddress } from "../../core/flow/address.ts";
import type { Port } from "../../core/flow/port.ts";
import { judgementIn, numbersOfJudgement, numbersOfReport, type Round, reportIn } from "./messages.ts";

export interface Look {
  /** Clients should send to this host. */
  readonly isHolder: boolean;
  /** See {@link SourceVisits.report}. */
  readonly isAnnounced: boolean;
  readonly noted: readonly NotedVisit[];
  readonly listening: readonly Port[];
  listServed(): readonly ServedVisit[];
  /** The last round of each peer. It is empty if the peer's agent is older or does not run. */
  readonly rounds: ReadonlyMap<IpAddress, Round>;
  readonly nowMs: number;
}

export interface Conclusion {
  /** For the peers. */
  readonly numbers: readonly number[];
  /** Undefined if the address has not moved to or from this host. */
  readonly judgement: Judgement | undefined;
  /** The peer that has reported as the new holder. */
  readonly holder?: IpAddress | undefined;
}

/** A peer's agent notices a move within this time. */
const noticeMs = 2_000;

export class AddressClients {
  readonly #address: IpAddress;
  #source: SourceVisits | undefined;
  /** Only while this host is the holder. */
  #target: TargetVisits | undefined;
  #movedMs: number | undefined;

  constructor(address: IpAddress, isHolder: boolean, nowMs: number) {
    this.#address = address;
    if (isHolder) this.#beginHolding(nowMs);
  }

  conclude(look: Look): Conclusion {
    const { isHolder, noted, rounds, nowMs } = look;
    const address = this.#address;
    if (isHolder !== (this.#target !== undefined)) this.#noteMove(look);
    const source = this.#source?.report(noted, look.isAnnounced, nowMs);
    if (source === undefined) return { numbers: [], judgement: undefined };
    if (this.#target !== undefined) {
      const [judgement = this.#withoutPeer(look)] = [...rounds.values()].flatMap(
        (round) => judgementIn(round, address) ?? [],
      );
      return { numbers: numbersOfReport(address, this.#target.report(noted, look.listening, nowMs)), judgement };
    }
    const [heard] = [...rounds].flatMap(([holder, round]) => {
      const report = reportIn(round, address, source.known);
      return report === undefined ? [] : { holder, report };
    });
    if (heard === undefined) return { numbers: [], judgement: this.#withoutPeer(look) };
    const judgement = judgeClients(source, heard.report);
    return { numbers: numbersOfJudgement(address, judgement), judgement, holder: heard.holder };
  }

  #noteMove({ isHolder, listServed, nowMs }: Look): void {
    this.#movedMs = nowMs;
    this.#target = undefined;
    if (isHolder) this.#beginHolding(nowMs);
    else this.#source?.noteMove(listServed(), nowMs);
  }

  #beginHolding(nowMs: number): void {
    this.#source = new SourceVisits();
    this.#target = new TargetVisits(nowMs);
  }

  #withoutPeer({ rounds, nowMs }: Look): Judgement | undefined {
    if (this.#movedMs === undefined) return undefined;
    const willSpeak = nowMs - this.#movedMs < noticeMs && [...rounds.values()].some(({ size }) => size > 0);
    return { findings: [], otherwise: willSpeak ? "pending" : "unknown" };
  }
}
