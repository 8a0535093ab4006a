/** Finds in a host's history of moves which connections the hook or a cut of its drain has closed. Pure. */
import type { Closing } from "../../core/maintenance/returning-clients.ts";
import type { FloatingAddress } from "../../host/dataplane/floating/layout.ts";
import type { RecordedMove } from "../history/moves.ts";

export interface DrainSoFar {
  /** The drain has ordered the hook. */
  readonly hasHook: boolean;
  /** Since this command last saw a connection. It counts while the history lacks the end of a move. */
  readonly idleMs: number;
  /** Milliseconds since the Unix epoch. */
  readonly nowMs: number;
}

export function closingsOf(
  addresses: readonly FloatingAddress[],
  moves: readonly Pick<RecordedMove, "address" | "connections" | "cut" | "endedAtMs">[],
  { hasHook, idleMs, nowMs }: DrainSoFar,
): Closing[] {
  const lastMoves = new Map(moves.map((move) => [move.address, move]));
  return addresses.flatMap(({ address }): Closing[] => {
    const { connections = 0, cut = 0, endedAtMs } = lastMoves.get(address) ?? {};
    // A clock that was set back must not prolong the wait.
    const agoMs = endedAtMs === undefined ? idleMs : Math.abs(nowMs - endedAtMs);
    if (hasHook && connections > 0) return [{ address, by: "hook", agoMs }];
    return cut > 0 ? [{ address, by: "cut", agoMs }] : [];
  });
}
