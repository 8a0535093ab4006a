/** What the election needs to keep a lease. In a coordinator's process `lease-thread.ts` implements it. */
import type { Lease } from "../store/stored.ts";

export interface LeaseRenewal {
  /** Resolves when leases can be renewed. */
  readonly ready: Promise<void>;
  /** The monotonic time by which the age of a lease is measured. */
  nowMs(): number;
  /** Begins to renew a lease whose creation began at `createdMs`, by {@link nowMs}. */
  hold(key: string, lease: Lease, writer: string, createdMs: number): void;
  /** Time since the beginning of the newest renewal that has succeeded. */
  ageMs(): number;
  /** Marks the lease as released and stops renewing it. */
  release(): void;
}
