/** Cuts the connections that the agent lets go, and records each of them once. */
import type { IpAddress } from "../../core/flow/address.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { Logger } from "../../runtime/log.ts";
import { cutConnections } from "../cut.ts";
import { type Connections, countOf } from "../kernel-reader.ts";
import { udpElement } from "../tables.ts";
import type { Loss } from "./causes.ts";
import type { LossLog } from "./loss-log.ts";

export interface CutsParts {
  readonly lossLog: LossLog;
  readonly stallWarnings: LossLog;
  /**
   * Whether an operator has asked for the move, with a drain here or by resuming a peer. Any other move may be a failover, even
   * while the hosts are still prepared.
   */
  isPlanned(address: IpAddress): boolean;
  readonly log: Logger;
  readonly clock: Clock;
  /** Called after a cut, which makes the last count out of date. */
  onCut(): void;
}

/**
 * The most cuts of translated connections that run at once. Each may take 3 s. A later sample finds the connections that this limit
 * has skipped.
 */
const translatingMax = 6;
/** Samples and counts may still show a connection after its cut. */
const rememberedMs = 5_000;

export class Cuts {
  readonly #parts: CutsParts;
  readonly #signal: AbortSignal;
  /** When a connection was last chosen. */
  readonly #chosenMs = new Map<bigint | number | string, number>();
  /** The sockets of the cuts that run. On a saturated host, a large cut takes longer than {@link rememberedMs}. */
  readonly #cutting = new Set<bigint>();
  #translating = 0;

  constructor(parts: CutsParts, signal: AbortSignal) {
    this.#parts = parts;
    this.#signal = signal;
  }

  /** @param reason absent: the connections have ended in the ordinary way */
  start(address: IpAddress, chosen: Partial<Connections>, reason?: Pick<Loss, "cause" | "port">): void {
    const { sockets = [], translated = [], udp = [] } = chosen;
    const fresh = {
      sockets: sockets.filter(({ cookie }) => !this.#cutting.has(cookie) && this.#choose(cookie)),
      translated: this.#translating < translatingMax ? translated.filter(({ id }) => this.#choose(id)) : [],
      udp: udp.filter((flow) => this.#choose(udpElement(flow))),
    };
    const count = countOf(fresh);
    if (count === 0) return;
    // The loss is recorded before the cut, so that `baton floating wait` finds the record when the connections are gone.
    if (reason !== undefined) this.#parts.lossLog.note([{ address, ...reason, count }]);
    void this.#cut(address, fresh, reason);
  }

  /** Cuts stalled connections that might still recover. A planned drain only reports them, because no failure has moved the address. */
  suspect(address: IpAddress, chosen: Partial<Connections>, reason: Pick<Loss, "cause" | "port">): void {
    const count = countOf({ sockets: [], translated: [], udp: [], ...chosen });
    if (!this.#parts.isPlanned(address)) this.start(address, chosen, reason);
    else if (count > 0 && this.#choose(`${address} ${reason.cause} ${reason.port}`))
      this.#parts.stallWarnings.note([{ address, ...reason, count }]);
  }

  /** Forgets earlier cuts, so that a connection that has survived its cut can be chosen again. */
  forgetOld(nowMs: number): void {
    for (const [id, chosenMs] of this.#chosenMs) {
      if (nowMs - chosenMs < rememberedMs) return;
      this.#chosenMs.delete(id);
    }
  }

  #choose(id: bigint | number | string): boolean {
    if (this.#chosenMs.has(id)) return false;
    this.#chosenMs.set(id, this.#parts.clock.monotonicMs());
    return true;
  }

  async #cut(address: IpAddress, chosen: Connections, reason?: Pick<Loss, "cause" | "port">): Promise<void> {
    const { log } = this.#parts;
    const signal = this.#signal;
    const translates = Number(chosen.translated.length > 0);
    this.#translating += translates;
    for (const { cookie } of chosen.sockets) this.#cutting.add(cookie);
    try {
      const { unresettable, absent } = await cutConnections(new Map([[address, chosen]]), {
        clock: this.#parts.clock,
        signal,
        forgets: true,
      });
      if (reason !== undefined && absent > 0) this.#parts.lossLog.note([{ address, ...reason, count: -absent }]);
      if (unresettable > 0)
        log.error({ address, unresettable }, "this kernel can't reset connections: stop their server");
      this.#parts.onCut();
    } catch (error) {
      if (!signal.aborted) log.error({ address, error }, "could not cut connections");
    } finally {
      this.#translating -= translates;
      for (const { cookie } of chosen.sockets) this.#cutting.delete(cookie);
    }
  }
}
