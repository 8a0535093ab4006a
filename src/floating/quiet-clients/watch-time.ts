/** Decides how long a drain waits before its move, so that each quiet UDP client sends once under baton's rules. Pure. */
import { quietClientMs } from "../../core/api/udp-policy.ts";
import type { HostListener } from "../../host/connections/listeners.ts";
import type { LastRest } from "./last-rest.ts";

/** What a deadline must leave for the handover. Scripts give a short deadline to move the addresses without a wait. */
const handoverMs = 30_000;

/**
 * Returns the time since the boot from which the rules know all clients of the server.
 * @param idleMs a flow that is silent for this long has ended anyway
 */
export function knownFromMs({ via }: Pick<HostListener, "via">, rest: LastRest, idleMs: number): number {
  // The kernel does not count the datagrams that it passes on by NAT or IPVS.
  const unseenUntilMs = via === "socket" ? rest.datagramUptimeMs : rest.endedUptimeMs;
  return unseenUntilMs === undefined ? 0 : unseenUntilMs + Math.min(quietClientMs, idleMs);
}

/** The longest watch that fits before a deadline in `leftMs`. */
export function watchLimitMs(leftMs: number | undefined): number {
  return leftMs === undefined ? Number.POSITIVE_INFINITY : Math.max(0, leftMs - handoverMs);
}
