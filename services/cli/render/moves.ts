/** Renders the moves of floating addresses as a table, as a drain's report and as JSON. */

import { formatDuration } from "../../../src/core/api/duration.ts";
import { type Json, timeText } from "../../../src/core/api/json.ts";
import { endedTexts } from "../../../src/core/api/report.ts";
import { formatCount } from "../../../src/core/api/units.ts";
import { reportSentences } from "../../../src/core/maintenance/drain-story.ts";
import { closedOf, keptOf, lostOf, type RecordedMove, survivedOf } from "../../../src/floating/history/moves.ts";
import { table } from "./table.ts";
import type { Line } from "./text.ts";

const tookMsOf = ({ atMs, endedAtMs = atMs }: RecordedMove): number => Math.max(0, endedAtMs - atMs);
const took = (move: RecordedMove): string => formatDuration(tookMsOf(move));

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

/** For a drain that has ended. */
export function moveReports(moves: readonly RecordedMove[]): string[] {
  const drained = moves.map((move) => {
    const { address, peer: target, cut, letGo } = move;
    return { ...closedOf(move), address, target, cut, letGo, tookMs: tookMsOf(move), survived: survivedOf(move) };
  });
  return reportSentences(drained, "baton floating history");
}
