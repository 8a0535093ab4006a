/** Keeps an answer about the rules of nftables until any program runs a transaction. Asking for that takes one short request. */
import type { NetlinkSocket } from "../netlink/netlink.ts";
import { rulesetGeneration } from "./forward-filters.ts";

export class RulesetMemo<Answer> {
  #last: { readonly generation: number | undefined; readonly answer: Answer } | undefined;

  get(netfilter: NetlinkSocket, read: () => Answer): Answer {
    const generation = rulesetGeneration(netfilter);
    if (generation === undefined || this.#last?.generation !== generation) this.#last = { generation, answer: read() };
    return this.#last.answer;
  }

  forget(): void {
    this.#last = undefined;
  }
}
