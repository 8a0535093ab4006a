/** Decides when a peer gets a message about clients. Each number of a message takes a packet, so a long one leaves less often. Pure. */
import type { Judgement } from "../../core/clients/judgement.ts";
import type { IpAddress } from "../../core/flow/address.ts";
import { manyAddresses } from "../schedule.ts";
import type { Conclusion } from "./address-clients.ts";
import { type Message, numbersOf } from "./messages.ts";

const pausePerNumberMs = 2;
/** The agent looks every half second, so a message is repeated within a second. The peer's kernel keeps it for two. */
const repeatMs = 450;
/** The pause between two messages with the same {@link summaryOf}. */
const sameSummaryMs = 5_000;

interface Sent {
  readonly numbers: readonly number[];
  readonly summary: string | undefined;
  readonly atMs: number;
}

/**
 * The outcomes and the failures of many addresses, which a peer must learn at once. Undefined if the peer needs every message.
 * @param mayBePending a move is so recent that only `served` is a final outcome
 */
export function summaryOf(conclusions: readonly (Conclusion | undefined)[], mayBePending: boolean): string | undefined {
  const isServed = ({ findings, otherwise }: Judgement): boolean => otherwise === "served" && findings.length === 0;
  if (conclusions.length < manyAddresses) return undefined;
  if (mayBePending && !conclusions.every((each) => each?.judgement && isServed(each.judgement))) return undefined;
  return conclusions
    .map((each) => {
      const findings = each?.judgement?.findings.map(({ port, outcome }) => `${port} ${outcome}`);
      return `${each?.news?.counts?.failed} ${each?.judgement?.otherwise} ${findings}`;
    })
    .join();
}

export class MessagePace {
  readonly #sent = new Map<IpAddress, Sent>();

  /** Returns the numbers that the caller must send now. */
  due(peer: IpAddress, message: Message, summary: string | undefined, nowMs: number): readonly number[] {
    const last = this.#sent.get(peer);
    const sinceMs = nowMs - (last?.atMs ?? Number.NEGATIVE_INFINITY);
    // A peer keeps the last complete message while its first number arrives.
    if (summary !== undefined && summary === last?.summary && sinceMs < sameSummaryMs) return last.numbers.slice(0, 1);
    const numbers = numbersOf(message);
    const isSame = numbers.join() === last?.numbers.join();
    if (sinceMs < (isSame ? repeatMs : Math.min(numbers.length * pausePerNumberMs, repeatMs))) return [];
    this.#sent.set(peer, { numbers, summary, atMs: nowMs });
    return numbers;
  }
}
