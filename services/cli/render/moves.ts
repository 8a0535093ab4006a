/** Renders the moves of floating addresses as a table, as a drain's report and as JSON. */
import { formatDuration } from "../../../src/core/api/duration.ts";
import { type Json, timeText } from "../../../src/core/api/json.ts";
import { counted, formatCount } from "../../../src/core/api/units.ts";
import { interruptedOf, keptOf, lostOf, type RecordedMove } from "../../../src/floating/history/moves.ts";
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

function interruptedText(move: RecordedMove): string {
  const count = interruptedOf(move);
  return count === 0 ? "" : `, ${formatCount(count)} ended when the server stopped`;
}

export function moveJson(move: RecordedMove): Json {
  const { address, state, peer, atMs, endedAtMs, connections, remaining, cut, letGo } = move;
  const kept = keptOf(move);
  return {
    address,
    state,
    ...(peer !== undefined && { peer }),
    at: timeText(atMs),
    ...(endedAtMs !== undefined && { endedAt: timeText(endedAtMs) }),
    ...(state !== "arrived" && state !== "unplanned" && { connections, remaining, cut, lost: lostOf(move) }),
    ...(kept !== undefined && { kept }),
    ...(interruptedOf(move) > 0 && { interrupted: interruptedOf(move) }),
    letGo,
  };
}

export function moveTable(moves: readonly RecordedMove[]): Line[] {
  if (moves.length === 0) return [["This host has seen no move of a floating address."]];
  const rows = moves.map((move) => {
    const { address, state, peer = "not known", atMs, cut, letGo } = move;
    const kept = keptOf(move);
    const cells =
      state === "arrived"
        ? [peer, "this host", "-", "-"]
        : ["this host", peer, kept === undefined ? "?" : formatCount(kept), formatCount(cut)];
    return [
      timeText(atMs).replace(/\.\d+/, ""),
      address,
      ...cells,
      formatCount(letGo),
      stateTexts[state](move) + interruptedText(move),
    ];
  });
  const counts = ["KEPT", "CUT", "GIVEN UP"];
  return table(["TIME", "ADDRESS", "FROM", "TO", ...counts, "DRAIN"], rows, counts);
}

/** For a drain that has ended. */
export function moveReport(move: RecordedMove): Line {
  const { address, peer, cut, letGo } = move;
  const kept = keptOf(move);
  const ofKept = kept === undefined ? "an unknown number of connections" : counted(kept, "connection");
  const counts = `${ofKept} kept, ${formatCount(cut)} cut, ${formatCount(letGo)} given up`;
  return [
    `${address} ${peer === undefined ? "left this host" : `moved to ${peer}`} and drained in ${took(move)}: ${counts}${interruptedText(move)}.`,
  ];
}
