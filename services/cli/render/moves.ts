/** Renders the moves of floating addresses as a table, as a drain's report and as JSON. */

import { formatDuration } from "../../../src/core/api/duration.ts";
import { type Json, timeText } from "../../../src/core/api/json.ts";
import { endedTexts, survivalText } from "../../../src/core/api/report.ts";
import { counted, formatCount } from "../../../src/core/api/units.ts";
import { areMany, drainedTexts, firstExceptions } from "../../../src/core/maintenance/many-addresses.ts";
import { closedOf, keptOf, lostOf, type RecordedMove, survivedOf } from "../../../src/floating/history/moves.ts";
import { table } from "./table.ts";
import type { Line } from "./text.ts";

const took = ({ atMs, endedAtMs = atMs }: RecordedMove): string => formatDuration(Math.max(0, endedAtMs - atMs));

const stateTexts: Readonly<Record<RecordedMove["state"], (move: RecordedMove) => string>> = {
  arrived: () => "see the old holder",
  unplanned: () => "none: the move was not planned",
  draining: ({ remaining }) => `${formatCount(remaining)} still open`,
  drained: (move) => `ended after ${took(move)}`,
  returned: (move) => `the address returned after ${took(move)}`,
  rebooted: (move) => `${formatCount(lostOf(move))} lost in a reboot`,
};

export function moveJson(move: RecordedMove): Json {
  const { address, state, peer, atMs, endedAtMs, connections, remaining, cut, letGo } = move;
  const [kept, survived] = [keptOf(move), survivedOf(move)];
  const { ended, interrupted } = closedOf(move);
  return {
    address,
    state,
    ...(peer !== undefined && { peer }),
    at: timeText(atMs),
    ...(endedAtMs !== undefined && { endedAt: timeText(endedAtMs) }),
    ...(state !== "arrived" && state !== "unplanned" && { connections, remaining, cut, lost: lostOf(move) }),
    ...(kept !== undefined && { kept }),
    ...(survived !== undefined && { survived }),
    ...(ended && { ended: { ...ended } }),
    ...(interrupted !== undefined && { interrupted }),
    letGo,
  };
}

export function moveTable(moves: readonly RecordedMove[]): Line[] {
  if (moves.length === 0) return [["This host has seen no move of a floating address."]];
  const rows = moves.map((move) => {
    const { address, state, peer = "not known", atMs, cut, letGo } = move;
    const survived = survivedOf(move);
    const cells =
      state === "arrived"
        ? [peer, "this host", "-", "-"]
        : ["this host", peer, survived === undefined ? "?" : formatCount(survived), formatCount(cut)];
    return [
      timeText(atMs).replace(/\.\d+/, ""),
      address,
      ...cells,
      formatCount(letGo),
      [stateTexts[state](move), ...endedTexts(closedOf(move))].join(", "),
    ];
  });
  const counts = ["SURVIVED", "CUT", "GIVEN UP"];
  return table(["TIME", "ADDRESS", "FROM", "TO", ...counts, "DRAIN"], rows, counts);
}

/** For a drain that has ended. Of many addresses, names only those whose connections baton has ended. */
export function moveReports(moves: readonly RecordedMove[]): string[] {
  if (!areMany(moves)) return moves.map(moveReport);
  const isPlain = ({ cut, letGo }: RecordedMove): boolean => cut + letGo === 0;
  const plain = moves
    .filter(isPlain)
    .map((move) => ({ ...closedOf(move), target: move.peer, survived: survivedOf(move) }));
  const exceptions = moves.filter((move) => !isPlain(move)).map(moveReport);
  return [...drainedTexts(plain), ...firstExceptions(exceptions, "baton floating history")];
}

export function moveReport(move: RecordedMove): string {
  const { address, peer, cut, letGo } = move;
  const fates = [...endedTexts(closedOf(move)), ...(cut > 0 ? [`${formatCount(cut)} cut`] : [])];
  const givenUp = letGo > 0 ? ` baton gave up ${counted(letGo, "other connection")}.` : "";
  return `${address} ${peer === undefined ? "left this host" : `moved to ${peer}`} and drained in ${took(move)}: ${survivalText(survivedOf(move), fates)}.${givenUp}`;
}
