/** Says when a process may count a busy host's connections again. */
import { countTcpSockets } from "../../host/kernel/sockets/socket-count.ts";
import type { Account, ProcessorBudget } from "../../runtime/processor-budget.ts";
import { drainBudget } from "../schedule.ts";

export class CountPace {
  readonly #budget: ProcessorBudget;
  #account: Account;
  /** The number of the host's TCP sockets when the budget for counts last ran out. */
  #sockets: number | undefined;

  constructor(budget: ProcessorBudget) {
    this.#budget = budget;
    this.#account = budget.open(drainBudget.counts);
  }

  /** If half of the sockets have closed, the drain may be over, and the next count costs only half. So that count need not wait. */
  isAffordable(): boolean {
    if (this.#account.waitMs() > 0) {
      const sockets = countTcpSockets() ?? 0;
      this.#sockets ??= sockets;
      if (sockets >= this.#sockets / 2) return false;
      this.#account = this.#budget.open(drainBudget.counts);
    }
    this.#sockets = undefined;
    return true;
  }

  measure<T>(count: () => T): T {
    using _cost = this.#account.measure();
    return count();
  }
}
