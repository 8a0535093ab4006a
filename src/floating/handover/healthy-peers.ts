/** Tells a peer that has failed from one whose test packets this host has just lost. */
import type { IpAddress } from "../../core/flow/address.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { PeerView } from "../survey.ts";

type Views = ReadonlyMap<IpAddress, readonly PeerView[]>;

/** Ten rounds of test packets. A saturated host drops packets, most of all while a command starts with a higher priority. */
const patienceMs = 5_000;
const pollMs = 250;

/** Returns the last views of the addresses for which no survey has found a healthy peer. */
export async function findWithoutPeer(
  survey: () => Views,
  { clock, signal }: { readonly clock: Clock; readonly signal: AbortSignal },
  deadlineMs: number = Number.POSITIVE_INFINITY,
): Promise<Views> {
  const unhealthy = () => [...survey()].filter(([, peers]) => peers.every(({ trouble }) => trouble));
  let views: Views = new Map(unhealthy());
  const endMs = Math.min(deadlineMs, clock.monotonicMs() + patienceMs);
  while (views.size > 0 && clock.monotonicMs() < endMs) {
    await clock.sleep(pollMs, signal);
    views = new Map(unhealthy().filter(([address]) => views.has(address)));
  }
  return views;
}
