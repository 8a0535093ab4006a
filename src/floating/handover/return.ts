/** The return of this host's addresses after its drain has been undone. */
import type { IpAddress } from "../../core/flow/address.ts";
import type { FloatingAddress } from "../../host/dataplane/floating/layout.ts";
import type { Instance } from "../keepalived/instances.ts";
import type { Handover } from "./handover.ts";

const pollMs = 100;
const reclaimMinMs = 10_000;
/** keepalived preempts within this many intervals between advertisements. */
const preemptionIntervals = 4;
/** keepalived then has this long to add the addresses. */
const marginMs = 2_000;

/** The time within which a mover that prefers this host returns its addresses. One without instances counts as keepalived's default. */
export function returnMsOf(instances: readonly Pick<Instance, "intervalMs">[]): number {
  return preemptionIntervals * Math.max(1_000, ...instances.map(({ intervalMs }) => intervalMs)) + marginMs;
}

export interface Reclaimed {
  /** The addresses that have not come. */
  readonly absent: readonly IpAddress[];
  /** The mover prefers a peer, and this host now keeps the addresses against it. */
  readonly isHeld: boolean;
}

/**
 * Brings the addresses back, also without preemption.
 * @param hasPeerFailed a peer has failed the clients, so it must not get the addresses again by its higher priority
 */
export async function reclaim(handover: Handover, hasPeerFailed: boolean): Promise<Reclaimed> {
  const addresses = handover.given().map(({ address }) => address);
  if (addresses.length === 0 || (!hasPeerFailed && addresses.every((address) => handover.has(address))))
    return { absent: [], isHeld: false };
  const reclaimMs = Math.max(reclaimMinMs, returnMsOf(handover.mover.instances()));
  using preference = handover.mover.prefer(addresses, reclaimMs);
  // Clients fail meanwhile, so neither Ctrl-C nor a deadline ends this wait.
  const absent = await untilBack(handover, reclaimMs, new AbortController().signal);
  const outranked = (hasPeerFailed && preference?.outranked()) || [];
  if (outranked.length > 0) handover.hold(outranked);
  return { absent, isHeld: outranked.length > 0 };
}

/** Returns the addresses that have not come back in time. */
export async function untilBack(handover: Handover, limitMs: number, signal: AbortSignal): Promise<IpAddress[]> {
  const { clock, mover } = handover;
  const isAway = (entry: FloatingAddress): boolean =>
    !handover.has(entry.address) || (mover.fallsBack && handover.holdersOf(entry).length > 0);
  for (const endMs = clock.monotonicMs() + limitMs; ; await clock.sleep(pollMs, signal)) {
    const away = handover.given().filter(isAway);
    if (away.length === 0 || clock.monotonicMs() >= endMs) return away.map(({ address }) => address);
  }
}
