/** Presents the connections of one drain to cut-choice.ts, and remembers those that it has chosen. */
import type { FlowKey } from "../../core/flow/flow.ts";
import { type ConntrackRecord, hasTrackingEntry } from "../../core/flow/observe.ts";
import type { EntryTimeouts } from "../../core/flow/progress.ts";
import type { Clock } from "../../runtime/clock.ts";
import { CutChoice, type Orders } from "./cut-choice.ts";
import type { ServedAddress } from "./served-address.ts";
import { SocketCuts } from "./socket-cuts.ts";

type OrderedAddress = Orders & Pick<ServedAddress, "private">;

export interface PartialCutsParts {
  readonly timeouts: { entryTimeouts(): EntryTimeouts };
  readonly clock: Pick<Clock, "monotonicMs">;
}

export class PartialCuts {
  readonly #parts: PartialCutsParts;
  readonly #choice = new CutChoice();
  readonly sockets = new SocketCuts(this.#choice);
  /** The ids of the translated connections that were chosen before, and are still in the last listing. */
  #entries: ReadonlySet<number> = new Set();
  /** The longest time that an established connection of IPVS has had left. Its timeout is at least this long. */
  #ipvsSeconds = 0;

  constructor(parts: PartialCutsParts) {
    this.#parts = parts;
  }

  get done(): readonly number[] {
    return this.#choice.done;
  }

  /** Whether an order or a reset is under way, so that every listing must cover all kinds of connections. */
  isBusy(address: OrderedAddress): boolean {
    return this.#choice.open(address).length > 0 || this.#entries.size > 0;
  }

  /** The translated connections to reset. That takes several steps, so each is returned until it has ended. */
  translated(records: readonly ConntrackRecord[], address: OrderedAddress): readonly ConntrackRecord[] {
    const trackedSeconds = records.some(hasTrackingEntry) ? this.#parts.timeouts.entryTimeouts().established : 0;
    for (const record of records)
      if (!hasTrackingEntry(record) && record.tcpState === "ESTABLISHED")
        this.#ipvsSeconds = Math.max(this.#ipvsSeconds, record.timeoutSeconds ?? 0);
    const open = records
      .filter(({ id }) => !this.#entries.has(id))
      .map((record) => {
        const established = hasTrackingEntry(record) ? trackedSeconds : this.#ipvsSeconds;
        const { original, reply, tcpState, unacknowledged, timeoutSeconds = established } = record;
        const { source: peer, destinationPort: port } = original.destination === address.private ? original : reply;
        // Every packet renews the timeout. In other states the kernel uses shorter ones.
        const isQuiet = tcpState === "ESTABLISHED" && unacknowledged === undefined;
        return { record, peer, port, silentMs: isQuiet ? (established - timeoutSeconds - 1) * 1_000 : 0 };
      });
    const chosen = this.#choice.choose("translated", open, address, this.#now()).map(({ record }) => record);
    const all = [...records.filter(({ id }) => this.#entries.has(id)), ...chosen];
    this.#entries = new Set(all.map(({ id }) => id));
    return all;
  }

  datagrams(keys: readonly FlowKey[], address: OrderedAddress): readonly FlowKey[] {
    const open = keys.map((key) => ({ key, peer: key.peer, port: key.port, silentMs: 0 }));
    return this.#choice.choose("datagrams", open, address, this.#now()).map(({ key }) => key);
  }

  #now(): number {
    return this.#parts.clock.monotonicMs();
  }
}
