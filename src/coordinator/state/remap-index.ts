/** The remaps that a leader knows, found by id, by address and by idempotency key; those that are open by themselves. */
import type { IpAddress } from "../../core/flow/address.ts";
import { hasEnded } from "../../core/remap/phase.ts";
import type { RemapRecord, RemapState } from "../../core/remap/record.ts";

export class RemapIndex {
  readonly #all = new Map<string, RemapState>();
  readonly #open = new Map<string, RemapState>();
  readonly #ended = new Set<string>();
  readonly #byAddress = new Map<IpAddress, Map<string, RemapState>>();
  readonly #byKey = new Map<string, string>();
  readonly #endedMax: number;
  readonly #isNeeded: (record: RemapRecord) => boolean;

  /** `endedMax`: number of ended remaps that are remembered. `isNeeded` keeps one of any age. */
  constructor(endedMax: number, isNeeded: (record: RemapRecord) => boolean) {
    this.#isNeeded = isNeeded;
    this.#endedMax = endedMax;
  }

  get all(): ReadonlyMap<string, RemapState> {
    return this.#all;
  }

  get open(): ReadonlyMap<string, RemapState> {
    return this.#open;
  }

  of(address: IpAddress): readonly RemapState[] {
    const own = this.#byAddress.get(address);
    return own === undefined ? [] : [...own.values()];
  }

  byKey(idempotencyKey: string): RemapState | undefined {
    return this.#all.get(this.#byKey.get(idempotencyKey) ?? "");
  }

  /** Adds or replaces a remap. Returns the addresses of ended ones that were forgotten for it. */
  put(state: RemapState): readonly IpAddress[] {
    const { id, address, idempotencyKey } = state.record;
    this.#all.set(id, state);
    this.#byKey.set(idempotencyKey, id);
    const siblings = this.#byAddress.get(address) ?? new Map<string, RemapState>();
    this.#byAddress.set(address, siblings.set(id, state));
    if (!hasEnded(state.record)) {
      this.#open.set(id, state);
      return [];
    }
    this.#open.delete(id);
    this.#ended.add(id);
    return this.#forgetOldest();
  }

  /** Ended remaps are needed while another remap of their address is open. */
  #forgetOldest(): readonly IpAddress[] {
    const forgotten: IpAddress[] = [];
    let excess = this.#ended.size - this.#endedMax;
    for (const id of this.#ended) {
      if (excess-- <= 0) break;
      const record = this.#all.get(id)?.record;
      const siblings = record && this.#byAddress.get(record.address);
      if (record === undefined || siblings === undefined || this.#isNeeded(record)) continue;
      if ([...siblings.values()].some((state) => !hasEnded(state.record))) continue;
      this.#ended.delete(id);
      this.#all.delete(id);
      if (this.#byKey.get(record.idempotencyKey) === id) this.#byKey.delete(record.idempotencyKey);
      siblings.delete(id);
      if (siblings.size === 0) this.#byAddress.delete(record.address);
      forgotten.push(record.address);
    }
    return forgotten;
  }
}
