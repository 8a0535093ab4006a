/** What has happened in a run, as far as the invariants need it. Unlike the store, it loses nothing. */
import type { IpAddress } from "../../../src/core/flow/address.ts";
import { hasEnded, hasReached, isFlipped, isSourceLost } from "../../../src/core/remap/phase.ts";
import type { RemapRecord } from "../../../src/core/remap/record.ts";

export class Ledger {
  /** Every record of a remap that the store has ever accepted, oldest first. */
  readonly records: RemapRecord[] = [];
  /** By id: the last of them. */
  readonly remaps = new Map<string, RemapRecord>();
  /** Instances that a witness could not reach, or whose check has failed. */
  readonly suspects = new Set<string>();
  /** Instances whose host was isolated or without power. */
  readonly failedHosts = new Set<string>();
  /** Ids of the remaps with a record that reached the store after the lease of a later leader (R13). */
  readonly late = new Set<string>();
  /** Ids of the remaps that an operator has asked to cut. */
  readonly askedToCut = new Set<string>();
  hasLostWrites = false;
  /** A coordinator's clock has missed a pause, so two coordinators may believe that they lead. */
  hasSuspended = false;

  add(record: RemapRecord): void {
    this.records.push(record);
    this.remaps.set(record.id, record);
  }

  remapsOf(address: IpAddress): readonly RemapRecord[] {
    return [...this.remaps.values()].filter((record) => record.address === address);
  }

  /** The remap of the address that has flipped last. */
  newestFlipped(address: IpAddress): RemapRecord | undefined {
    const flipped = this.remapsOf(address).filter(isFlipped);
    return flipped.sort((a, b) => Number(a.generation - b.generation)).at(-1);
  }

  /** The generation of the last flip of the address to the instance; 0 if there was none. */
  lastArrival(instance: string, address: IpAddress): bigint {
    const arrivals = this.remapsOf(address).filter((record) => record.target === instance && isFlipped(record));
    return arrivals.reduce((last, { generation }) => (generation > last ? generation : last), 0n);
  }

  /** The private address to which the edge should send the address; undefined before its first remap. */
  placeOf(address: IpAddress): IpAddress | undefined {
    return this.newestFlipped(address)?.targetPrivate ?? this.remapsOf(address)[0]?.sourcePrivate;
  }

  /** Whether a remap has given up the connections that the instance has under this generation of the address. */
  hasGivenUp(owner: string, address: IpAddress, generation: bigint): boolean {
    return this.records.some(
      (record) =>
        record.address === address &&
        record.source === owner &&
        record.generation > generation &&
        isFlipped(record) &&
        (!record.policy.follow || isSourceLost(record) || "released" in record.phase),
    );
  }

  /** Whether a failover has not waited for the instance, which holds this generation of the address (W3). */
  hasLeftBehind(holder: string, address: IpAddress, generation: bigint): boolean {
    return this.remapsOf(address).some(
      (record) =>
        record.failover?.unattended === true &&
        record.source === holder &&
        record.generation > generation &&
        hasReached(record.phase, "return"),
    );
  }

  /** The open failovers of the address that do not wait for the owners of its connections (W3). */
  unattended(address: IpAddress): readonly RemapRecord[] {
    return this.remapsOf(address).filter((record) => record.failover?.unattended === true && !hasEnded(record));
  }
}
