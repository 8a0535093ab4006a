/** What a coordinator and the thread that renews its lease share. */
import type { ConnectBusOptions } from "../../cluster/bus/nats.ts";
import type { HeldLease } from "./lease-writer.ts";

export interface LeaseWorkerStart {
  readonly bus: Pick<ConnectBusOptions, "servers" | "name">;
  /** The process's identity, which the thread can't share. Undefined: it has none. */
  readonly identityFile: string | undefined;
  readonly intervalMs: number;
  /** A lease that was not renewed for this long stays lost. */
  readonly validMs: number;
  /** {@link sharedTime} as indices; monotonic milliseconds, which are the same in all threads. */
  readonly times: BigInt64Array;
}

export const sharedTime = {
  /** When the newest renewal began that has succeeded. */
  renewed: 0,
  /** When the main thread ran last. */
  alive: 1,
} as const;

export type LeaseOrder =
  | ({ readonly kind: "hold" } & HeldLease)
  /** Marks the lease as released and stops renewing it. */
  | { readonly kind: "release" }
  | { readonly kind: "end" };

/**
 * A main thread that has not run for so long hangs. Its lease is no longer renewed, so that another coordinator can take
 * over.
 */
export const hangMs = 10_000;

export function sharedNowMs(): number {
  return Number(process.hrtime.bigint() / 1_000_000n);
}
