/** The return of this host's addresses after its drain has been undone. */
import type { IpAddress } from "../../core/flow/address.ts";
import type { FloatingAddress } from "../../host/dataplane/floating/layout.ts";
import type { Handover } from "./handover.ts";

const pollMs = 100;
const reclaimMs = 10_000;

/** Brings the addresses back, also without preemption. Returns those that have not come. */
export async function reclaim(handover: Handover): Promise<IpAddress[]> {
  const addresses = handover.given().map(({ address }) => address);
  using _preference = handover.mover.prefer(addresses, reclaimMs);
  // Clients fail meanwhile, so neither Ctrl-C nor a deadline ends this wait.
  return await untilBack(handover, reclaimMs, new AbortController().signal);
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
