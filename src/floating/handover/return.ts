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

/** Brings the addresses back, also without preemption. Returns those that have not come. */
export async function reclaim(handover: Handover): Promise<IpAddress[]> {
  const addresses = handover.given().map(({ address }) => address);
  const reclaimMs = Math.max(reclaimMinMs, returnMsOf(handover.mover.instances()));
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
