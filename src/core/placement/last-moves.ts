/** Keeps each member's last move in the epochs, so that every coordinator can say why a shard has moved. */
import type { Assignment } from "./assignment.ts";
import { type CopyMove, moveText } from "./move.ts";

/** Twice the number of members that an epoch can name. */
const membersMax = 128;

export function withLastMoves(next: Assignment, moves: readonly CopyMove[], atMs: number): Assignment {
  const lastMoves = new Map(next.lastMoves);
  for (const move of moves)
    for (const name of [move.from, move.to]) {
      if (name === undefined) continue;
      lastMoves.delete(name);
      lastMoves.set(name, { atMs: Math.round(atMs), text: moveText(move) });
    }
  return { ...next, lastMoves: new Map([...lastMoves].slice(-membersMax)) };
}
