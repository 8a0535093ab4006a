/**
 * Starts the regular comparisons of the flow table within their budgets: a scan of the sockets, and a listing of the addresses
 * that have flows with neither a socket nor events. It has no timer, so it never wakes an idle agent.
 */
import type { IpAddress } from "../../core/flow/address.ts";
import { ComparisonBudget, comparisonLimits } from "../../core/flow/comparison-budget.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { Logger } from "../../runtime/log.ts";

export interface RoundsParts {
  /** Runs the work when no listing runs, and none begins until it has ended. */
  inTurn(work: () => Promise<void>): Promise<void>;
  /** Returns the addresses that need a listing too. */
  scan(): Promise<ReadonlySet<IpAddress>>;
  /** Never rejects. */
  list(address: IpAddress, isRegular: boolean): Promise<void>;
  flows(): number;
  processorMs(): number;
  readonly clock: Clock;
  readonly log: Logger;
}

/** Without a flow, only a connection that caused no event can be missing. */
const emptyPauseMs = 20_000;
const listSoonMs = 1_000;

export class ComparisonRounds {
  readonly #parts: RoundsParts;
  readonly #sockets = new ComparisonBudget(comparisonLimits.sockets);
  readonly #entries = new ComparisonBudget(comparisonLimits.entries);
  readonly #soon = new Map<IpAddress, number>();
  #needListing: ReadonlySet<IpAddress> = new Set();
  #scannedMs: number;
  /** Processor time of all rounds, and the number of scans. */
  readonly counts = { processorMs: 0, scans: 0 };

  constructor(parts: RoundsParts) {
    this.#parts = parts;
    this.#scannedMs = parts.clock.monotonicMs();
    // The agent begins with a listing.
    this.#sockets.spend(0, 0, this.#scannedMs);
  }

  /** Lists the address once, whatever that costs. */
  listSoon(address: IpAddress): void {
    if (!this.#soon.has(address)) this.#soon.set(address, this.#parts.clock.monotonicMs() + listSoonMs);
  }

  /** `compares`: false while the table need not follow the kernel. */
  tick(compares: boolean): void {
    const { list, flows, clock } = this.#parts;
    const nowMs = clock.monotonicMs();
    for (const [address, dueMs] of this.#soon)
      if (dueMs <= nowMs && this.#soon.delete(address)) void list(address, false);
    if (!compares) return;
    if (nowMs >= this.#sockets.dueMs && (flows() > 0 || nowMs - this.#scannedMs >= emptyPauseMs)) this.#scan();
    if (this.#needListing.size > 0) void this.listIfDue(async () => undefined);
  }

  /** Runs a further listing with those that are wanted, unless their budget is spent. Rejects if that one fails. */
  listIfDue(further: () => Promise<void>): Promise<void> | undefined {
    if (this.#parts.clock.monotonicMs() < this.#entries.dueMs) return undefined;
    const addresses = this.#needListing;
    this.#needListing = new Set();
    return this.#within(this.#entries, async () => {
      await Promise.all(Array.from(addresses, (address) => this.#parts.list(address, true)));
      await further();
    });
  }

  #scan(): void {
    const { inTurn, scan, clock, log } = this.#parts;
    this.#scannedMs = clock.monotonicMs();
    this.#sockets.dueMs = Infinity;
    const work = async (): Promise<void> => {
      this.#needListing = await scan();
      this.counts.scans++;
    };
    inTurn(() => this.#within(this.#sockets, work)).catch((error: unknown) =>
      log.warn({ error }, "could not compare the flows with the sockets: trying again"),
    );
  }

  /** The cost includes what else the agent does meanwhile, so a busy agent compares less often. */
  async #within(budget: ComparisonBudget, work: () => Promise<void>): Promise<void> {
    const { processorMs, flows, clock } = this.#parts;
    const beforeMs = processorMs();
    budget.dueMs = Infinity;
    try {
      await work();
    } finally {
      const costMs = processorMs() - beforeMs;
      this.counts.processorMs += costMs;
      budget.spend(costMs, flows(), clock.monotonicMs());
    }
  }
}
